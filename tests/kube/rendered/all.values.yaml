# Every optional part.
replicas: 7
image:
  repository: registry.example/shoal
  digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
  pullSecrets: [registry]
config: { anonymous_pull: true, site_slots: 32, region: eu-west-1, wide_area_rate: "5MiB, 08:00-18:00 1MiB", stop_delay: 10s }
trustedProxies: [10.244.0.0/16, 10.0.0.1]
persistence: { size: 1Ti, storageClass: fast }
tls: { issuerRef: { kind: ClusterIssuer, name: internal }, names: [images.example, 10.0.0.5] }
service: { type: LoadBalancer, port: 443, nodePort: 30500, externalTrafficPolicy: Local, annotations: { a: b } }
ingress:
  enabled: true
  host: registry.example
  className: nginx
  tlsSecretName: registry-tls
  annotations: { nginx.ingress.kubernetes.io/proxy-read-timeout: "3600" }
httpRoute: { enabled: true, host: gateway.example, parentRefs: [{ name: public, namespace: gateways }], annotations: { a: b } }
networkPolicy: { enabled: true }
monitoring:
  serviceMonitor: { enabled: true, labels: { release: prometheus }, tlsConfig: { ca: { secret: { name: shoal-tls, key: ca.crt } } } }
  alerts: { enabled: true, labels: { release: prometheus } }
  dashboard: { enabled: true }
resources: { limits: { memory: 1Gi } }
nodeSelector: { disk: ssd }
tolerations: [{ key: storage, operator: Exists }]
affinity: { nodeAffinity: { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 1, preference: { matchExpressions: [{ key: fast, operator: Exists }] } }] } }
topologySpreadConstraints: [{ topologyKey: rack, maxSkew: 1, whenUnsatisfiable: DoNotSchedule, labelSelector: { matchLabels: { tier: registry } } }]
priorityClassName: system-cluster-critical
serviceAccountName: shoal
podAnnotations: { a: b }
podLabels: { tier: registry }
commonLabels: { team: platform }
extraEnv: [{ name: RUST_LOG, value: debug }]
extraVolumes: [{ name: backup, persistentVolumeClaim: { claimName: backup } }]
extraVolumeMounts: [{ name: backup, mountPath: /backup }]
edge:
  enabled: true
  namespace: shoal-edge
  registries: [docker.io, "http://10.0.0.7:5000"]
  loginSecret: machines
  config: { cache_size: 50GiB }
  maxUnavailable: 2
  priorityClassName: system-node-critical
  podAnnotations: { a: b }
  podLabels: { tier: edge }
  extraEnv: [{ name: RUST_LOG, value: debug }]
  extraVolumes: [{ name: outbox, secret: { secretName: outbox } }]
  extraVolumeMounts: [{ name: outbox, mountPath: /outbox }]
