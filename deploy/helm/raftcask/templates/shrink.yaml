{{- /*
Before the StatefulSet gets fewer replicas, a hook removes the members and deletes their claims. An
upgrade runs it only if something is to go. A rollback always does: Helm takes the hooks of the old
revision, which could not know what came after it.
*/}}
{{- $name := include "raftcask.name" . }}
{{- $replicas := int .Values.replicas }}
{{- $state := include "raftcask.state" . | fromYaml }}
{{- if and .Release.IsInstall $state.surplus (not $state.restores) }}
{{- fail (printf "there are claims data-%s-* for more than %d nodes, which may be voters: install with a node for each claim, and lower replicas afterwards; or delete the claims, if they never had data" $name $replicas) }}
{{- end }}
{{- $shrinks := and $state.surplus $state.founded (not $state.restores) }}
{{- if include "raftcask.rbac" . }}
{{- $hook := dict "root" . "name" "shrink" "on" (ternary "pre-upgrade,pre-rollback" "pre-rollback" (or $shrinks (not $state.live))) }}
{{- $pods := list }}{{ $claims := list }}
{{- range untilStep $replicas 100 1 }}
{{- $pods = append $pods (printf "%s-%d" $name .) }}{{ $claims = append $claims (printf "data-%s-%d" $name .) }}
{{- end }}
{{- $read := dict "apiGroups" (list "apps") "resources" (list "statefulsets") "resourceNames" (list $name) "verbs" (list "get") }}
{{- $watch := dict "apiGroups" (list "") "resources" (list "pods") "resourceNames" $pods "verbs" (list "get") }}
{{- $delete := dict "apiGroups" (list "") "resources" (list "persistentvolumeclaims") "resourceNames" $claims "verbs" (list "delete") }}
{{- $args := list "kubernetes" "shrink" $name (print "--replicas=" $replicas) (print "--addr=" (include "raftcask.firstPods" (list . 7379))) }}
{{ include "raftcask.hookAccount" (merge (dict "rules" (list $read $watch $delete)) $hook) }}
---
{{ include "raftcask.hookJob" (merge (dict "weight" 1 "account" "shrink" "args" $args) $hook) }}
{{- else if and $shrinks (gt (int $state.pods) $replicas) }}
{{- fail "without rbac.create, the chart cannot remove members: run \"raftcask cluster remove\" for each pod that goes, then \"kubectl scale\", delete their claims, and repeat this command" }}
{{- end }}
