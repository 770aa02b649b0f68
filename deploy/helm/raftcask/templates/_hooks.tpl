{{/* The metadata of a hook, for (dict "root" "name" "on" "weight"). */}}
{{- define "raftcask.hook" -}}
metadata:
  name: {{ include "raftcask.name" .root }}-{{ .name }}
  namespace: {{ quote .root.Release.Namespace }}
  labels:
    {{- include "raftcask.labels" .root | nindent 4 }}
  annotations:
    helm.sh/hook: {{ .on }}
    helm.sh/hook-weight: {{ quote .weight }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
{{- end }}

{{/* A hook's ServiceAccount, for (dict "root" "name" "on" "rules"). It exists only while the hooks run. */}}
{{- define "raftcask.hookAccount" -}}
{{- include "raftcask.account" (dict "root" .root "name" .name "rules" .rules "metadata" (include "raftcask.hook" (merge (dict "weight" 0) .))) }}
{{- end }}

{{/*
A hook's Job, for (dict "root" "name" "on" "weight" "args"), with "account" or "claim". A Job that
cannot start gives up, because it must not act long after Helm has. The Secrets are optional,
because Argo CD runs hooks before it makes them.
*/}}
{{- define "raftcask.hookJob" -}}
apiVersion: batch/v1
kind: Job
{{ include "raftcask.hook" . }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 300
  ttlSecondsAfterFinished: 600
  template:
    metadata:
      labels:
        {{- include "raftcask.labels" .root | nindent 8 }}
        app.kubernetes.io/component: hook
    spec:
      {{- include "raftcask.pod" .root | nindent 6 }}
      {{- include "raftcask.useAccount" (list .root (get . "account")) | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: hook
          {{- include "raftcask.container" .root | nindent 10 }}
          args: {{ toJson .args }}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: credentials, mountPath: /etc/raftcask, readOnly: true}
            {{- if get . "claim" }}
            - {name: claim, mountPath: /data}
            {{- end }}
      volumes:
        {{- include "raftcask.credentials" (list .root false "optional") | nindent 8 }}
        {{- with get . "claim" }}
        - name: claim
          persistentVolumeClaim:
            claimName: {{ quote . }}
        {{- end }}
{{- end }}
