# Each value that no other variant in test_api.py sets.
image: {repository: registry.example.com/lockstead, tag: "1", pullPolicy: Always, pullSecrets: [registry]}
tls: {extraNames: [locks.example.com], extraIPs: [192.0.2.1], days: 90, publicSecret: "1"}
keys:
  "1": {allow: ["read:a: b", "acquire:$(POD_NAME)"], locksMax: 10000000, overlap: 0}
  a-name-that-is-as-long-as-a-name-may-get: {allow: ["admin:*"], overlap: 1h 30m}
issuers:
  - {name: pods, thisCluster: true, iss: "https://kubernetes.example", audience: "1"}
  - {name: "1", iss: "1", audience: "1", jwks: "1", claim: sub, ca_file: ca.pem, require: {a: b}}
issuerFiles: {"1": "{}", ca.pem: "a: b\n- c"}
storage: {size: 10Gi, className: fast}
backup: {schedule: "@daily", claim: "1", keep: 0, shellImage: example.com/shell}
service: {type: LoadBalancer, annotations: {example.com/internal: "true"}}
redis: {port: 6380, defaultTtl: 1m 30s}
clusterDomain: example.org
listen: "[::]"
leaderPriorities: [2, 0]
extraArgs: [--ttl-max-ms, "3600000"]
extraEnv: {MALLOC_ARENA_MAX: "1", NOTE: "a: b\n- c"}
resources: {limits: {memory: 1Gi}}
antiAffinity: preferred
nodeAffinity:
  requiredDuringSchedulingIgnoredDuringExecution:
    nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: Exists}]}]
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: DoNotSchedule
    labelSelector: {matchLabels: {app.kubernetes.io/name: lockstead}}
podAnnotations: {example.com/note: "1"}
podLabels: {team: "1"}
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
priorityClassName: high
hooks: {podAnnotations: {example.com/inject: "false"}, resources: {limits: {memory: 64Mi}}}
monitoring: {serviceMonitor: true, cluster: main}
