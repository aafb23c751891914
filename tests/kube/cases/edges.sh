# shellcheck shell=bash disable=SC2154
# Pods pull through the edges of their machines, with containerd 2.2 (machines 1 and 2) and 1.6 (machine 3), as the
# manual says. Afterwards containerd's files are as before.

hosts=$state/machine-1/etc/certs.d
mkdir -p "$hosts/other.example:5443" "$state"/machine-{2,3}/etc/certs.d
echo 'server = "https://other.example:5443"' >"$hosts/other.example:5443/hosts.toml"
host_files() { (cd "$state" && find machine-*/etc/certs.d -printf '%p %m\n' -type f -exec cat {} \; | sort); }
files_before=$(host_files)

start_other_registry
for image in cached direct fetched; do push_program "other.example:5443/vendor/$image:1"; done
install_chart
connect
push_program "${url#*://}/team/app:1"

timed edges follow Edges
kubectl label namespace shoal-edge "test=$name"
edges() { kubectl -n shoal-edge "$@"; }
edge_of() { edges get pods --field-selector "spec.nodeName=machine-$1" -o name; }
verify() { edges exec "$(edge_of "$1")" -c containerd -- shoal edge containerd verify; }
same "$(status '[.nodes[] | select(.kind == "edge") | .name + "/" + .zone] | sort | join(" ")')" \
    'machine-1/zone-1 machine-2/zone-2 machine-3/zone-3'
same "$(edges get secrets -o json | jq -c '[.items[].data | keys[]]')" '["edge-folder","edge.key"]'
same "$(edges exec "$(edge_of 1)" -- ls /etc/shoal/keys)" edge.key
follow 'Pull secrets'

# containerd 2.2 ignores its default of two folders, and `verify` notices.
configure_containerd 1 <<END
[plugins."io.containerd.cri.v1.images".registry]
config_path = "/etc/containerd/certs.d:/etc/docker/certs.d"
END
eventually refused 'config_path = "/etc/containerd/certs.d"' verify 1
pod_cannot_pull two-folders 1 registry.internal/team/app:1 puller

# Machines 1 and 3 get the lines that `verify` prints, machine 2 those of the manual.
for n in 1 3; do
    configure_containerd $n </dev/null
    eventually refused config_path verify $n
    (verify $n 2>&1 || true) | grep -E '^ *(\[plugins|config_path =)' | configure_containerd $n
done
manual Edges 3 | configure_containerd 2
for n in 1 2 3; do pod_runs "own-$n" $n registry.internal/team/app:1 puller; done
follow Edges 2
pod_cannot_pull no-secret 1 registry.internal/team/app:1

# From here on, the manual's docker.io is the other registry.
add_cache() { kubectl exec -i shoal-0 -- shoal cache add other.example:5443 --prefix other --upstream-user root --upstream-password-file - <other-password; }
add_cache
operate cache refresh other/vendor/cached:1
# Only the cache has this image now.
crane delete "other.example:5443/vendor/cached@$(crane digest other.example:5443/vendor/cached:1)"
use_edges() { upgrade_chart --set 'edge.registries={other.example:5443}' --set edge.maxUnavailable=3 "$@"; }

# Without a login or anonymous pulls, the cache is not used, but that is noticed.
use_edges
pod_cannot_pull refused 1 other.example:5443/vendor/cached:1 other
edges logs "$(edge_of 1)" | grep 'WARN.*denied a pull as a mirror'
refusals_at_nodes() {
    for pod in $(kubectl get pods --selector app.kubernetes.io/component=node -o jsonpath='{.items[*].status.podIP}'); do
        curl -fsS -H "Authorization: Bearer $(secret metrics.key)" "http://$pod:5000/metrics"
    done | grep '^shoal_mirror_refusals_total [1-9]'
}
eventually refusals_at_nodes
verify 1 | grep 'other.example:5443: the node needs a login'

use_edges --set edge.config.anonymous_pull=true
for n in 1 3; do pod_runs "cached-$n" $n other.example:5443/vendor/cached:1 other; done

# The machines' login needs no pull secret, and may cause fetches.
eval "$(manual 'Images of other registries' | grep -v 'cache add' | sed 's/docker.io/"other.example:5443"/')"
for n in 2 3; do pod_runs "fetched-$n" $n other.example:5443/vendor/fetched:1; done
pod_runs login 2 other.example:5443/vendor/cached:1 other
pod_runs own-login 2 registry.internal/team/app:1

# A new login reaches the files without a restart.
operate robot create second --pull '*' -o json >robot.json
edges patch secret machines -p "$(jq '{stringData: {username: .user, password}}' robot.json)"
eventually grep -qF "$(jq -r '.user + ":" + .password | @base64' robot.json)" "$hosts/registry.internal/hosts.toml"

# While the edge is down and its files are there, images come from their registry.
edge_container=$(edges get "$(edge_of 2)" -o jsonpath='{.status.containerStatuses[?(@.name=="shoal")].containerID}')
on 2 iptables -I OUTPUT -p tcp -d 127.0.0.1 --dport 5005 -j REJECT --reject-with tcp-reset
on 2 ctr --namespace k8s.io tasks kill --signal KILL "${edge_container##*/}"
grep 5005 "$state/machine-2/etc/certs.d/other.example:5443/hosts.toml"
pod_runs direct 2 other.example:5443/vendor/direct:1 other
on 2 iptables -D OUTPUT 1
refused . operate image list other/vendor/direct

follow Remove
eventually prints '' edges get pods -o name
same "$(host_files)" "$files_before"
stop_daemon other-registry
