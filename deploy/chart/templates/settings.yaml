{{- /*
The list of the nodes, and whether they create a cluster on empty volumes. These settings are outside the pod template,
so that a change restarts no node. Each node reads them at its next start.

A rollback puts back the ConfigMap of an old revision, which may allow a new cluster. So the Secret overrides it.
Kubernetes merges `stringData` into `data`, and leaves that alone when a later manifest has no `stringData`. So what the
Secret was told lasts through a rollback and through a rendering without `lookup`, and ends with the release.

The permission is a variable, and no flag: a pod that finds neither object creates nothing.
*/ -}}
{{- $name := include "lockstead.name" . }}
{{- $isSet := kindIs "bool" .Values.existingCluster }}
{{- $exists := .Values.existingCluster }}
{{- if not $isSet }}
  {{- /* An upgrade may follow an install that never formed a cluster. A ready pod proves one. */}}
  {{- $ready := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "status" "readyReplicas" 0 | int }}
  {{- $bootstrap := lookup "v1" "ConfigMap" .Release.Namespace $name | dig "data" "LOCKSTEAD_BOOTSTRAP" "" }}
  {{- $kept := lookup "v1" "Secret" .Release.Namespace (print $name "-exists") | dig "data" "LOCKSTEAD_EXISTING_CLUSTER" "" }}
  {{- $exists = or (gt $ready 0) (eq $bootstrap "false") (eq (b64dec $kept) "true") }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "lockstead.metadata" (list . "") | nindent 2 }}
data:
  LOCKSTEAD_BOOTSTRAP: {{ not $exists | quote }}
  {{- if gt (int .Values.replicas) 1 }}
  join: {{ include "lockstead.endpoints" . | replace (printf "%s://" (include "lockstead.scheme" .)) "" | quote }}
  {{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "lockstead.metadata" (list . "-exists") | nindent 2 }}
{{- if or $exists $isSet }}
stringData:
  LOCKSTEAD_BOOTSTRAP: {{ not $exists | quote }}
  LOCKSTEAD_EXISTING_CLUSTER: {{ quote $exists }}
{{- end }}
