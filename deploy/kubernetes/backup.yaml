# Made from deploy/helm/raftcask by "make manifests". docs/kubernetes.md says how to use it.
# Adds a generation to the directory raftcask of the claim's volume.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: raftcask-backup
  namespace: "raftcask"
  labels:
    app.kubernetes.io/name: raftcask
    app.kubernetes.io/instance: "raftcask"
    app.kubernetes.io/component: backup
spec:
  schedule: "17 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata:
          labels:
            app.kubernetes.io/name: raftcask
            app.kubernetes.io/instance: "raftcask"
            app.kubernetes.io/component: backup
        spec:
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile:
              type: RuntimeDefault
          restartPolicy: Never
          containers:
            - name: backup
              image: "raftcask:latest"
              imagePullPolicy: IfNotPresent
              securityContext:
                readOnlyRootFilesystem: true
                allowPrivilegeEscalation: false
                capabilities:
                  drop: [ALL]
              terminationMessagePolicy: FallbackToLogsOnError
              env:
                - name: RAFTCASK_PASSWORD_FILE
                  value: /etc/raftcask/password
              args:
                - backup
                - /backup/raftcask
                - --addr=raftcask-0.raftcask-nodes.raftcask.svc.cluster.local:7379,raftcask-1.raftcask-nodes.raftcask.svc.cluster.local:7379,raftcask-2.raftcask-nodes.raftcask.svc.cluster.local:7379
              resources:
                requests:
                  cpu: 100m
                  memory: 256Mi
              volumeMounts:
                - {name: backup, mountPath: /backup}
                - {name: credentials, mountPath: /etc/raftcask, readOnly: true}
          volumes:
            - name: backup
              persistentVolumeClaim:
                claimName: "raftcask-backup"
            - name: credentials
              projected:
                defaultMode: 288 # 0440
                sources:
                  - secret:
                      name: "raftcask"
                      items:
                        - {key: password, path: password}
