# shellcheck shell=bash disable=SC2154
# The manual's commands make a backup, remove the cluster with its volumes, and restore it.

install -d -m 777 backup
kubectl create -f - <<END
apiVersion: v1
kind: PersistentVolume
metadata: { name: $namespace }
spec: { storageClassName: $namespace, capacity: { storage: 1Gi }, accessModes: [ReadWriteMany], hostPath: { path: $work/backup } }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: backup }
spec: { storageClassName: $namespace, accessModes: [ReadWriteMany], resources: { requests: { storage: 1Gi } } }
END
install_chart
connect
push_some
key=$(operate access-key create -o json | jq -r '.id + ":" + .secret')
old_password=$password

follow 'Back up' >printed
grep '^shoal-recovery1\.' printed >recovery.key
follow Remove
follow Remove 2
same "$(kubectl get pvc,secret -o name)" persistentvolumeclaim/backup

# shellcheck disable=SC2034
file=$(basename "$(printf '%s\n' backup/*.backup | tail -n 1)")
timed restore follow Restore
wait_for_nodes 3
connect
[[ $password != "$old_password" ]]
pull_all
push after
# Each node can decrypt the secret of the old access key.
for pod in $(kubectl get pods --selector app.kubernetes.io/component=node -o jsonpath='{.items[*].status.podIP}'); do
    eventually curl -fsS --aws-sigv4 aws:amz:local:ecr -u "$key" -H 'Content-Type: application/x-amz-json-1.1' \
        -H 'X-Amz-Target: AmazonEC2ContainerRegistry_V20150921.DescribeRepositories' -d '{}' "http://$pod:5000/"
done
