# shellcheck shell=bash disable=SC2154
# The manual's commands move a node with a local volume to another machine, while clients go on.

install_chart
connect
push_some
id_of_node() { status '.nodes[] | select(.name == "shoal-2") | .id'; }
old=$(id_of_node)

start_clients
follow 'Replace a machine'
timed 'new pod' follow 'Replace a machine' 2
[[ $(kubectl get pod shoal-2 -o jsonpath='{.spec.nodeName}') != "$machine" ]]
kubectl uncordon "$machine"
timed 'old entry gone' wait_for_nodes 3
stop_clients
[[ $(id_of_node) != "$old" ]]
eventually prints 3 status .voters_well
pull_all
