{{- if .Values.backup.claimName -}}
# Brings the backup in the directory {{ .Values.backup.directory }} of the claim's volume up to date.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "raftcask.name" . }}-backup
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "raftcask.labels" . | nindent 4 }}
    app.kubernetes.io/component: backup
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata:
          labels:
            {{- include "raftcask.labels" . | nindent 12 }}
            app.kubernetes.io/component: backup
        spec:
          {{- include "raftcask.pod" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "raftcask.container" . | nindent 14 }}
              args:
                - backup
                - /backup/{{ .Values.backup.directory }}
                - --addr={{ include "raftcask.firstPods" (list . 7379) }}
              resources:
                {{- toYaml .Values.backup.resources | nindent 16 }}
              volumeMounts:
                - {name: backup, mountPath: /backup}
                - {name: credentials, mountPath: /etc/raftcask, readOnly: true}
          volumes:
            - name: backup
              persistentVolumeClaim:
                claimName: {{ quote .Values.backup.claimName }}
            {{- include "raftcask.credentials" (list . false) | nindent 12 }}
{{- end }}
