{{- $name := include "raftcask.name" . }}
{{- $domain := include "raftcask.domain" . }}
{{- $scheme := ternary "HTTP" "HTTPS" (empty .Values.tls.secretName) }}
{{- $state := include "raftcask.state" . | fromYaml }}
{{- if not $state.live -}}
# These manifests were made without access to Kubernetes, so they cannot do what "helm install" and "helm upgrade" do:
# - They make no Secret. Create {{ .Values.secretName | default $name }}, with the keys "secret" and "password".
# - They restore no backup.
# - They run "cluster init" again whenever its Job changes, unless init.enabled is false.
# - Unless your tool runs Helm's hooks, they remove no members: run "raftcask cluster remove" before you lower replicas.
# docs/kubernetes.md has the steps, under "Without Helm's hooks".
{{ end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "raftcask.nodeLabels" . | nindent 4 }}
  {{- if $state.founded }}
  annotations:
    raftcask/founded: "true"
    {{- with dig "restore" "name" "" .Values.AsMap }}
    raftcask/restored: {{ quote . }} # no later upgrade restores it, even without the hook's ConfigMap
    {{- end }}
  {{- end }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  podManagementPolicy: Parallel # no node is ready before a majority runs
  selector:
    matchLabels:
      {{- include "raftcask.nodeLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "raftcask.nodeLabels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "raftcask.pod" . | nindent 6 }}
      {{- include "raftcask.useAccount" (list . (and (include "raftcask.rbac" .) "node")) | nindent 6 }}
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "raftcask.nodeLabels" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "raftcask.nodeLabels" . | nindent 20 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "raftcask.nodeLabels" . | nindent 14 }}
      containers:
        - name: raftcask
          {{- include "raftcask.container" . | nindent 10 }}
            {{- if and .Values.tls.secretName .Values.tls.optional }}
            - name: RAFTCASK_TLS_CA # for kubectl exec
              value: /etc/raftcask/ca.crt
            {{- end }}
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            {{- with (.Values.zone).fromLabel }}
            - name: RAFTCASK_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['{{ . }}']
            {{- end }}
            - name: RAFTCASK_ADDR # for kubectl exec
              value: $(POD_NAME).{{ $domain }}:7379
            {{- if include "raftcask.rbac" . }}
            - name: RAFTCASK_STARTED_BY_CHART # an empty node asks whether its claim is new
              value: "true"
            {{- end }}
            {{- if and $state.restores .Release.IsInstall $state.ownSecret }}
            - name: RAFTCASK_RESET_DEFAULT_USER # the backup has another password than the chart's Secret
              value: "true"
            {{- end }}
            {{- with get .Values "extraEnv" }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          args:
            - serve
            - --id=$(POD_NAME)
            - --data=/data/raftcask
            - --secret-file=/etc/raftcask/secret
            - --join={{ include "raftcask.firstPods" (list . 10379 $state.seeds) }},{{ $domain }}:10379
            # Clients get names, which a certificate can list. Nodes get addresses, which no DNS cache delays.
            - --resp-advertise=$(POD_NAME).{{ $domain }}:7379
            - --http-advertise=$(POD_NAME).{{ $domain }}:8379
            - --peer-advertise=[$(POD_IP)]:9379
            - --gossip-advertise=[$(POD_IP)]:10379
            {{- if (.Values.sentinel).enabled }}
            - --sentinel-addr=:26379
            {{- end }}
            {{- if ne ((.Values.sentinel).name | default "mymaster") "mymaster" }}
            - {{ printf "--sentinel-name=%s" .Values.sentinel.name | quote }}
            {{- end }}
            {{- with get .Values "atMostOnce" }}
            - {{ join "," . | replace "$" "$$" | printf "--at-most-once=%s" | quote }}
            {{- end }}
            {{- with get .Values "redeliver" }}
            - {{ join "," . | replace "$" "$$" | printf "--redeliver=%s" | quote }}
            {{- end }}
            {{- if (.Values.etcd).enabled }}
            - --etcd-addr=:2379
            - --etcd-advertise=$(POD_NAME).{{ $domain }}:2379
            {{- end }}
            {{- if .Values.tls.secretName }}
            - --tls-cert=/etc/raftcask/tls.crt
            - --tls-key=/etc/raftcask/tls.key
            {{- if .Values.tls.optional }}
            - --tls-optional
            {{- end }}
            {{- end }}
            {{- range $flag, $value := .Values.settings }}
            - {{ printf "--%s=%s" $flag (ternary $value (toJson $value) (kindIs "string" $value)) | quote }}
            {{- end }}
          ports:
            - {name: resp, containerPort: 7379}
            - {name: http, containerPort: 8379}
            {{- if (.Values.etcd).enabled }}
            - {name: etcd, containerPort: 2379}
            {{- end }}
            {{- if (.Values.sentinel).enabled }}
            - {name: sentinel, containerPort: 26379}
            {{- end }}
            - {name: peer, containerPort: 9379}
            - {name: gossip, containerPort: 10379}
            - {name: gossip-udp, containerPort: 10379, protocol: UDP}
          startupProbe: # a node answers when it has loaded its keys
            httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 900
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          lifecycle:
            preStop: # the Service stops sending new connections meanwhile
              sleep:
                seconds: 3
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: credentials, mountPath: /etc/raftcask, readOnly: true}
            {{- with get .Values "extraVolumeMounts" }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        {{- include "raftcask.credentials" (list . true) | nindent 8 }}
        {{- with get .Values "extraVolumes" }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote .Values.storage.size }}
