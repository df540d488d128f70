# Three nodes on different machines, which accept each other by a password from the secret `thebes-cluster`.
config:
  cluster:
    enabled: true
    replicas: 3
    merge:
      authorization:
        user: node
        password: << $CLUSTER_PASSWORD >>
container:
  env:
    CLUSTER_PASSWORD:
      valueFrom:
        secretKeyRef: {name: thebes-cluster, key: password}
podTemplate:
  topologySpreadConstraints:
    kubernetes.io/hostname: {maxSkew: 1, whenUnsatisfiable: DoNotSchedule}
