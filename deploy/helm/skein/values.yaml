# Members that vote. Change it with `helm upgrade`, never with `kubectl scale`.
replicas: 3
# Further members that never vote, and serve reads and watches at the Service NAME-read. At most 50.
# They have the voters' resources, storage and flags. Change it with `helm upgrade` too.
readReplicas: 0

# Spreads the keys over this many shards, such as 128, each on `shardReplicas` members.
# Neither can be changed after the installation.
shards: 0
shardReplicas: 3

# Lets the first pod create an empty cluster when the volumes of all pods are empty, and nothing
# remembers an earlier cluster. With false, the pods always wait for a restore.
bootstrap: true
# Records in a ConfigMap which cluster exists, so that lost and foreign volumes are noticed.
# The members need to reach the Kubernetes API for that, where they may change only this ConfigMap.
# With `auth.enabled`, they may also create events.
rememberCluster: true
# Pods that may replace their member when their volume is empty, such as [skein-1].
# Empty the list afterwards, or it will hide the next volume that is not mounted.
rejoin: []
# Pods that wait instead of starting their member, such as [skein-0]. It lets you run commands in a
# pod whose member fails at each start. A member that is running goes on until its pod is deleted.
paused: []

# Objects are named RELEASE-skein, or RELEASE if that contains "skein". In a subchart, the alias
# takes the place of "skein". Neither value can be changed after the installation.
nameOverride: ""
fullnameOverride: ""
# More labels for all objects and pods.
commonLabels: {}

# No image is published. Build deploy/Containerfile and push it to your registry.
image:
  repository: skein
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The Service of the clients. With TLS, add its outside address to tls.extraHosts.
service:
  type: ClusterIP
  # Default: Kubernetes chooses one.
  nodePort: 0
  annotations: {}

tls:
  # Mutual TLS for clients and peers. It cannot be changed after the installation.
  enabled: true
  # Your own Secrets, each with tls.crt, tls.key and ca.crt. Name all three or none.
  # With none, the chart generates them, which needs `helm install` instead of `helm template`.
  serverSecret: ""
  peerSecret: ""
  clientSecret: ""
  # Lets `helm template` generate them too. Every run makes new CAs, so never use it with Argo CD.
  renderOnce: false
  # Lifetime of generated certificates. Their CAs last twenty years.
  validityDays: 1825
  # More DNS names or IP addresses for the server certificate.
  extraHosts: []
  certManager:
    # Lets cert-manager issue and renew the certificates. It cannot be changed later.
    enabled: false
    # Your issuer for servers and clients, such as {name: ca, kind: ClusterIssuer}.
    # Default: a CA of this release. Peers always have a CA of their own.
    issuerRef: {}

auth:
  # Creates root and the users below, and enables authentication. It cannot be turned off later.
  # Without TLS, it needs networkPolicy.enabled.
  enabled: false
  # A Secret with the key `password`. Optional with TLS, where root has a certificate.
  rootPasswordSecret: ""
  # - name: app
  #   passwordSecret: app-password   # optional with TLS
  #   permissions:
  #     - { prefix: app/, access: readwrite }   # or read, or write
  users: []

encryption:
  # A Secret with the key `key`, from `openssl rand -base64 32`. It encrypts the volumes.
  # Encryption cannot be turned on or off later.
  keySecret: ""

backup:
  # Runs a continuous backup to s3://BUCKET/PREFIX, or to a directory in `extraVolumeMounts`.
  to: ""
  # A Secret with variables for S3: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and
  # perhaps AWS_ENDPOINT_URL. A restore uses it too. With a role (see serviceAccount), it is optional.
  credentialsSecret: ""
  # A Secret with the key `key`, which encrypts the backups. A restore uses it too.
  # encryption.keySecret requires it.
  keySecret: ""
  # More flags of `skein backup`, such as --retention=720h.
  extraArgs: []
  resources:
    requests:
      cpu: 50m
      memory: 256Mi
    limits:
      memory: 512Mi

