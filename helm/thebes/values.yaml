# Values of the chart `thebes`. Names and places are those of the chart `nats` (https://github.com/nats-io/k8s), so its users can start from their own
# values. README.md lists the differences. A value that has no effect here is rejected, not ignored.
#
# `merge` and `patch`, wherever they appear, change the object that the chart makes: `merge` is laid over it (maps key by key, a list as a whole,
# null removes a key), then `patch` is applied, a list of JSON Patch operations (add, remove, replace).

global:
  image:
    pullPolicy: ""      # Always, IfNotPresent or Never
    pullSecretNames: [] # names of existing secrets
    registry: ""        # put before container.image.repository
  labels: {}            # added to every object

nameOverride: ""
fullnameOverride: ""
namespaceOverride: ""

# Certificate authority for clients' certificates. Set config.nats.tls.merge.verify to require them.
tlsCA:
  enabled: false
  configMapName: "" # existing ConfigMap or secret
  secretName: ""
  dir: /etc/nats-ca-cert
  key: ca.crt
  crlKey: "" # its entry with revocation lists, for the ports that verify certificates

# ---- the server's configuration file: docs/reference/config.md lists its keys ----

config:
  nats:
    port: 4222
    tls:
      enabled: false
      secretName: "" # existing secret of type kubernetes.io/tls
      dir: /etc/nats-certs/nats
      cert: tls.crt
      key: tls.key
      merge: {} # of the map `tls` in the configuration
      patch: []

  # If the values have no users, clients log in as `admin`, with the password in adminSecret (docs/operate/kubernetes.md#the-administrators-password).
  # `anonymous` adds no user, so that every client may do everything. The upgrade of a release without users stops until this is `admin` or `anonymous`.
  login: ""

  # Users with their passwords, in the place of `admin`: an existing secret whose key `key` is a part of the configuration file, with `authorization`
  # or `accounts`:
  #   authorization { users: [ { user: "orders", password: "$2a$11$…" } ] }
  users:
    secretName: ""
    dir: /etc/nats-users
    key: users.conf

  # Logins with the tokens of identity providers (docs/operate/single-sign-on.md).
  oidc:
    providers: [] # as in the configuration; take a secret from container.env: { client_secret: << $OIDC_SECRET >> }
    kubernetes:   # the provider k8s: pods log in with the token of their service account
      enabled: false
      issuer: "" # of `kubectl get --raw /.well-known/openid-configuration`
      audience: thebes
      roles: []
      merge: {} # of this provider in the configuration
      patch: []

  # Several pods with replicated streams (docs/operate/kubernetes.md).
  cluster:
    enabled: null  # true starts a cluster; otherwise there is one pod
    replicas: null # pods of a cluster, 3 if not set; before you lower it, remove the last ones from the cluster
    defaultReplicas: 0 # the number that replicas `auto` stands for; 0: 3
    port: 6222
    name: ""          # <name of the StatefulSet>
    noAdvertise: true # clients reconnect through the service, not to addresses of pods
    tls:
      enabled: false
      secretName: "" # with a certificate of tlsCA for the names <pod>.<headless service>, or for *.<headless service>
      dir: /etc/nats-certs/cluster
      cert: tls.crt
      key: tls.key
    merge: {} # of the map `cluster` in the configuration
    patch: []

  jetstream:
    enabled: true # stations and streams; the chart `nats` has false here
    fileStore:
      enabled: true # false: only memory streams; with pvc.enabled false too, the store is on tmpfs (docs/operate/kubernetes.md#memory-only-storage)
      dir: /data
      pvc:
        enabled: true # false: messages are lost with the pod, unless you mount a volume at `dir`
        size: 10Gi    # at least 1Gi: the journal alone has 384 MiB
        storageClassName: ""
        name: "" # <full name>-js
        merge: {}
        patch: []
      maxSize: "" # limit for all streams on disk; the size of the volume claim if not set
    # A second volume for the journal (docs/operate/kubernetes.md#persistent-volumes). Choose it before the first installation.
    journal:
      dir: /journal
      pvc:
        enabled: false
        size: 1Gi # the journal has 384 MiB, unless config.merge.journal sets other sizes
        storageClassName: ""
        name: "" # <full name>-journal
        merge: {}
        patch: []
    memoryStore:
      enabled: false
      maxSize: 1Gi
      volumeSize: "" # of a store on tmpfs, out of the container's memory limit; 1.5 times maxSize plus 384Mi if not set
    # After the volumes were put back from snapshots: a new label, such as the date. It acts once, and may stay
    # (docs/operate/kubernetes.md#restoring-volume-snapshots).
    restored: ""
    restoredSkip: "" # sequences that each stream skips for a new label; by the age of its copy if not set
    # Encrypts the store (docs/operate/encryption.md). An existing store has to be converted.
    encryption:
      secretName: ""  # existing secret
      key: key        # its entry with the key
      previousKey: "" # during a rotation, its entry with the old key
    merge: {} # of the map `jetstream` in the configuration
    patch: []

  monitor:
    enabled: true # without it the pod has no probes
    port: 8222

  # The console and the REST API (docs/operate/web.md). They have the same logins as the port for clients.
  web:
    enabled: false
    port: 9000
    allowAnonymous: false # true: with `login: anonymous`, whoever reaches the port may do everything
    trustedProxies: []    # networks of the Ingress controller, such as 10.0.0.0/8; the server then sees the addresses of clients
    tls:                  # not needed if the Ingress ends TLS
      enabled: false
      secretName: ""
      dir: /etc/nats-certs/web
      cert: tls.crt
      key: tls.key
    merge: {} # of the map `web` in the configuration
    patch: []

  # NATS over WebSocket, for browsers (docs/operate/websocket.md). Put allowed_origins into `merge`.
  websocket:
    enabled: false
    port: 8080
    tls: # not needed if the Ingress ends TLS
      enabled: false
      secretName: ""
      dir: /etc/nats-certs/websocket
      cert: tls.crt
      key: tls.key
      merge: {}
      patch: []
    ingress:
      enabled: false
      className: ""
      hosts: []
      path: /
      pathType: Prefix
      tlsSecretName: ""
      annotations: {}
      name: "" # <full name>-ws
      merge: {}
      patch: []
    merge: {} # of the map `websocket` in the configuration
    patch: []

  # The port for MQTT clients (docs/use/mqtt-clients.md). Needs config.jetstream. In a cluster, put `stream_replicas: 3` into `merge`.
  mqtt:
    enabled: false
    port: 1883
    tls:
      enabled: false
      secretName: ""
      dir: /etc/nats-certs/mqtt
      cert: tls.crt
      key: tls.key
      merge: {}
      patch: []
    merge: {} # of the map `mqtt` in the configuration
    patch: []

  # The port for leaf nodes (docs/operate/leaf-nodes.md). Put `authorization`, and the `remotes` to which these pods connect, into `merge`.
  leafnodes:
    enabled: false
    port: 7422
    tls:
      enabled: false
      secretName: ""
      dir: /etc/nats-certs/leafnodes
      cert: tls.crt
      key: tls.key
      merge: {}
      patch: []
    merge: {} # of the map `leafnodes` in the configuration
    patch: []

  # The port for other clusters (docs/operate/gateways.md), under the name config.cluster.name. Put `authorization` and `gateways` into `merge`, and
  # `advertise` if the other clusters do not reach the addresses of these pods.
  gateway:
    enabled: false
    port: 7222
    tls: # needs tlsCA
      enabled: false
      secretName: ""
      dir: /etc/nats-certs/gateway
      cert: tls.crt
      key: tls.key
      merge: {}
      patch: []
    merge: {} # of the map `gateway` in the configuration
    patch: []

  # Accounts that `nsc push` sends (docs/operate/jwt.md). They are stored with the streams. Put operator, system_account and resolver_preload into `merge` below.
  resolver:
    enabled: false
    merge: {} # of the map `resolver` in the configuration
    patch: []

  # Python and JavaScript in flows (docs/use/functions.md). The image needs the runtimes. Functions and connectors share half of
  # resources.limits.memory less 64Mi (docs/operate/operations.md).
  functions:
    enabled: false
    merge: {} # of the map `functions` in the configuration
    patch: []

  # The clients of NATS Streaming (docs/use/stan.md), on the port config.nats.port.
  streaming:
    enabled: false
    clusterId: test-cluster
    merge: {} # of the map `streaming` in the configuration, such as store_limits
    patch: []

  # The credentials with which tiers move old messages to these buckets of S3 (docs/operate/tiering.md). A changed secret needs no restart.
  tiering:
    enabled: false
    endpoint: "" # such as https://s3.eu-central-1.amazonaws.com
    buckets: []
    secretName: "" # existing secret whose key `key` has the format of ~/.aws/credentials
    dir: /etc/nats-tiering
    key: credentials
    merge: {} # of the map `tiering` in the configuration
    patch: []

  # Spreads the pods of a cluster over the zones, and keeps the replicas of each stream in different ones. Three replicas need three zones.
  zones:
    enabled: false
    label: "" # of machines and their pods; topology.kubernetes.io/zone, which Kubernetes copies to pods from version 1.35 on

  serverNamePrefix: "" # put before the name of the pod

  # Any other key of the configuration. A string "<< … >>" is written without quotes, for variables and sizes. A key that ends in $include becomes
  # an include directive; keys are sorted, so a prefix decides on its place. Example:
  #   merge:
  #     max_payload: << 4MiB >>
  #     memory_budget: << 2GiB >>
  #     authorization: { token: << $TOKEN >> }
  merge: {}
  patch: []

