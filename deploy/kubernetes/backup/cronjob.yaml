# A nightly, encrypted backup. Create its two Secrets first, as docs/operate/scheduled-backups.md#run-every-night describes.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: tinykv-backup
  labels: &labels
    app.kubernetes.io/name: tinykv
    app.kubernetes.io/component: backup
spec:
  schedule: "0 2 * * *"
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  # Catches up on a missed run until an hour before the next.
  startingDeadlineSeconds: 82800
  jobTemplate:
    metadata:
      labels: *labels
    spec:
      # The delays start at 10 s and double, so the retries cover about ten minutes.
      backoffLimit: 6
      # No run starts while another is active, so one that hangs must end.
      activeDeadlineSeconds: 43200
      # A retry must not overlap a pod that is still terminating.
      podReplacementPolicy: Failed
      # Invalid flags, or a good backup whose pruning has failed.
      podFailurePolicy:
        rules:
          - action: FailJob
            onExitCodes: {operator: In, values: [2, 3]}
      template:
        metadata:
          labels: *labels
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: backup
              image: tinykv
              # BACKUP_DESTINATION, and the AWS_ variables.
              envFrom:
                - secretRef: {name: tinykv-backup}
              env:
                - name: NAMESPACE
                  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
                - name: DOMAIN
                  value: tinykv-scheduler.$(NAMESPACE).svc
                - name: TINYKV_SCHEDULER
                  value: tinykv-scheduler-0.$(DOMAIN):2379,tinykv-scheduler-1.$(DOMAIN):2379,tinykv-scheduler-2.$(DOMAIN):2379
              command:
                - tinykv
                - backup
                - $(BACKUP_DESTINATION)
                - --keep-daily=14
                - --key-file=/etc/tinykv/backup.key
                - --rate-limit=20MB
                - --json
              resources:
                requests: {cpu: 100m, memory: 512Mi}
              securityContext:
                allowPrivilegeEscalation: false
                # This also makes a directory without a volume fail as the destination, instead of vanishing with the pod.
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: key, mountPath: /etc/tinykv, readOnly: true}
                - {name: tmp, mountPath: /tmp}
          volumes:
            - name: key
              secret:
                secretName: tinykv-backup-key
                # 0440: the file belongs to root, and the process reads it through fsGroup.
                defaultMode: 288
                items: [{key: backup.key, path: backup.key}]
            - {name: tmp, emptyDir: {}}
