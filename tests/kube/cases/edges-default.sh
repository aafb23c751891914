# shellcheck shell=bash disable=SC2154
# `--set edge.enabled=true` alone, at the installation: the commands of the notes work, the edges find the nodes again
# at new addresses, and turning them off restores containerd's files. Then they join a new cluster.

kubectl label --overwrite namespace "$namespace" pod-security.kubernetes.io/enforce=privileged
for n in 1 2; do manual Edges 3 | configure_containerd $n; done
manual Edges 3 | sed 's/io.containerd.cri.v1.images/io.containerd.grpc.v1.cri/' | configure_containerd 3

timed install install_chart --set edge.enabled=true
same "$(kubectl exec daemonset/shoal-edge -- ls /etc/shoal/keys)" edge.key
helm get notes shoal | sed -n 's/^    //p' | grep -E 'robot create|containerd verify' >commands
same "$(wc -l <commands)" 2
eval "$(<commands)"
connect
push_program "${url#*://}/team/app:1"
pod_runs first 1 registry.internal/team/app:1 puller

kubectl delete pods --selector app.kubernetes.io/component=node
wait_for_nodes 3
connect
push_program "${url#*://}/team/app:2"
pull_everywhere() { for n in 1 2 3; do pod_runs "second-$n" $n registry.internal/team/app:2 puller; done; }
timed 'pods run after new addresses in' pull_everywhere

upgrade_chart
eventually prints '' kubectl get pods --selector app.kubernetes.io/component=edge -o name
same "$(find "$state"/machine-*/etc/certs.d -name registry.internal)" ''
operate node remove machine-1 --force
same "$(status '[.nodes[] | select(.kind == "edge") | .name] | sort | join(" ")')" 'machine-2 machine-3'

follow Remove
follow Remove 2
install_chart --set edge.enabled=true,replicas=1
same "$(status '[.nodes[] | select(.kind == "edge")] | length')" 3
