apiVersion: v2
name: shoal
description: A container registry that runs as a cluster of equal nodes
type: application
# Both are the version in Cargo.toml; tests/chart checks that.
version: 0.1.0
appVersion: 0.1.0
# The disruption budget needs 1.27. The suffix admits versions such as 1.34.3-eks-1.
kubeVersion: ">=1.27.0-0"
keywords: [registry, oci, containers]
