# The processes run without TLS, so every pod that reaches them has full access. This admits only the pods of the same namespace.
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
