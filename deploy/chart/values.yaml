# The manual is docs/guides/kubernetes.md.

# Full nodes. With 3 or 4, one may fail; with 5 or more, two.
replicas: 3

image:
  # There is no public image: build it, and load it into the machines or push it to a registry.
  repository: localhost/shoal
  # Default: the chart's appVersion.
  tag: ""
  # Wins over the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# Lines of shoal.toml (docs/reference/settings.md), such as `anonymous_pull: true`. A change restarts the nodes one by one.
config: {}

# Host names in the names of the cluster's own images. With edges, no DNS needs to know them.
hostNames: [registry.internal]

# Networks from which the ingress controller or gateway connects. Anybody there can choose the client's address.
trustedProxies: []

# A Secret with `cluster.key` and `root-password`; for the ServiceMonitor also `metrics.key`; for edges `edge.key`, and
# in `edge-folder` a name for their folder in edge.dataDir that no earlier cluster had.
# Needed with `helm template` and Argo CD. Default: the chart makes one, and keeps it.
existingSecret: ""

persistence:
  # For each node. Both values count only at the installation.
  size: 20Gi
  # Default: the default class.
  storageClass: ""

# A bucket as the home of blobs, with the role of the pods. These values only make the notes print the command
# `shoal bucket set`. You run it yourself, because it shows the recovery key, which no pod's log may keep.
bucket:
  # Such as s3://acme-images/shoal, also with gs:// and az://.
  url: ""
  # Needed for az://. One with a private address also needs config.outgoing_networks.
  endpoint: ""
  # Only for s3://. Default: AWS_REGION of the pods, or us-east-1.
  region: ""

# An account for the nodes and the restore job, to which a cloud can give a role. It is named like the StatefulSet.
serviceAccount:
  create: false
  # Such as eks.amazonaws.com/role-arn. A change restarts the nodes one by one.
  annotations: {}

# HTTPS at the nodes: choose at most one of secretName, issuerRef and private. Default: plain HTTP.
tls:
  # A Secret of the type kubernetes.io/tls.
  secretName: ""
  # An issuer of cert-manager, such as {kind: ClusterIssuer, name: internal}.
  issuerRef: {}
  # The cluster makes its own certificate authority.
  private: false
  # Further host names and IP addresses for issuerRef and private.
  names: []
  # With issuerRef, whether the certificate has the names of the Service. Public authorities refuse them.
  serviceNames: true

service:
  type: ClusterIP
  port: 5000
  # For the types NodePort and LoadBalancer. 0: any.
  nodePort: 0
  # `Local` keeps the addresses of clients outside.
  externalTrafficPolicy: ""
  annotations: {}

ingress:
  enabled: false
  host: ""
  className: ""
  # The Secret with the certificate for the host. Default: the controller's own certificate.
  tlsSecretName: ""
  annotations: {}

# A route of the Gateway API.
httpRoute:
  enabled: false
  host: ""
  # Such as [{name: public, namespace: gateways, sectionName: https}].
  parentRefs: []
  annotations: {}

disruptionBudget:
  enabled: true

# Closes all ports of the nodes except 5000 and 5001.
networkPolicy:
  enabled: false

monitoring:
  # The first two need the Prometheus Operator. `labels` are those by which it selects them.
  serviceMonitor:
    enabled: false
    labels: {}
    interval: 30s
    # For nodes with TLS, such as {ca: {secret: {name: shoal-tls, key: ca.crt}}}.
    tlsConfig: {}
  alerts:
    enabled: false
    labels: {}
  # A ConfigMap for the sidecar of Grafana.
  dashboard:
    enabled: false
    labels: { grafana_dashboard: "1" }

# While `file` is set, no node runs, and a job restores that backup into the volume of the first one.
restore:
  # A path in extraVolumeMounts, or a bucket such as s3://acme-backups/shoal.
  file: ""
  # Default: the folder `blobs` beside the file.
  blobs: ""
  # A Secret with the file `recovery.key`; for a backup that was made without one, with the old cluster's `secrets.keys`.
  # It is in /etc/shoal/keys.
  keysSecret: ""
  # For a bucket: the flags of `shoal backup restore` with these names.
  endpoint: ""
  bucketRegion: ""
  virtualHosted: false
  backup: ""
  # For a bucket: a Secret with the variables of the login, such as AWS_ACCESS_KEY_ID. Default: the role of the pod.
  loginSecret: ""

# No limits: a leader whose processor time is throttled loses elections.
resources:
  requests: { cpu: 250m, memory: 512Mi }

# On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Otherwise each start walks through all files of the volume.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

# More than stop_delay and stop_timeout together, which the chart sets to 5 s and 5 min.
terminationGracePeriodSeconds: 330

nodeSelector: {}
tolerations: []
affinity: {}
# Default: over zones and machines, as far as possible.
topologySpreadConstraints: []
priorityClassName: ""
# An account that exists, instead of serviceAccount.create.
serviceAccountName: ""
podAnnotations: {}
podLabels: {}
# For all objects.
commonLabels: {}
# For example a volume for backups, or a certificate authority with SSL_CERT_FILE.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# Begins the names of all objects. Default: the release's name, with `-shoal` unless it contains that word.
fullnameOverride: ""
clusterDomain: cluster.local

# Lets kubelets pull with the tokens of their pods' service accounts. See docs/guides/ci-logins.md for the kubelet's plugin.
kubeletCredentials:
  enabled: false
  # One of the provider's audiences. Default: the host of the public URL.
  audience: ""

# An edge on every machine, through which containerd pulls.
edge:
  enabled: false
  # Edges need the host's network and folders, so their namespace must have the Pod Security level `privileged`.
  # Default: that of the release.
  namespace: ""
  # Other registries to pull through the edge, such as docker.io. Each needs a cache (`shoal cache add`).
  registries: []
  # A Secret with `username` and `password` of a robot, in the edges' namespace. All pods then pull with its rights.
  loginSecret: ""
  containerd:
    # False for k3s and RKE2, which write these files themselves.
    configure: true
    # containerd asks only the edge for `registries`, so it cannot go past a recall or a gate. The files stay when the
    # pod ends, and pulls fail until it is back: set this to false before you remove the edges.
    noFallback: false
    hostsDir: /etc/containerd/certs.d
    # Only read, to check that containerd uses hostsDir.
    configFile: /etc/containerd/config.toml
  # Lines of the edges' shoal.toml, such as `cache_size: 50GiB`. Of `config` above, they get only `region`.
  config: {}
  # On each machine.
  dataDir: /var/lib/shoal-edge
  # HTTP on 127.0.0.1.
  port: 5005
  # TCP and UDP on all addresses.
  peerPort: 5006
  # Machines that are updated at a time.
  maxUnavailable: 10%
  resources:
    requests: { cpu: 50m, memory: 128Mi }
  podSecurityContext:
    seccompProfile: { type: RuntimeDefault }
  nodeSelector: { kubernetes.io/os: linux }
  tolerations: [{ operator: Exists }]
  affinity: {}
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
