# shellcheck shell=bash disable=SC2154
# 3 to 5 to 3 to 5 nodes by `helm upgrade` alone: running pods stay, every pull works at once, and volumes are used again.

install_chart
connect
push_some
first=$(pods)
volumes() { kubectl get pvc -o jsonpath='{.items[*].spec.volumeName}'; }

start_clients
timed '3 to 5' upgrade_chart --set replicas=5
wait_for_nodes 5
before=$(volumes)

# The job cannot start, so nothing may change.
five=$(pods)
refused 'pre-upgrade' upgrade_chart --set image.tag=missing --timeout 10s
same "$(pods)" "$five"

timed '5 to 3' upgrade_chart
same "$(status '[.nodes[].name] | sort | join(" ")')" 'shoal-0 shoal-1 shoal-2'
wait_for_nodes 3
timed '3 to 5' upgrade_chart --set replicas=5
wait_for_nodes 5
stop_clients
same "$(outcomes repeated)" 0
same "$(volumes)" "$before"
same "$(pods shoal-{0,1,2})" "$first"
pull_all

# 5 to 4 by the jobs without `--wait`, and 4 to 3 by hand, as with Argo CD.
helm upgrade shoal deploy/chart --set replicas=4
wait_for_nodes 4
follow Scale
eventually prints learner status '.nodes[] | select(.name == "shoal-3") | .role'
kubectl scale statefulset shoal --replicas=3
kubectl wait --for=delete pod/shoal-3 --timeout=5m
follow Scale 2
wait_for_nodes 3
pull_all
