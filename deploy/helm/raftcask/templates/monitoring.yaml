{{- define "raftcask.monitoring" -}}
metadata:
  name: {{ include "raftcask.name" . }}-monitoring
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- merge (dict) (dig "monitoring" "labels" dict .Values.AsMap) (include "raftcask.labels" . | fromYaml) | toYaml | nindent 4 }}
{{- end }}

{{- $name := include "raftcask.name" . }}
{{- $job := printf "%s/%s" .Release.Namespace $name }}
{{- $monitors := dig "monitoring" "podMonitor" false .Values.AsMap }}
{{- $login := dig "monitoring" "secretName" "" .Values.AsMap }}
{{- if $monitors -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
{{ include "raftcask.monitoring" . }}
spec:
  selector:
    matchLabels:
      {{- include "raftcask.nodeLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      interval: 15s
      basicAuth:
        username: {name: {{ $login | default (print $name "-monitoring") | quote }}, key: username}
        password: {name: {{ $login | default .Values.secretName | default $name | quote }}, key: password}
      {{- with and (not .Values.tls.optional) .Values.tls.secretName }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
        ca:
          secret: {name: {{ quote . }}, key: ca.crt}
      {{- end }}
      relabelings:
        - {targetLabel: job, replacement: {{ quote $job }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]} # a pod's address changes
{{- if not $login }}
---
# A PodMonitor takes the user's name only from a Secret.
apiVersion: v1
kind: Secret
{{ include "raftcask.monitoring" . }}
data:
  username: {{ b64enc "default" }}
{{- end }}
{{- end }}

{{- if dig "monitoring" "rules" false .Values.AsMap }}
{{- if not $monitors }}
{{- fail "monitoring.rules needs monitoring.podMonitor, whose job the rules select" }}
{{- end }}
{{- $alerts := .Files.Get "alerts.yaml" | fromYaml }}
{{- range $alerts.groups }}
  {{- range .rules }}{{/* each metric gets the job of this release */}}
    {{- $expr := regexReplaceAll `\braftcask_\w+` .expr `${0}{job="raftcask"}` | replace `"}{` `",` }}
    {{- $_ := set . "expr" (replace `job="raftcask"` (printf "job=%q" $job) $expr) }}
  {{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "raftcask.monitoring" . }}
spec:
  {{- toYaml $alerts | nindent 2 }}
{{- end }}
