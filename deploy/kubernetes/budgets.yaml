# The disruption budgets. A pod's readiness does not show whether the cluster can do without it, so each budget also
# counts a guard, which is ready only while any one member can be stopped. An unready or missing guard pod uses up the
# one permitted disruption. Do not delete a guard's Deployment or scale it to 0, unless you mean to override it.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: tinykv-scheduler
  labels:
    app.kubernetes.io/name: tinykv
    app.kubernetes.io/component: scheduler
spec:
  maxUnavailable: 1
  # Otherwise a drain that has evicted a member with a local volume would wait forever for the guard on its node.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: tinykv
    matchExpressions:
      - {key: app.kubernetes.io/component, operator: In, values: [scheduler, scheduler-guard]}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: tinykv-scheduler-guard
  labels: &labels
    app.kubernetes.io/name: tinykv
    app.kubernetes.io/component: scheduler-guard
spec:
  replicas: 1
  # A second ready guard would permit a second disruption.
  strategy: {type: Recreate}
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # As PID 1, sleep ignores SIGTERM.
      terminationGracePeriodSeconds: 1
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: guard
          image: tinykv
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: DOMAIN
              value: tinykv-scheduler.$(NAMESPACE).svc
            - name: TINYKV_SCHEDULER
              value: tinykv-scheduler-0.$(DOMAIN):2379,tinykv-scheduler-1.$(DOMAIN):2379,tinykv-scheduler-2.$(DOMAIN):2379
          command: [sleep, infinity]
          readinessProbe:
            exec:
              command: [tinykv-ctl, scheduler, member, can-stop]
            periodSeconds: 5
            timeoutSeconds: 10
            failureThreshold: 1
          resources:
            requests: {cpu: 25m, memory: 32Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: tinykv-store
  labels:
    app.kubernetes.io/name: tinykv
    app.kubernetes.io/component: store
spec:
  maxUnavailable: 1
  # Otherwise a drain that has evicted a member with a local volume would wait forever for the guard on its node.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: tinykv
    matchExpressions:
      - {key: app.kubernetes.io/component, operator: In, values: [store, store-guard]}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: tinykv-store-guard
  labels: &labels
    app.kubernetes.io/name: tinykv
    app.kubernetes.io/component: store-guard
spec:
  replicas: 1
  # A second ready guard would permit a second disruption.
  strategy: {type: Recreate}
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # As PID 1, sleep ignores SIGTERM.
      terminationGracePeriodSeconds: 1
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: guard
          image: tinykv
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: DOMAIN
              value: tinykv-scheduler.$(NAMESPACE).svc
            - name: TINYKV_SCHEDULER
              value: tinykv-scheduler-0.$(DOMAIN):2379,tinykv-scheduler-1.$(DOMAIN):2379,tinykv-scheduler-2.$(DOMAIN):2379
          command: [sleep, infinity]
          readinessProbe:
            exec:
              command: [tinykv-ctl, store, can-stop]
            periodSeconds: 5
            timeoutSeconds: 10
            failureThreshold: 1
          resources:
            requests: {cpu: 25m, memory: 32Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
