{{/*
What "raftcask secret" prints: 32 random bytes and the low three bytes of their CRC-32, in base32.
Templates have no operations on bits and cannot make a byte, so this is arithmetic.
*/}}
{{- define "raftcask.newSecret" -}}
{{- $bytes := randBytes 32 | b64dec }}{{ $crc := 0xffffffff }}
{{- range $i := until 32 }}
  {{- range $bit := list 1 2 4 8 16 32 64 128 }}
    {{- $carry := mod (add $crc (div (index $bytes $i) $bit)) 2 }}
    {{- $crc = div $crc 2 }}
    {{- if $carry }}{{/* XOR with the bits of the polynomial 0xedb88320 */}}
      {{- range list 0x80000000 0x40000000 0x20000000 0x8000000 0x4000000 0x1000000 0x800000 0x200000 0x100000 0x80000 0x8000 0x200 0x100 0x20 }}
        {{- $crc = ternary (add $crc .) (sub $crc .) (empty (mod (div $crc .) 2)) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $crc = sub 0xffffffff $crc }}{{ $tail := 0 }}{{ $text := "" }}
{{- range list (index $bytes 30) (index $bytes 31) $crc (div $crc 0x100) (div $crc 0x10000) }}
  {{- $tail = add (mul $tail 256) (mod . 256) }}
{{- end }}
{{- range until 8 }}
  {{- $text = printf "%c%s" (index "abcdefghijklmnopqrstuvwxyz234567" (mod $tail 32)) $text }}{{ $tail = div $tail 32 }}
{{- end -}}
raftcask-secret-{{ substr 0 30 $bytes | b32enc | lower }}{{ $text }}
{{- end }}

{{- $name := include "raftcask.name" . }}
{{- $state := include "raftcask.state" . | fromYaml }}
{{- if and $state.newSecret $state.claims (not $state.restores) }}
{{- fail (printf "the claims data-%s-* exist, but the Secret %s that belongs to their data does not: create it again, or name it in secretName; for an empty cluster, delete the claims" $name $name) }}
{{- end }}
{{- if $state.newSecret -}}
# A hook is no part of the release, so no upgrade, rollback or uninstallation changes the Secret.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "raftcask.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: hook-failed # the default would delete a Secret that exists
data:
  secret: {{ include "raftcask.newSecret" . | b64enc }}
  password: {{ randAlphaNum 32 | b64enc }}
{{- end }}
