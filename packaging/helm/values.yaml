# docs/kubernetes.md explains how these values work together.

# The first three brokers bootstrap the cluster. Drain a broker before you lower the number.
replicas: 3

# Build it from packaging/container/Dockerfile, and push it to a registry of your own.
image: highwater:0.2.0
imagePullSecrets: []

storage:
  size: 100Gi
  # Empty for the cluster's default.
  className: ""

# A broker gets a shard for each CPU, as far as it has 768 MiB for each beside 1 GiB. A limit counts instead of its request.
resources:
  requests: {cpu: "1", memory: 2Gi}

# Keys of the brokers. They take precedence over the chart's own. $(POD) and $(HIGHWATER_NODE_ID) stand for the pod's
# name and index, and $$ for $.
config: {}

# The name of a Secret whose entries are more keys, such as ssl.keystore.password. They take precedence over `config`.
configSecret: ""

# The name of a Secret with keystores, which is mounted at /etc/kafka/secrets.
secret: ""

# Without `security`: PLAINTEXT, SASL_PLAINTEXT, SSL or SASL_SSL. Set the mechanisms, keystores and the authorizer in
# `config`.
clientProtocol: PLAINTEXT

security:
  # SASL_SSL, ACLs, TLS between nodes, and a user each for the administrator, Connect, SQL and Prometheus.
  # `auto` secures a new release, unless it sets clientProtocol or an allowInsecure, and leaves an existing one as it is.
  # Argo CD and `helm template` need true or false.
  enabled: auto
  # The name of a Secret with their passwords, in the entries admin, connect, sql and metrics. Empty to generate them.
  passwordsSecret: ""
  # The names of Secrets with the entries tls-combined.pem and ca.crt. All empty to generate them.
  tlsSecrets: {broker: "", connect: "", sql: ""}

# Mutual TLS between the brokers.
nodeTls:
  # disabled, permissive or required. A running cluster goes through permissive, which still accepts plaintext.
  mode: disabled
  # The name of a Secret with the entries tls-combined.pem and ca.crt. Empty to generate it.
  secret: ""
  # The subject of that certificate, such as CN=logs-nodes. It becomes a super user.
  subject: ""

# The bucket for tiered topics and restore points.
tieredStorage:
  # s3://BUCKET/PREFIX, with a prefix that no other cluster uses. Empty for none.
  url: ""
  # The URL of an S3-compatible store. Empty for Amazon S3.
  endpoint: ""
  region: ""
  # The name of a Secret whose entry `credentials` has the format of ~/.aws/credentials. A change needs no restart.
  secret: ""
  # Or the name of an existing service account with a cloud role, which the brokers then run as.
  serviceAccountName: ""

# Each broker's rack is a label of its Kubernetes node, and the brokers are spread evenly over the label's values.
racks:
  enabled: false
  topologyKey: topology.kubernetes.io/zone
  # Or ScheduleAnyway.
  whenUnsatisfiable: DoNotSchedule

# A listener for clients outside Kubernetes, with the security of the client listener and a Service for each broker.
external:
  enabled: false
  # LoadBalancer, on port 9094, or NodePort, on firstNodePort plus the broker's id.
  type: LoadBalancer
  firstNodePort: 30094
  # The host that a broker advertises, such as kafka-{id}.example.com. An IPv6 address has no brackets.
  # With NodePort, empty for its node's address.
  host: ""
  # Of each Service. {id} stands for the broker's id here too.
  annotations: {}
  # The clients' networks, such as 203.0.113.0/24. Empty for all.
  sourceRanges: []
  # Allows the listener without authentication or without TLS.
  allowInsecure: false

# The registry, the REST proxy and the console on port 8081, with the security of the client listener.
http:
  enabled: true
  # Host names besides those of the Services and of `ingress`.
  allowedHosts: []

ingress:
  enabled: false
  className: ""
  annotations: {}
  # Only what has a host is exposed. `broker` is the console, the registry and the REST proxy.
  hosts: {broker: "", connect: "", sql: ""}
  # The name of a Secret of the type kubernetes.io/tls for these hosts.
  tlsSecret: ""
  # Allows the Ingress without authentication or without tlsSecret.
  allowInsecure: false

connect:
  enabled: false
  replicas: 2
  resources:
    requests: {cpu: 500m, memory: 512Mi}
  # As those of the brokers, but $$ stays as it is.
  config: {}
  configSecret: ""
  secret: ""
  # With `security`, the workers' user may read and write the topics with these prefixes. Empty for all topics.
  topicPrefixes: []
  # For connectors' files, programs and cloud credentials, as in a pod's specification.
  serviceAccountName: ""
  env: []
  volumes: []
  volumeMounts: []

# The values mean the same as for Connect.
sql:
  enabled: false
  replicas: 1
  resources:
    requests: {cpu: 500m, memory: 1Gi}
  # For the state of persistent queries.
  storage:
    size: 20Gi
    className: ""
  config: {}
  configSecret: ""
  secret: ""
  topicPrefixes: []
  serviceAccountName: ""
  env: []
  volumes: []
  volumeMounts: []

# Needs the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 30s
  # The labels by which your Prometheus selects its monitors.
  labels: {}

networkPolicy:
  # Without nodeTls the port between brokers has no authentication, so only the brokers may reach it.
  enabled: true
  # The peers that may reach the other ports. The default is every pod of this namespace, and an empty list everybody.
  clients: [{podSelector: {}}]
  # More peers for the ports behind the Ingress, and for those with metrics.
  ingressControllers: []
  monitoring: []

# Holds an update of the brokers or the SQL servers while one of them is down. Needs Kubernetes 1.30, and the permission
# to create ValidatingAdmissionPolicies. Without it, only `helm upgrade` checks the pods, and only when it starts.
admissionPolicy: true

# Of all Services. Empty for PreferDualStack in a new release, and to keep what an existing one has.
ipFamilyPolicy: ""

clusterDomain: cluster.local
nodeSelector: {}
tolerations: []
