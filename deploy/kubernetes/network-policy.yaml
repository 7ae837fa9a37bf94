# The processes run without TLS, so every pod that reaches them has full access.
# This admits only the pods of the same namespace, and Prometheus in a namespace that you have labelled.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: tinykv
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: tinykv
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {}
    # A scheduler serves its metrics on its only port, so Prometheus gets full access to the schedulers.
    - from:
        - namespaceSelector:
            matchLabels:
              tinykv-monitoring: "true"
          podSelector:
            matchLabels:
              app.kubernetes.io/name: prometheus
      ports:
        - {port: 2379}
        - {port: 20180}
