{{- define "raftcask.nodeAccount" -}}
metadata:
  name: {{ include "raftcask.name" . }}-node
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "raftcask.labels" . | nindent 4 }}
{{- end }}

{{- if include "raftcask.rbac" . }}
{{- $names := list }}
{{- range until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" (include "raftcask.name" $) . }}
{{- $names = concat $names (list $pod (print "data-" $pod)) }}
{{- end }}
{{- $rule := dict "apiGroups" (list "") "resources" (list "pods" "persistentvolumeclaims") "resourceNames" $names "verbs" (list "get") -}}
# A node with an empty volume reads its pod and its claim. If the claim is new, the node heals at once.
{{ include "raftcask.account" (dict "root" . "name" "node" "rules" (list $rule) "metadata" (include "raftcask.nodeAccount" .)) }}
{{- end }}
