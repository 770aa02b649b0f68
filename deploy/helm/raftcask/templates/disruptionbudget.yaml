apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "raftcask.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "raftcask.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "raftcask.nodeLabels" . | nindent 6 }}
