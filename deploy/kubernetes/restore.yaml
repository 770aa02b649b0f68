# Restores a cluster from the claim raftcask-backup without Helm. It makes the volume of the first node. For a bucket, take restore-bucket.yaml.
#
# 1. Delete the StatefulSet and its claims.
# 2. Fill in the image and the volume's size, and apply this file. Delete its Job when it is complete.
# 3. Apply raftcask.yaml again, and back up into a new directory.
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
          args: [restore, /backup/raftcask, /data/raftcask, --id=raftcask-0]
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: backup, mountPath: /backup, readOnly: true}
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data-raftcask-0
        - name: backup
          persistentVolumeClaim:
            claimName: raftcask-backup
