{{/* The name of the StatefulSet and of the client Service. A CronJob's name may have 52 characters, with "-backup". */}}
{{- define "raftcask.name" -}}
{{- ternary .Release.Name (printf "%s-raftcask" .Release.Name) (contains "raftcask" .Release.Name) | trunc 45 | trimSuffix "-" -}}
{{- end }}

{{- define "raftcask.labels" -}}
app.kubernetes.io/name: raftcask
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selects the nodes, and not the pods of the jobs. */}}
{{- define "raftcask.nodeLabels" -}}
{{ include "raftcask.labels" . }}
app.kubernetes.io/component: node
{{- end }}

{{/* The DNS name of all nodes, ready or not. Each pod has a name below it. */}}
{{- define "raftcask.domain" -}}
{{ include "raftcask.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The addresses of the first three pods, for (list $ port) or (list $ port pods). They stay when the cluster grows, so no pod restarts for that. */}}
{{- define "raftcask.firstPods" -}}
{{- $root := first . }}{{ $port := index . 1 }}
{{- range $i := until (int (min 3 (slice . 2 | first | default $root.Values.replicas))) }}
{{- if $i }},{{ end }}{{ include "raftcask.name" $root }}-{{ $i }}.{{ include "raftcask.domain" $root }}:{{ $port }}
{{- end }}
{{- end }}

{{/* What the pods of nodes and jobs have in common. */}}
{{- define "raftcask.pod" -}}
{{- $user := dig "userId" 65532 .Values.AsMap -}}
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  {{- if not (kindIs "string" $user) }}
  runAsUser: {{ int $user }}
  runAsGroup: {{ int $user }}
  fsGroup: {{ int $user }}
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $key }}
{{ toYaml (dict $key .) }}
{{- end }}
{{- end }}
{{- end }}

{{/* A ServiceAccount with its rights, for (dict "root" "name" "metadata" "rules"). */}}
{{- define "raftcask.account" -}}
{{- $name := printf "%s-%s" (include "raftcask.name" .root) .name -}}
apiVersion: v1
kind: ServiceAccount
{{ .metadata }}
{{- with get (lookup "v1" "ServiceAccount" .root.Release.Namespace "default") "imagePullSecrets" }}
imagePullSecrets: {{ toJson . }} # those of the default account
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ .metadata }}
rules:
  {{- range .rules }}
  - {{ toJson . }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ .metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .root.Release.Namespace }}}
{{- end }}

{{/*
Gives a pod one of these accounts, or no token, for (list $ name). Kubernetes fills each of the two
fields from the other, so a rollback can remove them only if the chart has set both.
*/}}
{{- define "raftcask.useAccount" -}}
automountServiceAccountToken: {{ not (empty (last .)) }}
{{- if last . }}
serviceAccountName: {{ include "raftcask.name" (first .) }}-{{ last . }}
serviceAccount: {{ include "raftcask.name" (first .) }}-{{ last . }}
{{- end }}
{{- end }}

{{/* What the containers of nodes and jobs have in common. It ends inside the list env. */}}
{{- define "raftcask.container" -}}
image: {{ printf "%s:%s" .Values.image.repository .Values.image.tag | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities:
    drop: [ALL]
terminationMessagePolicy: FallbackToLogsOnError
env:
  - name: RAFTCASK_PASSWORD_FILE
    value: /etc/raftcask/password
  {{- /* While TLS is optional, some nodes may still lack it. */}}
  {{- if and .Values.tls.secretName (not .Values.tls.optional) }}
  - name: RAFTCASK_TLS_CA
    value: /etc/raftcask/ca.crt
  {{- end }}
{{- end }}

{{/* The volume with the secrets, for (list $ isNode) or (list $ isNode "optional"). Jobs get only what a client needs. */}}
{{- define "raftcask.credentials" -}}
{{- $root := first . }}{{ $node := index . 1 }}{{ $optional := eq (len .) 3 -}}
- name: credentials
  projected:
    defaultMode: 288 # 0440
    sources:
      - secret:
          name: {{ $root.Values.secretName | default (include "raftcask.name" $root) | quote }}
          {{- if $optional }}
          optional: true
          {{- end }}
          items:
            - {key: password, path: password}
            {{- if $node }}
            - {key: secret, path: secret}
            {{- end }}
      {{- with $root.Values.tls.secretName }}
      - secret:
          name: {{ quote . }}
          {{- if $optional }}
          optional: true
          {{- end }}
          items:
            - {key: ca.crt, path: ca.crt}
            {{- if $node }}
            - {key: tls.crt, path: tls.crt}
            - {key: tls.key, path: tls.key}
            {{- end }}
      {{- end }}
{{- end }}
