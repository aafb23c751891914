# shellcheck shell=bash disable=SC2154
# With a limit of 256 MiB, no node is killed by 50 parallel pulls and a push of 4 GiB.

install_chart --set resources.requests.memory=256Mi --set resources.limits.memory=256Mi
connect
before=$(pods)

# Prints the file $1 (cgroup v1) or $2 (v2) of each node's cgroup.
cgroup() {
    local id
    for id in $(kubectl get pods -o jsonpath='{.items[*].status.containerStatuses[0].containerID}'); do
        cat "/sys/fs/cgroup/memory/k8s.io/${id##*/}/$1" 2>/dev/null || cat "/sys/fs/cgroup/k8s.io/${id##*/}/$2"
    done
}
same "$(cgroup memory.limit_in_bytes memory.max | xargs)" '268435456 268435456 268435456'

pull_in_parallel() {
    local pulls=() tag digest
    while read -r tag digest; do
        for _ in {1..10}; do
            pull "$tag" "$digest" &
            pulls+=($!)
        done
    done <pushed
    same ${#pulls[@]} 50
    for pull in "${pulls[@]}"; do wait "$pull"; done
}
for tag in {1..5}; do push "$tag" 64M; done
timed '50 pulls of 64 MiB' pull_in_parallel

# The same bytes at each call, without a file.
large_layer() { head -c 4G /dev/zero | openssl enc -aes-128-ctr -K 00000000000000000000000000000001 -iv 00000000000000000000000000000000; }
digest=sha256:$(large_layer | openssl sha256 -r | cut -d' ' -f1)
push_large_layer() {
    local upload
    upload=$(curl -fsS -u "root:$password" -X POST "$url/v2/team/app/blobs/uploads/" -o /dev/null -w '%header{location}')
    large_layer | curl -fsS -u "root:$password" -T - --url-query "digest=$digest" "$url$upload"
}
timed 'push of 4 GiB' push_large_layer
wait_for_nodes 3
same "sha256:$(get "blobs/$digest" | openssl sha256 -r | cut -d' ' -f1)" "$digest"

same "$(pods)" "$before"
# The page cache has filled each cgroup, so the limit was in force.
same "$(cgroup memory.max_usage_in_bytes memory.peak | awk '$1 > 250 * 2^20' | wc -l)" 3
report "peak resident memory $(for pod in shoal-{0,1,2}; do
    kubectl exec "$pod" -- cat /proc/1/status | awk '$1 == "VmHWM:" { print int($2 / 1024) }'
done | xargs) MiB"
