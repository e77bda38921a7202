{{- /*
The hook that removes every member whose ordinal is `replicas` or higher. It runs:

- before an upgrade that lowers `replicas`. Other upgrades must work while the cluster is down, because they may be the
  repair. So must the first sync of a tool that renders the chart itself, when neither nodes nor Secrets exist;
- before every rollback, because Helm takes the hook as it was rendered for the old revision;
- after both, for a pod that joined between the first run and its own deletion.

A release of one node has no such hook: applied over a larger one by mistake, it would remove all other members.
*/ -}}
{{- $replicas := int .Values.replicas }}
{{- if has $replicas (list 3 5) }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "lockstead.name" .) }}
{{- $shrinks := gt (dig "spec" "replicas" 0 $running | int) $replicas }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "lockstead.metadata" (list . "-scale-down") | nindent 2 }}
  annotations:
    helm.sh/hook: {{ if $shrinks }}pre-upgrade,{{ end }}post-upgrade,pre-rollback,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 6
  # Less than Helm's default timeout, so that it removes nobody after Helm has given up.
  activeDeadlineSeconds: 240
  ttlSecondsAfterFinished: 3600
  template:
    {{- include "lockstead.jobPod" (list . "hook") | nindent 4 }}
      containers:
        - name: remove-members
          {{- include "lockstead.hookContainer" . | nindent 10 }}
            # A pod may have replaced an earlier member. Older images ignore this variable, but would refuse the flag.
            - {name: LOCKSTEAD_SUCCESSOR_OK, value: "true"}
          args:
            - member
            - remove
            - --missing-ok
            - --timeout=1m
            {{- range untilStep $replicas 7 1 }}
            - {{ include "lockstead.address" (list $ .) }}
            {{- end }}
      {{- if ne .Values.tls.source "none" }}
          volumeMounts:
            - {name: admin, mountPath: /admin, readOnly: true}
      volumes:
        {{- include "lockstead.adminVolume" . | nindent 8 }}
      {{- end }}
{{- end }}
