# The disruption budgets. A pod's readiness does not show whether the cluster can do without it, so each budget also
# counts a guard, which is ready only while any one member can be stopped. The members alone just meet the budget, so
# only a ready guard permits a disruption. With maxUnavailable, Kubernetes would stop counting a guard that has no pod.
#
# When you change replicas, change minAvailable and the list of pod numbers to match. Until then, an added pod cannot be
# evicted, and does not count towards the others' budget.
apiVersion: v1
kind: List
items:
  - apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata:
      name: tinykv-scheduler
      labels: &labels
        app.kubernetes.io/name: tinykv
        app.kubernetes.io/component: scheduler
    spec:
      # The number of schedulers in the list below.
      minAvailable: 3
      # Otherwise a drain that has evicted a member with a local volume would wait forever for the guard on its node.
      unhealthyPodEvictionPolicy: AlwaysAllow
      selector:
        matchLabels:
          app.kubernetes.io/name: tinykv
        matchExpressions:
          - {key: app.kubernetes.io/component, operator: In, values: [scheduler, scheduler-guard]}
          - {key: apps.kubernetes.io/pod-index, operator: In, values: &listed [guard, "0", "1", "2"]}
  - apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata:
      name: tinykv-scheduler-unlisted
      labels: *labels
    spec:
      maxUnavailable: 0
      unhealthyPodEvictionPolicy: AlwaysAllow
      selector:
        matchLabels: *labels
        matchExpressions:
          - {key: apps.kubernetes.io/pod-index, operator: NotIn, values: *listed}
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
      labels:
        <<: *labels
        apps.kubernetes.io/pod-index: guard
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
apiVersion: v1
kind: List
items:
  - apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata:
      name: tinykv-store
      labels: &labels
        app.kubernetes.io/name: tinykv
        app.kubernetes.io/component: store
    spec:
      # The number of stores in the list below.
      minAvailable: 3
      # Otherwise a drain that has evicted a member with a local volume would wait forever for the guard on its node.
      unhealthyPodEvictionPolicy: AlwaysAllow
      selector:
        matchLabels:
          app.kubernetes.io/name: tinykv
        matchExpressions:
          - {key: app.kubernetes.io/component, operator: In, values: [store, store-guard]}
          - {key: apps.kubernetes.io/pod-index, operator: In, values: &listed [guard, "0", "1", "2"]}
  - apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata:
      name: tinykv-store-unlisted
      labels: *labels
    spec:
      maxUnavailable: 0
      unhealthyPodEvictionPolicy: AlwaysAllow
      selector:
        matchLabels: *labels
        matchExpressions:
          - {key: apps.kubernetes.io/pod-index, operator: NotIn, values: *listed}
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
      labels:
        <<: *labels
        apps.kubernetes.io/pod-index: guard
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
