# shellcheck shell=bash disable=SC2154
# Without Helm's release, as with Argo CD: applying twice changes nothing. Here pods get no zone label, as before
# Kubernetes 1.35, and the user is not the image's, as on OpenShift.

restart_api_server() {
    stop_daemon api-server
    (start_api_server "$1")
}
restart_api_server false
echo 'podSecurityContext: { runAsUser: 1000620000, runAsGroup: null, fsGroup: 1000620000 }' >values.yaml

follow 'Argo CD'
apply() { follow 'Argo CD' 2; }
apply
timed install kubectl rollout status statefulset/shoal --timeout=5m
restart_api_server true
same "$(kubectl get pods --selector topology.kubernetes.io/zone -o name)" ''
eventually prints 'a a a' status '[.nodes[].zone] | join(" ")'
connect '' shoal-keys
push_some

versions() { kubectl get statefulset/shoal -o jsonpath='{.metadata.generation}' && kubectl get secret/shoal-keys configmap/shoal -o yaml && pods; }
before=$(versions)
helm template shoal deploy/chart -f values.yaml | kubectl diff -f -
apply
same "$(versions)" "$before"
pull_all

make_namespace shoal-edge privileged
follow 'Argo CD' 3
same "$(kubectl -n shoal-edge get secret shoal-keys -o json | jq -c .data)" \
    "$(kubectl get secret shoal-keys -o json | jq -c '.data | {"edge-folder", "edge.key"}')"
