# Members. Change it with `helm upgrade`, never with `kubectl scale`.
replicas: 3

# Spreads the keys over this many shards, such as 128, each on `shardReplicas` members.
# Both count only when the cluster is created or restored.
shards: 0
shardReplicas: 3

# Lets the first pod create an empty cluster when the volumes of all pods are empty.
# With false, the pods wait for a restore instead.
bootstrap: true

# No image is published. Build deploy/Containerfile and push it to your registry.
image:
  repository: skein
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

tls:
  # Mutual TLS for clients and peers. It cannot be changed after the installation.
  enabled: true
  # Your own Secrets, each with tls.crt, tls.key and ca.crt. Name all three or none.
  # With none, the chart generates them once.
  serverSecret: ""
  peerSecret: ""
  clientSecret: ""
  # Lifetime of generated certificates.
  validityDays: 1825

storage:
  size: 8Gi
  # Default: the cluster's default class.
  className: ""

# A member sizes its caches from the memory limit.
resources:
  requests:
    cpu: 250m
    memory: 1Gi
  limits:
    memory: 1Gi

# More server flags.
extraArgs:
  - --auto-compaction-retention=1h
# More environment variables for the members and the scaling hook, such as ETCDCTL_USER.
extraEnv: []

# "required" gives each member a node of its own. "preferred" also runs on a single node.
antiAffinity: preferred
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
podAnnotations: {}
clusterDomain: cluster.local
