# Declares that the claim data-raftcask-0 comes from a volume snapshot. Run it for each restored claim while no node runs;
# docs/healing.md has the steps.
#
# The Helm chart keeps the first three pods in --join when you scale down. So for a cluster that has shrunk to one pod, run the
# steps for raftcask-0 alone, and add --members=raftcask-0 to the args below.
apiVersion: batch/v1
kind: Job
metadata:
  name: mark-raftcask-0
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
        - name: mark
          image: raftcask:latest
          imagePullPolicy: IfNotPresent
          args: [cask, mark-restored, /data/raftcask]
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /data}
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data-raftcask-0
