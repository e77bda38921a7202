{{- /* Requests to cert-manager for the Secrets that tls-helm.yaml would make, with the same names. */ -}}
{{- if eq .Values.tls.source "cert-manager" }}
{{- $name := include "lockstead.name" . }}
{{- $issuer := .Values.tls.issuerRef | default (dict "name" $name "kind" "Issuer") }}
{{- if not .Values.tls.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "lockstead.metadata" (list . "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "lockstead.metadata" (list . "-ca-key") | nindent 2 }}
spec:
  secretName: {{ $name }}-ca-key
  issuerRef: {name: {{ $name }}-self-signed, kind: Issuer}
  isCA: true
  commonName: Lockstead CA
  duration: 87600h
  # A renewed CA keeps its key, so that old and new certificates trust each other.
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Never}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "lockstead.metadata" (list . "") | nindent 2 }}
spec:
  ca:
    secretName: {{ $name }}-ca-key
{{- end }}
{{- range $role := list "node" "admin" "ca" }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "lockstead.metadata" (list $ (printf "-%s" $role)) | nindent 2 }}
spec:
  secretName: {{ $name }}-{{ $role }}
  issuerRef: {{ toJson $issuer }}
  duration: {{ mul $.Values.tls.days 24 }}h
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Always}
  {{- if eq $role "node" }}
  usages: [digital signature, server auth, client auth]
  {{- include "lockstead.certificateNames" $ | nindent 2 }}
  {{- else if eq $role "admin" }}
  usages: [digital signature, client auth]
  dnsNames: [admin.lockstead]
  additionalOutputFormats:
    - type: CombinedPEM
  {{- else }}
  # cert-manager writes ca.crt only beside a certificate. This one allows nothing, so clients may read its Secret.
  usages: [digital signature, client auth]
  dnsNames: [nobody.invalid]
  {{- end }}
{{- end }}
{{- end }}