# ---- the container ----

container:
  image:
    repository: thebes # README.md describes how to build it
    tag: ""            # the chart's appVersion
    digest: ""         # replaces the tag: "sha256:…"
    pullPolicy: ""
    registry: ""
    fullImageName: ""  # replaces all of the above

  # More fields of the container's ports, by name: { hostPort: 4222 }
  ports:
    nats: {}
    monitor: {}
    web: {}
    websocket: {}
    mqtt: {}
    leafnodes: {}
    gateway: {}

  # Environment by name; a value is a string, or a map such as { valueFrom: { secretKeyRef: { name: nats-auth, key: token } } }.
  # There is no GOMEMLIMIT: the server reads resources.limits.memory by itself and uses half of it for messages in progress. config.merge.memory_budget
  # sets another amount.
  env: {}

  # 512Mi of memory is enough for a small installation (docs/operate/sizing.md).
  resources: {}
  #  requests: { cpu: "1", memory: 1Gi }
  #  limits: { memory: 1Gi }

  merge: {}
  patch: []

# A second container of the same image. It makes the server read its configuration, users and certificates again when their files change.
reloader:
  enabled: true
  env: {}
  merge: {}
  patch: []

# The secret whose key `password` is that of the user `admin`. Before each installation and upgrade, a Job creates it if it is missing. Nothing
# changes or removes it.
adminSecret:
  name: ""     # <full name>-admin
  create: true # false: no Job and no Role; create the secret yourself, with a password that has no '
  merge: {}    # of the Job
  patch: []

