# Restores a cluster from a bucket without Helm, as under Argo CD. It makes the volume of the first node.
#
# 1. Turn off automatic sync. Check the backup with "raftcask inspect", because step 3 deletes the nodes' data.
# 2. Copy this file, and fill in the image, the bucket, the volume's size and perhaps --until. Keep the copy out of Git: it is for one restore.
# 3. Run these commands. The Secret "bucket" must exist, as for backups (docs/kubernetes.md).
#
#      kubectl -n raftcask delete statefulset raftcask
#      kubectl -n raftcask delete pvc data-raftcask-0 data-raftcask-1 data-raftcask-2    # one for each node
#      kubectl -n raftcask create secret generic backup-key --from-file=key.txt
#      kubectl apply -f restore-bucket.yaml
#      kubectl -n raftcask wait --for=condition=complete --timeout=1h job/raftcask-restore
#      kubectl -n raftcask logs job/raftcask-restore                                     # names the cluster and the point in time
#      kubectl -n raftcask delete job/raftcask-restore secret/backup-key
#
# 4. Sync the application, or apply the manifests. The nodes' Secret must have the password that the user default had in the backup.
# 5. Set backup.owner to the new cluster's id.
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
