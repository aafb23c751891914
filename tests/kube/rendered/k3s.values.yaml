# Edges that leave containerd's files alone, a given Secret, a private authority, and no fixed user.
existingSecret: shoal-keys
tls: { private: true, names: [registry.example] }
podSecurityContext: { runAsUser: null, runAsGroup: null, fsGroup: null }
disruptionBudget: { enabled: false }
edge: { enabled: true, registries: [docker.io], containerd: { configure: false } }
