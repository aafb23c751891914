# shellcheck shell=bash disable=SC2154
# Of two machines that are drained at once, the second loses its node only when the first node is back.

install_chart
connect
push_some
machine_of() { kubectl get pod "$1" -o jsonpath='{.spec.nodeName}'; }
machines=("$(machine_of shoal-0)" "$(machine_of shoal-1)")
before=$(pods)

watch_pods
start_clients
for machine in "${machines[@]}"; do
    (kubectl drain "$machine" --pod-selector app.kubernetes.io/name=shoal >"$machine.log" 2>&1 && touch "$machine.drained") &
done
eventually compgen -G '*.drained'
first=$(basename ./*.drained .drained)
second=${machines[0]}
[[ $second != "$first" ]] || second=${machines[1]}

# The first node cannot come back while its machine is closed, since its volume is there.
refusals() { grep -c 'disruption budget' "$second.log" || true; }
was_refused_again() { (($(refusals) > seen + 1)); }
seen=$(refusals)
eventually was_refused_again
same "$(pods | grep -cFx "$before")" 2

kubectl uncordon "$first"
timed 'second eviction after' eventually test -e "$second.drained"
kubectl uncordon "$second"
wait_for_nodes 3
stop_clients
same "$(pods | grep -cFx "$before")" 1
same "$(most_pods_down)" 1
