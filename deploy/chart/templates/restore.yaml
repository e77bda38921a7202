{{- if .Values.restore.secret }}
{{- $name := include "lockstead.name" . }}
# Only one node may restore, but all pods have the same arguments. So each reads a configuration file of its own.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "lockstead.metadata" (list . "-restore") | nindent 2 }}
data:
  {{ $name }}-0.toml: |
    restore = "/backup/backup"
    keys = {{ quote .Values.restore.keys }}
  {{- range untilStep 1 7 1 }}
  {{ $name }}-{{ . }}.toml: ""
  {{- end }}
{{- end }}
