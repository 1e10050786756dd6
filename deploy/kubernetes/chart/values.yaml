# Container image, built from the project's Dockerfile.
image: tokligence-gateway:0.3.0
imagePullPolicy: ""
imagePullSecrets: []

# Number of pods, usually 3 or 5. Scaling also requires cluster commands. See docs/operations/kubernetes.md.
replicas: 3
# Number of pods when the cluster was first created. Do not change it afterward.
firstMembers: 3
# New node IDs for pods that lost their disk. Each ID must be unused. For example, {"2": 4} makes pod 2 node 4.
newIds: {}

# Name of a Secret with environment variables: TOKLIGENCE_ADMIN_KEY, TOKLIGENCE_SEAL_KEY, DATABASE_URL
# (PostgreSQL), and any provider API keys that `config` refers to as env:NAME. The chart creates no Secrets.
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

serviceAccount:
  # Whether to create a service account. Otherwise, the pods use the account `name`, or the namespace's default account.
  create: false
  # The default name of a created account is the release name.
  name: ""
  # For workload identity. See the files in deploy/kubernetes/examples.
  annotations: {}
  # Whether to mount the account's token, which `issuer = "kubernetes"` needs. Replica discovery always mounts it.
  mountToken: false

replicaDiscovery:
  # Namespaces of the Services that models use with `find = "kubernetes"`. The chart creates a Role in each.
  namespaces: []

# Spreads the pods across zones: "preferred", "required", or "" for no zone spreading. Enable it only if all Kubernetes
# nodes have a zone label, because the scheduler does not spread pods across nodes that lack it.
zoneSpreading: ""
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""

# Labels for all objects.
commonLabels: {}
podLabels: {}
podAnnotations: {}
# Replaces the default, which runs as user 10001. Set it if your platform assigns user IDs.
podSecurityContext: {}

# Additions to the gateway's container and pod, in the format of the Kubernetes API.
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []
initContainers: []
sidecars: []

service:
  # A LoadBalancer Service also exposes /metrics, so use an internal load balancer.
  type: ClusterIP
  annotations: {}

# Path prefixes that the Ingress and the HTTPRoute expose. The default is the inference APIs, MCP, the admin API and
# the console. It omits /metrics and the KEDA endpoint, which need no authentication.
exposedPaths: []
# How long the Ingress and the HTTPRoute wait for a response or a stream.
streamTimeoutSeconds: 3600

ingress:
  enabled: false
  className: ""
  host: ""
  # Name of a Secret with the host's TLS certificate. Required, unless `tlsOffloaded` is true.
  tlsSecret: ""
  # Set to true if a load balancer terminates TLS before the Ingress.
  tlsOffloaded: false
  # These are added to the chart's timeout and buffering annotations for ingress-nginx.
  annotations: {}

# A route of the Kubernetes Gateway API.
httpRoute:
  enabled: false
  # For example, [{ name: public, namespace: gateways }].
  parentRefs: []
  hostnames: []
  annotations: {}

# A scrape target for the Prometheus Operator.
serviceMonitor:
  enabled: false
  # Labels by which your Prometheus selects ServiceMonitors.
  labels: {}
  interval: ""
  # Key of the metrics token in `secret`. Without it, Prometheus receives no team metrics.
  tokenKey: ""

networkPolicy:
  enabled: true
  # Sources that can reach the HTTP port, in the format of a NetworkPolicy's `from`. The default is all sources.
  httpFrom: []
  # Egress rules. If set, the pods can reach only these destinations, DNS and each other.
  egress: []
