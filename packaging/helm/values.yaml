# The first three brokers bootstrap the cluster. Drain a broker before you lower the number.
replicas: 3

# Build it from packaging/container/Dockerfile, and push it to a registry of your own.
image: highwater:0.1.1
imagePullSecrets: []

storage:
  size: 100Gi
  # Empty for the cluster's default.
  className: ""

resources:
  requests: {cpu: "1", memory: 2Gi}

# Keys of the brokers. They take precedence over the chart's own.
config: {}

# PLAINTEXT, SASL_PLAINTEXT, SSL or SASL_SSL. Set the mechanisms, keystores and the authorizer in `config`.
clientProtocol: PLAINTEXT

# The name of a Secret with keystores, which is mounted at /etc/kafka/secrets.
secret: ""

# The registry, the REST proxy and the console on port 8081, with the security of the client listener.
http:
  enabled: true
  # Host names besides those of the Services, such as that of an Ingress.
  allowedHosts: []

networkPolicy:
  # The port between brokers has no authentication, so only the brokers may reach it.
  enabled: true
  # The peers that may reach the other ports. The default is every pod of this namespace.
  clients: [{podSelector: {}}]

clusterDomain: cluster.local
nodeSelector: {}
tolerations: []
