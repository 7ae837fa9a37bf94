# The stores. To change replicas, follow docs/operate/containers.md: the budget must change too.
apiVersion: v1
kind: Service
metadata:
  name: tinykv-store
  labels: &labels
    app.kubernetes.io/name: tinykv
    app.kubernetes.io/component: store
spec:
  clusterIP: None
  # The members must reach each other before they can become ready.
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    - {name: grpc, port: 20160}
    - {name: status, port: 20180}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tinykv-store
  labels: &labels
    app.kubernetes.io/name: tinykv
    app.kubernetes.io/component: store
spec:
  serviceName: tinykv-store
  replicas: 3
  # No pod is ready without a majority, so the pods must not wait for each other. Update them with roll-out.sh.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: *labels
      containers:
        - name: store
          image: tinykv
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: DOMAIN
              value: tinykv-scheduler.$(NAMESPACE).svc
            - name: SCHEDULERS
              value: tinykv-scheduler-0.$(DOMAIN):2379,tinykv-scheduler-1.$(DOMAIN):2379,tinykv-scheduler-2.$(DOMAIN):2379
            - name: NODE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          command:
            - tinykv-server
            - --addr=0.0.0.0:20160
            - --advertise-addr=$(POD).tinykv-store.$(NAMESPACE).svc:20160
            - --status-addr=0.0.0.0:20180
            - --scheduler=$(SCHEDULERS)
            - --labels=host=$(NODE)
            - --data-dir=/var/lib/tinykv/store
            - --log-format=json
            - --open-network
          ports:
            - {name: grpc, containerPort: 20160}
            - {name: status, containerPort: 20180}
          # Recovery after a crash can take minutes on a slow disk.
          startupProbe:
            httpGet: {path: /health, port: status}
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /health, port: status}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /ready, port: status}
            periodSeconds: 5
            timeoutSeconds: 3
          resources:
            # These fit a laptop. For production, request a CPU or more, and as much memory as the limit.
            requests: {cpu: 150m, memory: 512Mi}
            # The store sizes its caches and quotas to this limit.
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            # The data directory is one level down, because a new volume may contain lost+found.
            - {name: data, mountPath: /var/lib/tinykv}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
