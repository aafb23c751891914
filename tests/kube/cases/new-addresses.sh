# shellcheck shell=bash disable=SC2154
# All pods are deleted at once, and come back with other addresses.

install_chart
connect
push_some
addresses() { kubectl get pods -o jsonpath='{.items[*].status.podIP}' | xargs -n 1; }
before=$(addresses) cluster=$(status .cluster_id)

kubectl delete pods --all
timed 'ready again' wait_for_nodes 3
same "$(addresses | grep -cvFx "$before")" 3
same "$(status .cluster_id)" "$cluster"
connect
pull_all
push after
