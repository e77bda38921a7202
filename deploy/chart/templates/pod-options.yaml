{{- $priorities := .Values.leaderPriorities | default list }}
{{- if or .Values.restore.secret $priorities }}
# All pods have the same arguments. So each reads the options that differ from a configuration file of its own.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "lockstead.metadata" (list . "-options") | nindent 2 }}
data:
  {{- range $ordinal := until 7 }}
  {{ include "lockstead.name" $ }}-{{ $ordinal }}.toml: |
    {{- /* Only one node may restore. */}}
    {{- if and $.Values.restore.secret (eq $ordinal 0) }}
    restore = "/backup/backup"
    keys = {{ quote $.Values.restore.keys }}
    {{- end }}
    {{- if lt $ordinal (len $priorities) }}
    leader_priority = {{ index $priorities $ordinal | int }}
    {{- end }}
  {{- end }}
{{- end }}
