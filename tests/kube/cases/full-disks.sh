# shellcheck shell=bash disable=SC2154
# A pod that restarts while all disks are full gets ready, and serves pulls.

install_chart --set persistence.storageClass=small
connect
push_some
wait_for_nodes 3
# Smaller and smaller layers, until the nodes refuse even the smallest.
for size in 8M 1M 100K; do
    count=0
    while push "$size-$((count += 1))" $size 2>refusal; do :; done
done
grep -E '507|space' refusal
pod_url() { echo "http://$(kubectl get pod "$1" -o jsonpath='{.status.podIP}'):5000"; }
for pod in shoal-{0,1,2}; do eventually refused 503 curl -fsS "$(pod_url "$pod")/readyz"; done

kubectl delete pod shoal-1
timed 'ready again' eventually kubectl wait --for=condition=Ready pod/shoal-1 --timeout=0
url=$(pod_url shoal-1)
curl -sS "$url/readyz" | grep -E 'disk|space'
pull_all
report "$(wc -l <pushed) images"
