{{- $backup := .Values.backup }}
{{- if and $backup.bucket $backup.claimName }}
{{- fail "backup.bucket and backup.claimName exclude each other" }}
{{- end }}
{{- if and (not $backup.bucket) (or $backup.continuous $backup.encryptTo) }}
{{- fail "backup.continuous and backup.encryptTo need backup.bucket" }}
{{- end }}
{{- if or $backup.bucket $backup.claimName -}}
{{- if $backup.claimName -}}
# Adds a generation to the directory {{ $backup.directory }} of the claim's volume.
{{ end -}}
apiVersion: {{ if $backup.continuous }}apps/v1{{ else }}batch/v1{{ end }}
kind: {{ if $backup.continuous }}Deployment{{ else }}CronJob{{ end }}
metadata:
  name: {{ include "raftcask.name" . }}-backup
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "raftcask.labels" . | nindent 4 }}
    app.kubernetes.io/component: backup
spec:
  {{- if $backup.continuous }}
  replicas: 1
  strategy:
    type: Recreate # the bucket refuses a second writer
  selector:
    matchLabels:
      {{- include "raftcask.labels" . | nindent 6 }}
      app.kubernetes.io/component: backup
  template:
    {{- include "raftcask.backupPod" . | nindent 4 }}
  {{- else }}
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        {{- include "raftcask.backupPod" . | nindent 8 }}
  {{- end }}
{{- end }}
