# Three schedulers. To run five, change replicas, their budget, and the list of their addresses in every manifest.
apiVersion: v1
kind: Service
metadata:
  name: tinykv-scheduler
  labels: &labels
    app.kubernetes.io/name: tinykv
    app.kubernetes.io/component: scheduler
spec:
  clusterIP: None
  # The members must reach each other before they can become ready.
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    - {name: grpc, port: 2379}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tinykv-scheduler
  labels: &labels
    app.kubernetes.io/name: tinykv
    app.kubernetes.io/component: scheduler
spec:
  serviceName: tinykv-scheduler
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
        - name: scheduler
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
          command:
            - tinykv-scheduler
            - --name=$(POD)
            - --addr=0.0.0.0:2379
            - --advertise-addr=$(POD).$(DOMAIN):2379
            # Pod 0 creates the cluster, but only after all others have responded that they are empty.
            - --initial-schedulers=$(SCHEDULERS)
            - --data-dir=/var/lib/tinykv/scheduler
            - --log-format=json
            - --open-network
          ports:
            - {name: grpc, containerPort: 2379}
          # Recovery after a crash can take minutes on a slow disk.
          startupProbe:
            httpGet: {path: /health, port: grpc}
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /health, port: grpc}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /ready, port: grpc}
            periodSeconds: 5
            timeoutSeconds: 3
          resources:
            requests: {cpu: 100m, memory: 256Mi}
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
          requests: {storage: 2Gi}
