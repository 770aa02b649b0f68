{{/*
Refuses a restore.until or restore.from that an earlier restore has used: --reuse-values and a file of
values both keep them. restore.confirm allows them for one name, and only once. The chart of 0.8 did
not record the moment, so after one of its restores, any moment may be left over.
*/}}
{{- define "raftcask.refuseLeftovers" -}}
{{- $restore := .Values.restore }}{{ $backup := .Values.backup }}{{ $name := include "raftcask.name" . }}
{{- $until := get $restore "until" }}{{ $from := get $restore "from" }}
{{- $own := get $backup "bucket" | default (and $backup.claimName $backup.directory) }}
{{- $elsewhere := and $from $own (ne $from $own) }}
{{- if or $until $elsewhere }}
  {{- $records := dict }}{{ $prefix := print $name "-restored-" }}
  {{- with dig "metadata" "annotations" "raftcask/restored" "" (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
    {{- $_ := set $records . (dict "from" $from) }}
  {{- end }}
  {{- range get (lookup "v1" "ConfigMap" .Release.Namespace "") "items" | default list }}
    {{- if hasPrefix $prefix .metadata.name }}
      {{- $_ := set $records (trimPrefix $prefix .metadata.name) (get . "data" | default dict) }}
    {{- end }}
  {{- end }}
  {{- if or (ne (get $restore "confirm") $restore.name) (hasKey $records $restore.name) }}
    {{- $refusal := "restore.%s is %q, which may be left over from the restore %q, so nothing was changed: set it to \"\" for the latest backup; if you mean it, set restore.name and restore.confirm to the same new name" }}
    {{- range $earlier, $record := $records }}
      {{- if and $until (eq $until (dig "until" $until $record)) }}
        {{- fail (printf $refusal "until" $until $earlier) }}
      {{- else if and $elsewhere (eq $from (get $record "from")) }}
        {{- fail (printf $refusal "from" $from $earlier) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