# The account of the backup, and of the members, in whose pods a restore runs.
serviceAccount:
  # An account that you have created. Default: the chart creates one with the release's full name.
  name: ""
  # For the chart's account, such as {eks.amazonaws.com/role-arn: ARN}. A change restarts the pods.
  annotations: {}

consul:
  # Serves Consul's HTTP API (port 8500) and DNS (port 53) at the Service NAME-consul.
  enabled: false
  # With several agents, an application that reaches another one has to register again.
  replicas: 1
  # With auth.enabled, DNS has the permissions of this user of auth.users. Without a user, it is off.
  dnsUser: ""
  # More flags of `skein consul`, such as --domain=internal.
  extraArgs: []
  resources:
    requests:
      cpu: 50m
      memory: 256Mi
    limits:
      memory: 512Mi

zookeeper:
  # Serves ZooKeeper's protocol at port 2181 of the Service NAME-zookeeper, with TLS if
  # tls.enabled is set. Run `skein zookeeper import` before you turn it on.
  enabled: false
  replicas: 2
  # The history that the whole cluster keeps, instead of the hour in extraArgs. Each write of a node
  # adds to it three times. With 0s, only the members compact, and can run out of space.
  compactionRetention: 5m
  # A Secret whose key `users` has lines of name:password. Clients must then log in, and need no
  # certificate. auth.enabled requires it.
  usersSecret: ""
  # More flags of `skein zookeeper`, such as --super-user=sasl:admin.
  extraArgs: []
  resources:
    requests:
      cpu: 50m
      memory: 256Mi
    limits:
      # Each pod holds the whole tree, and needs twice --max-tree-bytes.
      memory: 1Gi

restore:
  # When the volumes of all pods are empty, creates the cluster from this backup target or snapshot
  # file. It acts once. Without rememberCluster, you must clear it afterwards.
  from: ""
  # More flags of `skeinutl backup restore`, such as --to-time=2026-01-02T15:04:05Z.
  extraArgs: []

# None of these can be changed with `helm upgrade` alone; see the README.
storage:
  size: 8Gi
  # Default: global.storageClass, or the cluster's default class. "-" means no class.
  className: ""
  # Your own claim, for a single member. Several members use the claims data-NAME-0, data-NAME-1
  # and so on, if those exist.
  existingClaim: ""

volumePermissions:
  # Gives the volume to the pod's user, in an init container that runs as root. A volume that
  # ignores fsGroup needs that, such as hostPath.
  enabled: false

# A member sizes its caches from the memory limit.
resources:
  requests:
    cpu: 250m
    memory: 1Gi
  limits:
    memory: 1Gi

# Refuses puts to a prefix that holds most of the quota, so that one runaway writer does not stop
# the others. With 80, a single prefix can fill only 80% of the quota. 0 turns it off.
# It has no effect with shards.
quotaPrefixPercent: 80
# More server flags.
extraArgs:
  - --auto-compaction-retention=1h
# More environment variables for all pods.
extraEnv: []
# More volumes for the members and the backup.
extraVolumes: []
extraVolumeMounts: []
# More containers in the members' pods. They can mount the volume `data`, and extraVolumes.
extraContainers: []
extraInitContainers: []

# Any user works. On OpenShift, set the three ids to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

serviceMonitor:
  # Lets the Prometheus operator scrape the members and the backup.
  enabled: false
  interval: 30s
  labels: {}

networkPolicy:
  # Lets only members reach the peer port, and only these peers the client and metrics ports.
  enabled: false
  # Default: the pods of this namespace.
  clientsFrom:
    - podSelector: {}
  # Default: the pods of all namespaces.
  metricsFrom:
    - namespaceSelector: {}

# "required" gives each member a node of its own. "preferred" also runs on a single node.
antiAffinity: preferred
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
clusterDomain: cluster.local
