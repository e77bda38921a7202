{{/*
The folder /issuers of the nodes. Its files are annotations of the pod, and not a ConfigMap. So a change restarts the
nodes one at a time, and a bad file stops only the first: the other pods keep their old files until they are deleted.
*/}}

{{/* The files by name, as JSON. Paths in issuers.toml are relative to the folder. */}}
{{- define "lockstead.issuerFiles" -}}
{{- $entries := list -}}
{{- range .Values.issuers -}}
{{- $entry := omit . "thisCluster" -}}
{{- if .thisCluster -}}
{{- $_ := set $entry "claim" (.claim | default "/kubernetes.io/namespace") -}}
{{- $_ := set $entry "jwks" "https://kubernetes.default.svc/openid/v1/jwks" -}}
{{- $_ := set $entry "ca_file" "kubernetes/ca.crt" -}}
{{- $_ := set $entry "token_file" "kubernetes/token" -}}
{{- end -}}
{{- $entries = append $entries $entry -}}
{{- end -}}
{{- merge (dict "issuers.toml" (toToml (dict "issuer" $entries))) (.Values.issuerFiles | default dict) | toJson -}}
{{- end -}}

{{- define "lockstead.issuersVolume" -}}
{{- $callsKubernetes := false -}}
{{- range .Values.issuers -}}
{{- $callsKubernetes = or $callsKubernetes .thisCluster -}}
{{- end -}}
- name: issuers
  projected:
    sources:
      - downwardAPI:
          items:
            {{- range $file, $_ := include "lockstead.issuerFiles" . | fromJson }}
            - path: {{ quote $file }}
              fieldRef: {fieldPath: "metadata.annotations['issuers.lockstead/{{ $file }}']"}
            {{- end }}
      {{- if $callsKubernetes }}
      - configMap:
          name: kube-root-ca.crt
          items:
            - {key: ca.crt, path: kubernetes/ca.crt}
      # With the API server's own audience. Every service account may read the signing keys, but no anonymous caller.
      - serviceAccountToken: {path: kubernetes/token}
      {{- end }}
{{- end -}}
