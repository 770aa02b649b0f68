{{/*
What the chart finds in Kubernetes, as YAML. "helm template" finds nothing, and live is false then.

  pods       the replicas of the StatefulSet; 0 if there is none
  seeds      how many pods --join names. It never falls in a cluster, because the pods that stay would restart
  claims     the ordinals of the nodes' claims, except those that are being deleted
  surplus    a pod or a claim is beyond the value replicas
  restores   this installation or upgrade restores a backup
  founded    the release has had a cluster
  newSecret  this installation makes the Secret
  ownSecret  this installation or an earlier one has made it
*/}}
{{- define "raftcask.state" -}}
{{- $name := include "raftcask.name" . }}{{ $namespace := .Release.Namespace }}
{{- $all := lookup "v1" "PersistentVolumeClaim" $namespace "" }}
{{- $set := lookup "apps/v1" "StatefulSet" $namespace $name }}
{{- $pods := int (dig "spec" "replicas" 0 $set) }}
{{- $claims := list }}{{ $surplus := gt $pods (int .Values.replicas) }}
{{- range get $all "items" | default list }}
  {{- if and (regexMatch (printf "^data-%s-(0|[1-9][0-9]?)$" (regexQuoteMeta $name)) .metadata.name) (not (get .metadata "deletionTimestamp")) }}
    {{- $ordinal := atoi (splitList "-" .metadata.name | last) }}
    {{- $claims = append $claims $ordinal }}
    {{- $surplus = or $surplus (ge $ordinal (int $.Values.replicas)) }}
  {{- end }}
{{- end }}
{{- $restore := dig "restore" "name" "" .Values.AsMap }}
{{- $restores := and $restore (not (and $claims (or (eq $restore (dig "metadata" "annotations" "raftcask/restored" "" $set)) (lookup "v1" "ConfigMap" $namespace (printf "%s-restored-%s" $name $restore))))) }}
{{- $founded := or $restore (and .Release.IsUpgrade $claims (not $set)) (dig "metadata" "annotations" "raftcask/founded" "" $set) (dig "status" "readyReplicas" 0 $set) }}
{{- if and $set (not $founded) }}
  {{- range get (lookup "batch/v1" "Job" $namespace "") "items" | default list }}
    {{- $founded = or $founded (and (hasPrefix (printf "%s-init-" $name) .metadata.name) (dig "status" "succeeded" 0 .)) }}
  {{- end }}
{{- end }}
{{- $seeds := .Values.replicas }}
{{- if $founded }}
  {{- $args := dig "spec" "template" "spec" "containers" list $set | toJson }}
  {{- $seeds = max $seeds (len (regexFindAll `-[0-2]\.[^,"]+:10379,` $args -1)) }}
{{- end }}
{{- $newSecret := and $all .Release.IsInstall (not .Values.secretName) (not (lookup "v1" "Secret" $namespace $name)) }}
live: {{ not (empty $all) }}
pods: {{ $pods }}
seeds: {{ int $seeds }}
claims: {{ toJson $claims }}
surplus: {{ $surplus }}
restores: {{ not (empty $restores) }}
founded: {{ not (empty $founded) }}
newSecret: {{ not (empty $newSecret) }}
ownSecret: {{ not (empty (or $newSecret (and (not .Values.secretName) (dig "metadata" "annotations" "helm.sh/hook" "" (lookup "v1" "Secret" $namespace $name))))) }}
{{- end }}

{{/*
Not empty if the chart may make roles. "helm upgrade --reuse-values" leaves out the values that are
newer than the release, so the templates read all of these with dig and a default.
*/}}
{{- define "raftcask.rbac" -}}
{{- if dig "rbac" "create" true .Values.AsMap }}true{{ end }}
{{- end }}
