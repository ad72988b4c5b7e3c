# docs/install.md explains how to install, secure and scale.
# This chart has not run in a pod in Keelstate's tests. That page lists what is tested.

# Build it from deploy/Dockerfile.
image: keelstate:local
imagePullSecrets: []

# Changing this only starts or stops pods. Add and remove their nodes with keelctl.
replicas: 3

# Each node's memory budget is 3/4 of what remains of the memory limit after 256Mi.
resources:
  requests: {cpu: "1"}
  limits: {memory: 2Gi}

storage:
  size: 20Gi
  className: ""

init:
  # When a job runs `keelctl cluster init`: install, always or never.
  when: install
  # Such as ["--shards=8"] or ["--restore=CLUSTER/latest"].
  args: []

tls:
  # A secret with ca.crt, gossip.key, and POD.crt and POD.key for each pod. Turns on TLS.
  # It may also hold revoked.txt.
  nodesSecret: ""
  # A secret with an admin's ca.crt, tls.crt and tls.key, for the init job and the admin pod.
  adminSecret: ""
  # Each pod has a secret POD-tls with ca.crt, tls.crt and tls.key, as cert-manager writes them.
  # nodesSecret then needs only gossip.key. If it has a ca.crt, that is used instead.
  podSecrets: false
  # Has cert-manager issue those secrets and adminSecret, such as {name: keelstate-ca, kind: Issuer}.
  issuerRef: {}
  # How many of those secrets the pods mount. Changing it restarts them.
  maxPods: 9

# How long `helm upgrade` waits for a healthy cluster before it fails.
healthCheckWait: 1m

objectStore:
  # s3://bucket/prefix. Checkpoints need it.
  url: ""
  endpoint: ""
  region: ""
  # A secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Empty: use the service account's role.
  credentialsSecret: ""

# An idle pod in which to run keelctl.
adminPod: true

# Other settings of docs/config.md, such as `checkpoint-interval: 10m`.
settings: {}

ports: {grpc: 7401, raft: 7411, gossip: 7421, http: 7431}
clusterDomain: cluster.local
# Keep it above the setting drain-timeout.
terminationGracePeriodSeconds: 45
# Set it to false to try the chart on fewer machines than replicas.
onePodPerMachine: true
# The label of the machines that gives each node its zone, such as topology.kubernetes.io/zone.
# It adds a ClusterRole that may get nodes, and spreads the pods over the zones.
zoneLabel: ""
# These replace that spread. Without a labelSelector, a constraint selects the nodes' pods.
topologySpreadConstraints: []
serviceAccountName: ""
podAnnotations: {}
nodeSelector: {}
tolerations: []
