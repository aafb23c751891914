# shellcheck shell=bash disable=SC2154
# The API server takes all objects with every optional part on, without a warning. Edges need the level `privileged`.

kubectl label namespace "$namespace" pod-security.kubernetes.io/warn=restricted
make_namespace "$namespace-edge" privileged
apply() {
    helm template shoal deploy/chart -f "$root/tests/kube/rendered/all.values.yaml" "$@" |
        kubectl apply --dry-run=server --validate=strict --warnings-as-errors -f -
}
apply --set edge.namespace="$namespace-edge" >created
cat created
for kind in statefulset daemonset ingress httproute certificate servicemonitor prometheusrule networkpolicy poddisruptionbudget; do
    grep -q "^$kind\." created
done
report "$(wc -l <created) objects"
apply --set edge.enabled=false --set restore.file=/backup/1.backup --set restore.keysSecret=keys | grep '^job\.'
refused 'host namespaces' apply --set edge.namespace=
