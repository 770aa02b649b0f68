# For clients: leads to the nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "raftcask.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "raftcask.labels" . | nindent 4 }}
  {{- with dig "service" "annotations" dict .Values.AsMap }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ dig "service" "type" "ClusterIP" .Values.AsMap }}
  selector:
    {{- include "raftcask.nodeLabels" . | nindent 4 }}
  ports:
    - {name: resp, port: 7379, targetPort: resp}
    - {name: http, port: 8379, targetPort: http}
    {{- if (.Values.etcd).enabled }}
    - {name: etcd, port: 2379, targetPort: etcd}
    {{- end }}
    {{- if (.Values.sentinel).enabled }}
    - {name: sentinel, port: 26379, targetPort: sentinel}
    {{- end }}
---
# Gives each node its name.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "raftcask.name" . }}-nodes
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "raftcask.nodeLabels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes must find each other to become ready
  selector:
    {{- include "raftcask.nodeLabels" . | nindent 4 }}
  ports:
    - {name: resp, port: 7379, targetPort: resp}
    - {name: http, port: 8379, targetPort: http}
    {{- if (.Values.sentinel).enabled }}
    - {name: sentinel, port: 26379, targetPort: sentinel}
    {{- end }}
    {{- if (.Values.etcd).enabled }}
    - {name: etcd, port: 2379, targetPort: etcd}
    {{- end }}
