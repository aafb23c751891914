# shellcheck shell=bash disable=SC2154
# Steps of the tests in cases/. `run` sets $name, $namespace and $work.

# Adds a measurement to the test's line.
report() { echo "$*" >>"$work/report"; }

# Runs the command $2…, and reports its time as that of $1.
timed() {
    local start=$SECONDS
    "${@:2}"
    report "$1 $((SECONDS - start)) s"
}

same() { [[ $1 == "$2" ]] || fail "expected \"$2\", got \"$1\" (line ${BASH_LINENO[0]})"; }

# Succeeds if the command $2… prints exactly $1. For `eventually`.
prints() { same "$("${@:2}")" "$1"; }

# Succeeds if the command $2… fails, with a message that matches $1.
refused() {
    local output
    if output=$("${@:2}" 2>&1); then fail "did not fail: ${*:2}"$'\n'"$output"; fi
    grep -E "$1" <<<"$output" || fail "no \"$1\" in: $output"
}

# Prints block number $2 (default: 1) below the heading $1 of the manual, so that tests run it as written.
manual() {
    awk -v heading="$1" -v number="${2:-1}" '
        /^```/ { inside = !inside; count += inside; next }
        !inside && sub(/^#+ /, "") { section = $0; count = 0 }
        inside && section == heading && count == number { print; found = 1 }
        END { if (!found) { print "false # the manual has no such block"; exit 1 } }' "$root/docs/guides/kubernetes.md"
}

follow() { eval "$(manual "$@")"; }

make_namespace() {
    kubectl create namespace "$1"
    kubectl label namespace "$1" "test=$name" "pod-security.kubernetes.io/enforce=$2"
}

# --- The release ------------------------------------------------------------------------------------

install_chart() { helm install shoal deploy/chart -f values.yaml --wait "$@"; }
upgrade_chart() { helm upgrade shoal deploy/chart -f values.yaml --reset-values --wait --timeout 10m "$@"; }
operate() { kubectl exec shoal-0 -- shoal "$@"; }
status() { operate status -o json | jq -r "$1"; }
secret() { kubectl get secret "${2:-shoal}" -o json | jq -r --arg key "$1" '.data[$key] | @base64d'; }

# Prints name, id and number of restarts of the nodes' pods, or of those named.
pods() {
    (($#)) || set -- --selector app.kubernetes.io/component=node
    kubectl get pods "$@" --no-headers -o custom-columns=:.metadata.name,:.metadata.uid,:.status.containerStatuses[0].restartCount
}

# Waits until the cluster has $1 full nodes, all pods are ready, and no copy is missing.
wait_for_nodes() {
    eventually prints "$1 0 false" status '"\([.nodes[] | select(.kind == "full")] | length) \(.blobs_under_copied) \(.is_recounting)"'
    eventually prints "$1 $1" kubectl get statefulset shoal -o jsonpath='{.status.replicas} {.status.readyReplicas}'
}

# Records every change of the nodes' pods, for most_pods_down.
watch_pods() {
    kubectl get pods --selector app.kubernetes.io/component=node --watch --no-headers -o \
        'custom-columns=:.metadata.name,:.status.conditions[?(@.type=="Ready")].status,:.metadata.deletionTimestamp' >changes &
    eventually grep -q shoal-2 changes
}

most_pods_down() {
    awk 'NF { down[$1] = $2 != "True" || $3 != "<none>"; now = 0; for (pod in down) now += down[pod]; if (now > most) most = now }
         END { print most + 0 }' changes
}

# --- Images -----------------------------------------------------------------------------------------

# Logs in as root: at the URL $1, or by plain HTTP at the Service. $2 is the Secret.
# shellcheck disable=SC2120
connect() {
    url=${1:-http://$(kubectl get service shoal -o jsonpath='{.spec.clusterIP}'):5000}
    password=$(secret root-password "${2-}")
    eventually curl -fsS --max-time 5 -u "root:$password" "$url/v2/"
    crane auth login "${url#*://}" -u root -p "$password"
}

# Pushes team/app:$1 with one layer of $2 random bytes (default: 200K), and adds it to the file `pushed`.
push() {
    local image
    head -c "${2:-200K}" /dev/urandom >"layer-$1"
    # Compressed here, since crane's own level takes longer.
    tar -c --remove-files "layer-$1" | gzip -1 >"layer-$1.tgz"
    image=$(crane append -f "layer-$1.tgz" -t "${url#*://}/team/app:$1") || return
    rm "layer-$1.tgz"
    echo "$1 ${image#*@}" >>pushed
}

push_some() { for tag in $(seq 10); do push "$tag"; done; }

get() { curl -fsS --max-time 300 -u "root:$password" "$url/v2/team/app/$1"; }

# Pulls the tag $1, whose digest is $2, and checks all bytes. Unlike real clients, it repeats no request.
pull() {
    local manifest digest
    manifest=$(get "manifests/$1") || return
    [[ sha256:$(printf %s "$manifest" | sha256sum) == "$2  -" ]] || return
    for digest in $(jq -r '.config.digest, .layers[].digest' <<<"$manifest"); do
        [[ sha256:$(get "blobs/$digest" | sha256sum) == "$digest  -" ]] || return
    done
}

pull_all() {
    local tag digest
    [[ -s pushed ]]
    while read -r tag digest; do pull "$tag" "$digest" || fail "team/app:$tag does not pull"; done <pushed
}

# Pushes and pulls in the background until stop_clients.
start_clients() {
    rm -f stop
    : >outcomes
    keep_pulling &
    clients=($!)
    keep_pushing &
    clients+=($!)
}

keep_pulling() {
    local tag digest
    until [[ -e stop ]]; do
        read -r tag digest < <(shuf -n 1 pushed)
        if pull "$tag" "$digest"; then
            echo pulled
        elif date >&2 && pull "$tag" "$digest"; then
            echo repeated
        else
            echo failed
        fi >>outcomes
        # The pace of the load: the cluster shares the processors with it.
        sleep 0.1
    done
}

keep_pushing() {
    until [[ -e stop ]]; do
        if push "load-$EPOCHSECONDS"; then echo pushed; else date >&2 && echo failed; fi >>outcomes
        sleep 2
    done
}

outcomes() { grep -c "$1" outcomes || true; }

# Fails if a push failed, which crane repeats by itself, or a pull twice in a row.
stop_clients() {
    touch stop
    wait "${clients[@]}"
    report "$(outcomes pushed) pushes, $(outcomes pulled) pulls, $(outcomes repeated) repeated, $(outcomes failed) failed"
    same "$(outcomes failed)" 0
    (($(outcomes pushed) > 0 && $(outcomes pulled) > 0))
}

# --- Pods that pull ---------------------------------------------------------------------------------

# Starts the pod $1 on machine $2 with the image $3 and the pull secret $4, if given.
start_pod() {
    kubectl create -f - <<END
apiVersion: v1
kind: Pod
metadata: { name: $1 }
spec:
  nodeName: machine-$2
  imagePullSecrets: [${4:+"{ name: $4 }"}]
  securityContext: { runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }
  containers:
    - name: app
      image: $3
      imagePullPolicy: Always
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
END
}

pod_runs() {
    start_pod "$@"
    kubectl wait --for=condition=Ready "pod/$1" --timeout=3m
}

pod_cannot_pull() {
    start_pod "$@"
    eventually pull_has_failed "$1"
    kubectl delete pod "$1"
}

pull_has_failed() { [[ $(kubectl get pod "$1" -o jsonpath='{..waiting.reason}') == *ImagePull* ]]; }

# Pushes an image that runs, with a layer that no other image has, to the name $1.
push_program() {
    echo "$1 $RANDOM" >unique
    "$root/tests/kube/image" program.tar "$1" '{"Entrypoint": ["/bin/pause"], "User": "65532"}' "$state/bin/pause" unique
    crane push program.tar "$1"
}

# Starts the registry other.example:5443 with a password, and makes the pull secret `other` for it. The nodes get the
# values with which they may reach it.
start_other_registry() {
    certificate other DNS:other.example
    echo other-password >other-password
    export SSL_CERT_FILE=$state/ca.crt
    daemon other-registry shoal serve --data-dir other-data --listen "$address:5443" --root-password-file other-password \
        --tls-cert other.crt --tls-key other.key
    eventually curl -fsS --cacert "$state/ca.crt" https://other.example:5443/readyz
    crane auth login other.example:5443 -u root -p other-password
    kubectl create secret docker-registry other --docker-server=other.example:5443 --docker-username=root \
        --docker-password=other-password
    kubectl create configmap authority --from-file="$state/ca.crt"
    cat >>values.yaml <<END
config: { outgoing_networks: $address/32 }
extraEnv: [{ name: SSL_CERT_FILE, value: /authority/ca.crt }]
extraVolumes: [{ name: authority, configMap: { name: authority } }]
extraVolumeMounts: [{ name: authority, mountPath: /authority }]
END
}

# Gives containerd on machine $1 the first configuration, with the lines on standard input added.
configure_containerd() {
    local config=$state/machine-$1/etc/config.toml
    [[ -f $config.first ]] || cp "$config" "$config.first"
    cat "$config.first" - >"$config"
    stop_daemon "containerd-$1"
    # In a subshell, so that it is no job of the test and outlives it.
    (start_containerd "$1")
}
