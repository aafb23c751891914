# shellcheck shell=bash disable=SC2154
# An upgrade to another version, and one to other settings, stop one pod at a time, and clients go on. A misspelt
# setting stops only one pod, and the manual's way back works.

install_chart
connect
push_some
for n in 1 2 3; do on $n ctr --namespace k8s.io images tag --local --force "localhost/shoal:$version" localhost/shoal:99.0.0; done
helm package deploy/chart --version 99.0.0 --app-version 99.0.0

watch_pods
start_clients
timed upgrade helm upgrade shoal shoal-99.0.0.tgz --wait --timeout 10m --set config.anonymous_pull=true
stop_clients
same "$(kubectl get pods -o jsonpath='{.items[*].spec.containers[0].image}' | xargs -n 1 | uniq)" localhost/shoal:99.0.0
curl -fsS "$url/v2/team/app/manifests/1" -o /dev/null

helm upgrade shoal shoal-99.0.0.tgz --set config.anonymous_pul=true
has_named_the_mistake() { kubectl logs shoal-2 | grep 'anonymous_pul: unknown setting'; }
eventually has_named_the_mistake
pull_all
helm rollback shoal
kubectl delete pod shoal-2
kubectl rollout status statefulset/shoal --timeout=5m
same "$(most_pods_down)" 1
pull_all
