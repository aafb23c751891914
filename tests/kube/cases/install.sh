# shellcheck shell=bash disable=SC2154
# The defaults give a cluster in three zones; the commands of the notes work; upgrades without a change of the settings
# restart nothing; and a second installation has the images and the password of the first.

timed install follow Install 2
same "$(kubectl get statefulset shoal -o jsonpath='{.status.readyReplicas}')" 3
same "$(status '[.nodes[].zone] | sort | join(" ")')" 'zone-1 zone-2 zone-3'

export DOCKER_HOST=unix://$work/docker.sock
echo '{}' >daemon.json
daemon dockerd dockerd --config-file daemon.json --host "$DOCKER_HOST" --data-root "$work/docker-data" \
    --storage-driver vfs --bridge none --iptables=false
eventually docker load -i "$state/pause.tar"
docker tag localhost/pause:1 app
helm get notes shoal | sed -n 's/^    //p' >commands
while read -r line; do
    if [[ $line == *port-forward* ]]; then
        eval "exec $line" &
        eventually curl -fsS http://127.0.0.1:5000/healthz
    else
        [[ $line == 'docker pull'* ]] && docker rmi --force "$(docker images -q app)"
        eval "$line" </dev/null
    fi
done <commands
docker image inspect 127.0.0.1:5000/team/app:1 >/dev/null
stop_daemon dockerd

connect
push_some
before=$(pods)
keys=$(kubectl get secret shoal -o jsonpath='{.data}')
upgrade_chart
same "$(kubectl get secret shoal -o jsonpath='{.data}')" "$keys"
upgrade_chart --set persistence.size=30Gi | grep 'patch -p.*30Gi'

old_key=$(secret metrics.key)
curl -fsS -H "Authorization: Bearer $old_key" "$url/metrics" -o /dev/null
follow Upgrade 2
same "$(shoal cluster key --derive-from <(secret cluster.key) | awk '{ print $3 }' | xargs)" "$(secret edge.key) $(secret metrics.key)"
for pod in $(kubectl get pods -o jsonpath='{.items[*].status.podIP}'); do
    eventually curl -fsS -H "Authorization: Bearer $(secret metrics.key)" "http://$pod:5000/metrics"
    refused 401 curl -fsS -H "Authorization: Bearer $old_key" "http://$pod:5000/metrics"
done
same "$(pods)" "$before"

cluster=$(status .cluster_id) first_password=$password
follow Remove
eventually prints '' pods
timed 'second install' install_chart
connect
same "$(status .cluster_id) $password" "$cluster $first_password"
pull_all
