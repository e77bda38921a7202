{{/* The parts that the pods of nodes, hooks and backups share. */}}

{{- define "lockstead.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end -}}

{{- define "lockstead.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{ include "lockstead.restrictions" . }}
{{- end -}}

{{- define "lockstead.restrictions" -}}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end -}}

{{/* Takes the root and a component. The template of a Job's pod, up to its containers. */}}
{{- define "lockstead.jobPod" -}}
{{- $root := first . -}}
metadata:
  labels:
    {{- include "lockstead.releaseLabels" $root | nindent 4 }}
    app.kubernetes.io/component: {{ last . }}
  {{- with $root.Values.hooks.podAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  restartPolicy: Never
  {{- include "lockstead.pod" $root | nindent 2 }}
{{- end -}}

{{/* A container that calls the nodes as their administrator. With TLS it must mount the volume `admin` at /admin. */}}
{{- define "lockstead.hookContainer" -}}
{{ include "lockstead.container" . }}
resources: {{ toJson .Values.hooks.resources }}
env:
  - {name: LOCKSTEAD_ENDPOINTS, value: {{ include "lockstead.endpoints" . | quote }}}
  {{- if ne .Values.tls.source "none" }}
  - {name: LOCKSTEAD_CA, value: /admin/ca.crt}
  - {name: LOCKSTEAD_CERT, value: /admin/tls-combined.pem}
  {{- end }}
{{- end -}}

{{/* Takes the names of a volume, a Secret and its entries. Other entries stay out of the pod. */}}
{{- define "lockstead.secretVolume" -}}
- name: {{ first . }}
  secret:
    secretName: {{ index . 1 | quote }}
    defaultMode: 288 # 0440
    items:
      {{- range slice . 2 }}
      - {key: {{ . }}, path: {{ . }}}
      {{- end }}
{{- end -}}

{{- define "lockstead.adminVolume" -}}
{{ include "lockstead.secretVolume" (list "admin" (include "lockstead.adminSecret" .) "ca.crt" "tls-combined.pem") }}
{{- end -}}
