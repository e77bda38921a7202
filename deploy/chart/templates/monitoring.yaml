{{- $monitoring := .Values.monitoring }}
{{- if $monitoring.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "lockstead.metadata" (list . "") | nindent 2 }}
    {{- with $monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  # The headless Service, which also lists the nodes that are not ready.
  selector:
    matchLabels:
      {{- include "lockstead.nodeLabels" . | nindent 6 }}
  endpoints:
    - port: client
      path: /metrics
      scheme: {{ include "lockstead.scheme" . }}
      # The alerts count on at least three scrapes a minute.
      interval: 15s
      scrapeTimeout: 5s
      {{- if ne .Values.tls.source "none" }}
      tlsConfig:
        serverName: {{ include "lockstead.serviceHost" . }}
        ca:
          secret: {name: {{ include "lockstead.caSecret" . | quote }}, key: ca.crt}
      authorization:
        credentials: {name: {{ (include "lockstead.keys" . | fromJson).prometheus.secret | quote }}, key: key}
      {{- end }}
      # The labels that the alerts expect. A pod keeps its name when it restarts, but not its address.
      relabelings:
        - {action: replace, targetLabel: job, replacement: lockstead}
        - action: replace
          targetLabel: cluster
          replacement: {{ $monitoring.cluster | default (printf "%s/%s" .Release.Namespace (include "lockstead.name" .)) | quote }}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if $monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "lockstead.metadata" (list . "") | nindent 2 }}
    {{- with $monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  groups:
    {{- $groups := (.Files.Get "alerts.yml" | fromYaml).groups }}
    {{- required "The chart's alerts.yml has no alerts. In the repository it must be a symbolic link." $groups | toYaml | nindent 4 }}
    {{- if $monitoring.deadlockAlert }}
    {{- $groups = (.Files.Get "deadlock-alert.yml" | fromYaml).groups }}
    {{- required "The chart's deadlock-alert.yml has no alert. In the repository it must be a symbolic link." $groups | toYaml | nindent 4 }}
    {{- end }}
{{- end }}