# Before an upgrade, a Job runs `thebes server -t` with the new image, configuration and secrets. If it fails, so does the command of Helm, and
# the release stays as it was.
configCheck:
  enabled: true
  merge: {} # of the Job
  patch: []

# In an upgrade or a rollback of a cluster, two Jobs replace the pods, and stop none while another one is down. With an updateStrategy in
# statefulSet.merge.spec, the chart has neither these Jobs nor their Roles.
rollout:
  merge: {} # of both Jobs
  patch: []

# ---- stations from a file ----

# A Job runs `thebes apply` (docs/use/apply.md) after each installation and upgrade. If it fails, so does the command of Helm.
apply:
  enabled: false
  file: ""          # the text of the file: --set-file apply.file=thebes.yaml
  files: {}         # the texts that it refers to with {file: NAME}, by name
  configMapName: "" # in the place of both: an existing ConfigMap with the key thebes.yaml
  secretName: ""    # existing secret, whose keys become files in /etc/thebes-secrets
  env: {}           # as container.env: the names of {env: NAME}; with your own users, THEBES_USER and THEBES_PASSWORD of a management user
  prune: false      # true: removes what the sections of the file lack, stations with their messages
  acceptLoss: false # true: confirms changes that keep less, such as a shorter retention; prune does so too
  updateSecrets: false
  name: ""  # <full name>-apply
  merge: {} # of the Job
  patch: []

# ---- other objects ----

service:
  enabled: true
  ports: # more fields of a port: { enabled: true, nodePort: 30422 }
    nats:
      enabled: true
    monitor:
      enabled: false
    web:
      enabled: true # with config.web.enabled
    websocket:
      enabled: true # with config.websocket.enabled
    mqtt:
      enabled: true # with config.mqtt.enabled
    leafnodes:
      enabled: true # with config.leafnodes.enabled
    gateway:
      enabled: true # with config.gateway.enabled
  name: "" # <full name>
  merge: {}
  patch: []

# Offers the console and the REST API outside the cluster. Needs config.web.enabled.
ingress:
  enabled: false
  className: ""
  hosts: []         # such as thebes.example.com
  path: /           # or a prefix, such as /thebes
  tlsSecretName: "" # existing secret with the certificate for these hosts
  annotations: {}
  name: "" # <full name>
  merge: {}
  patch: []

statefulSet:
  name: "" # <full name>
  merge: {}
  patch: []

podTemplate:
  # The pod is always replaced when a key has changed that a running server cannot apply. With true it is replaced at every change of the configuration.
  configChecksumAnnotation: false
  topologySpreadConstraints: {} # by topology key; the chart adds the label selector
  merge: {}
  patch: []

headlessService:
  name: "" # <full name>-headless
  merge: {}
  patch: []

configMap:
  name: "" # <full name>-config
  merge: {}
  patch: []

podDisruptionBudget:
  enabled: true
  name: "" # <full name>
  merge: {}
  patch: []

# Makes the Prometheus Operator scrape /metrics of each pod (docs/operate/monitoring.md#prometheus-and-grafana). The cluster must have its resource PodMonitor.
podMonitor:
  enabled: false
  interval: "" # that of Prometheus
  prefix: nats # of the names of prometheus-nats-exporter, as in the chart `nats`; "": gnatsd and jetstream
  exporter: true # false leaves out those names
  groups: true   # false leaves out the series of each group
  name: ""     # <full name>
  merge: {}    # such as the labels by which Prometheus selects it: { metadata: { labels: { release: prometheus } } }
  patch: []

serviceAccount:
  enabled: false
  annotations: {} # such as eks.amazonaws.com/role-arn (docs/operate/aws-roles.md)
  name: "" # <full name>
  merge: {}
  patch: []
