{{- define "raftcask.initPod" -}}
metadata:
  labels:
    {{- include "raftcask.labels" . | nindent 4 }}
    app.kubernetes.io/component: init
spec:
  automountServiceAccountToken: false
  {{- include "raftcask.pod" . | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: init
      {{- include "raftcask.container" . | nindent 6 }}
      args:
        - cluster
        - init
        - --addr={{ include "raftcask.firstPods" (list . 7379) }}
        - --nodes={{ .Values.replicas }}
        - --wait=10m
      resources:
        requests: {cpu: 50m, memory: 64Mi}
        limits: {memory: 128Mi}
      volumeMounts:
        - {name: credentials, mountPath: /etc/raftcask, readOnly: true}
  volumes:
    {{- include "raftcask.credentials" (list . false) | nindent 4 }}
{{- end }}

{{- /*
This is no hook: "helm install --wait" runs hooks when the pods are ready, and the pods wait for this Job. A Job's pod
cannot be changed, so other values give a Job of another name. A release that has had a cluster gets no Job: if all volumes
were empty, it would found a second one.
*/}}
{{- if and .Values.init.enabled (not (include "raftcask.state" . | fromYaml).founded) }}
{{- $pod := include "raftcask.initPod" . -}}
# Creates the cluster. If a cluster exists, it changes nothing.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "raftcask.name" . }}-init-{{ sha256sum $pod | trunc 8 }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "raftcask.labels" . | nindent 4 }}
    app.kubernetes.io/component: init
spec:
  template:
    {{- $pod | nindent 4 }}
{{- end }}
