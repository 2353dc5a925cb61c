# `helm upgrade --reuse-values` replaces values.yaml with that of the installed chart. These are the defaults that an
# older one lacks, unless they are empty. The suite `chart` compares them with values.yaml.
security: {tlsSecrets: {}}
nodeTls: {mode: disabled}
tieredStorage: {}
racks: {topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule}
external: {type: LoadBalancer, firstNodePort: 30094}
ingress: {hosts: {}}
connect:
  replicas: 2
  resources:
    requests: {cpu: 500m, memory: 512Mi}
sql:
  replicas: 1
  resources:
    requests: {cpu: 500m, memory: 1Gi}
  storage: {size: 20Gi}
serviceMonitor: {interval: 30s}
