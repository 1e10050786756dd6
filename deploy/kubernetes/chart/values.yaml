# Container image, built from the project's Dockerfile.
image: tokligence-gateway:0.1.0
imagePullSecrets: []

# Number of pods, usually 3 or 5. Scaling also requires cluster commands. See docs/operations/kubernetes.md.
replicas: 3
# Number of pods when the cluster was first created. Do not change it afterward.
firstMembers: 3
# New node IDs for pods that lost their disk. Each ID must be unused. For example, {"2": 4} makes pod 2 node 4.
newIds: {}

# Name of a Secret with environment variables: TOKLIGENCE_ADMIN_KEY, DATABASE_URL (PostgreSQL), and any provider API
# keys that `config` refers to as env:NAME.
secret: gateway
# Name of a Secret with ca.pem and each node's certificate and key (node-1.pem, node-1.key and so on). Generate them
# with config/cluster/certificates.sh.
certificates: gateway-certificates

# Contents of gateway.toml. Omit the keys that the chart sets: node, http.listen, http.drain_*, peer,
# cluster.initial_members, identity.database_url and identity.admin_key. Run `gatewayd config default` to see all keys.
config: |
  # The built-in test model. Replace it with your own models.
  [provider.local.loopback]
  dialect = "loopback"
  max_rps = 100
  max_concurrent = 50

# A terminating pod keeps accepting requests for drainNoticeSeconds while it is removed from load balancing. It then
# waits up to drainSeconds for in-flight requests and streams to finish.
drainNoticeSeconds: 10
drainSeconds: 600

storage:
  size: 10Gi
  # Storage class. Leave empty for the default. Use a fast disk, because the Raft log is synced on every write.
  className: ""

resources:
  requests: { cpu: 500m, memory: 512Mi }
  limits: { memory: 2Gi }
