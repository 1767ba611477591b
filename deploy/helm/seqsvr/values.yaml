image:
  repository: seqsvr
  # Defaults to the chart's appVersion. Put it in quotes if it looks like a number.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

replicas: 3
# How many pods bootstrap the cluster; later ones join it. Set it to replicas
# when installing, and never change it.
initialReplicas: 3

# Separate tiers: the pods above are then only stores, and a Deployment without volumes
# runs the AllocSvrs. Set it when installing.
pool:
  enabled: false
  # Ignored with autoscaling.
  replicas: 2
  # It needs the metrics server. cpuPercent is the target, as a share of the CPU request.
  autoscaling: {enabled: false, minReplicas: 2, maxReplicas: 10, cpuPercent: 60}
  # The memory limit must hold 4/3 of arenaMB, and 192 MiB more.
  resources:
    requests: {cpu: "1", memory: 2Gi}
    limits: {memory: 2Gi}
  # Settings of allocsvr. Those in config then go to storesvr, but cluster, log_level and log_format to both.
  config: {}
  # The DNS domain in which 10-0-0-5 names the pod at 10.0.0.5. With TLS, the default is NAMESPACE.pod.
  domain: ""

tls:
  # A Secret with ca.crt, and POD.crt and POD.key for each pod. A pool has pool.crt and pool.key.
  secretName: ""
# Run without TLS and logins instead. Anyone who reaches a pod then has full access.
insecure: false

# The spaces that a new cluster gets, such as [uid:uid, conv:name:exact, chat:name:exact].
# Empty means the first two. Set it when installing; afterwards, use "seqctl space".
spaces: []

# More settings of "seqsvr run", such as {lease_ttl: 3s}.
config: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# One volume of each kind per pod. Uninstalling keeps them.
persistence:
  data: {size: 10Gi, storageClass: ""}
  backups: {size: 10Gi, storageClass: ""}

# Backups are also uploaded to this folder, such as s3://backups/chat. Add
# ?endpoint=https://HOST:PORT for a server other than Amazon's.
# A new cluster, or one whose pods have all restarted, is not ready until they can list that folder.
# To correct the URL meanwhile, upgrade with updateStrategy=OnDelete, and delete the pods.
backupURL: ""
# A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. For an AWS
# role, leave it empty and name the pods' ServiceAccount instead.
backupSecretName: ""
serviceAccountName: ""

# Memory for active counters and request IDs. The memory limit must hold 4/3 of it,
# 192 MiB more, and config.store_memory_mb or at least 256 MiB for the store.
# By default, the chart derives store_memory_mb from the limit, or else from the request.
arenaMB: 1024
# No CPU limit: throttling delays lease renewals.
resources:
  requests: {cpu: "1", memory: 3Gi}
  limits: {memory: 3Gi}

antiAffinity:
  # With false, pods may share a machine, whose loss can then take the quorum.
  required: true
  topologyKey: kubernetes.io/hostname
# Spread the pods over zones: preferred also works without zones, and none is off.
# required needs three zones, which Kubernetes enforces from 1.27.
zoneSpread: preferred
nodeSelector: {}
tolerations: []
podAnnotations: {}
podLabels: {}
# Replaces the whole default context, which runs as user and group 65532. Include an fsGroup,
# unless the platform assigns one: the server needs it to read its key and to write to its volumes.
podSecurityContext: {}
priorityClassName: ""
# It must cover stop_timeout (25s), stop_linger and 5 s for leaving the Service. A stop
# takes longer only while it saves many millions of counters, and a kill would lose those.
terminationGracePeriodSeconds: 600
# With OnDelete, an upgrade restarts nothing, and you delete the pods one at a time.
updateStrategy: RollingUpdate

# For a further Set: the release of the cluster's first Set, in the same namespace.
firstRelease: ""

service:
  type: ClusterIP
  # Lead to the pods of every Set. Their certificates must have this Service's name.
  allSets: false
  annotations: {}

serviceMonitor:
  enabled: false
  labels: {}
  # A Secret whose key "token" belongs to a user with the read role.
  tokenSecretName: ""
