{{- if dig "networkPolicy" "enabled" false .Values.AsMap -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "raftcask.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "raftcask.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "raftcask.nodeLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: peer}, {port: gossip}, {port: gossip-udp, protocol: UDP}]
      from:
        - podSelector:
            matchLabels:
              {{- include "raftcask.nodeLabels" . | nindent 14 }}
    - ports: [{port: resp}, {port: http}{{ if (.Values.etcd).enabled }}, {port: etcd}{{ end }}{{ if (.Values.sentinel).enabled }}, {port: sentinel}{{ end }}]
      from:
        - podSelector: # the chart's jobs
            matchLabels:
              {{- include "raftcask.labels" . | nindent 14 }}
        {{- range dig "networkPolicy" "clients" (list (dict "podSelector" dict)) .Values.AsMap }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
