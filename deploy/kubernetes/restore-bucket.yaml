# Makes the volume of the first node from a bucket. Apply it before the nodes exist; docs/kubernetes.md has the steps.
# Keep your edited copy out of what Argo CD syncs: its arguments are those of one restore.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-raftcask-0 # the StatefulSet takes over the claim of this name
  namespace: raftcask
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 10Gi
---
apiVersion: batch/v1
kind: Job
metadata:
  name: raftcask-restore
  namespace: raftcask
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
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
      containers:
        - name: restore
          image: raftcask:latest
          imagePullPolicy: IfNotPresent
          args:
            - restore
            - s3://backups/prod # or the folder of one cluster: s3://backups/prod/CLUSTER-ID
            - /data/raftcask
            - --id=raftcask-0
            - --identity=/etc/raftcask-identity/key.txt # remove this line if the backup is not encrypted
            # - --until=2026-03-14T09:26:00Z
          envFrom:
            - secretRef:
                name: bucket
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: identity, mountPath: /etc/raftcask-identity, readOnly: true}
            - {name: authority, mountPath: /etc/bucket-ca, readOnly: true}
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data-raftcask-0
        - name: identity
          secret: {secretName: backup-key, optional: true, defaultMode: 288} # 0440
        - name: authority # for AWS_CA_BUNDLE=/etc/bucket-ca/ca.crt
          secret: {secretName: bucket-ca, optional: true}
