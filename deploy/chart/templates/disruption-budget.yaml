apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "lockstead.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "lockstead.nodeLabels" . | nindent 6 }}
