{{- if (.Values.restore).enabled -}}
{{- $name := include "raftcask.name" . -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0 # the StatefulSet takes over the claim of this name
  namespace: {{ quote .Release.Namespace }}
  annotations:
    helm.sh/resource-policy: keep # it stays when restore.enabled is turned off
  labels:
    {{- include "raftcask.nodeLabels" . | nindent 4 }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.storage.className }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests:
      storage: {{ quote .Values.storage.size }}
---
# Fills the first node's volume from the bucket. It refuses a volume that has data.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "raftcask.labels" . | nindent 4 }}
    app.kubernetes.io/component: restore
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        {{- include "raftcask.labels" . | nindent 8 }}
        app.kubernetes.io/component: restore
    spec:
      {{- include "raftcask.bucketPod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: restore
          {{- include "raftcask.bucketContainer" . | nindent 10 }}
            - restore
            - {{ quote .Values.backup.bucket }}
            - /data/raftcask
            - --id={{ $name }}-0
            {{- with .Values.restore.until }}
            - {{ printf "--until=%s" . | quote }}
            {{- end }}
            {{- if .Values.restore.identitySecretName }}
            - --identity=/etc/raftcask-identity/key.txt
            {{- end }}
            {{- if .Values.backup.instanceRole }}
            - --s3-instance-role
            {{- end }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- if .Values.restore.identitySecretName }}
            - {name: identity, mountPath: /etc/raftcask-identity, readOnly: true}
            {{- end }}
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data-{{ $name }}-0
        {{- with .Values.restore.identitySecretName }}
        - name: identity
          secret:
            secretName: {{ quote . }}
            defaultMode: 288 # 0440
        {{- end }}
{{- end }}
