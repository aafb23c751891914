# shellcheck shell=bash disable=SC2034
# Paths, addresses and functions for all parts of tests/kubernetes.

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
kube=$root/target/kube
# Everything that the running cluster writes, except its logs.
state=$kube/cluster
logs=$kube/logs
# Address of the control plane and of the tests. Machine N is 10.99.0.1N, and has its pods in 10.98.N.0/24.
address=10.99.0.1
version=$(sed -n 's/^appVersion: //p' "$root/deploy/chart/Chart.yaml")
[[ $PATH == "$state/bin:"* ]] || PATH=$state/bin:$kube/bin:$kube/conda/bin:/usr/sbin:/usr/bin:$PATH

fail() {
    echo "$*" >&2
    exit 1
}

test_names() { basename --suffix=.sh "$root"/tests/kube/cases/*.sh; }

# Repeats a command until it succeeds. The limit of 5 minutes only ends tests that hang.
eventually() {
    local end=$((SECONDS + 300)) output
    until output=$("$@" 2>&1); do
        ((SECONDS < end)) || fail "still fails after 5 minutes: $*"$'\n'"$output"
        sleep 0.5
    done
}

# Starts the program $2… with the log $1, and keeps its process id for stop_daemon.
daemon() {
    "${@:2}" >>"$logs/$1.log" 2>&1 </dev/null &
    echo $! >"$state/$1.pid"
}

has_ended() { [[ ! -e /proc/$1 ]] || grep -q '^State:.Z' "/proc/$1/status"; }

stop_daemon() {
    local pid
    pid=$(<"$state/$1.pid")
    kill "$pid"
    eventually has_ended "$pid"
}

# Runs the command $2… on machine $1.
on() { nsenter --target "$(<"$state/machine-$1.pid")" --net --mount --uts "${@:2}"; }

# Starts the program $2… on machine $1.
daemon_on() { daemon "$2-$1" nsenter --target "$(<"$state/machine-$1.pid")" --net --mount --uts "${@:2}"; }

# Machine 3 has Debian's containerd 1.6, the others have 2.2.
start_containerd() {
    local path=$PATH
    [[ $1 == 3 ]] && path=/usr/sbin:/usr/bin
    PATH=$path SSL_CERT_FILE=$state/ca.crt daemon_on "$1" containerd
    eventually on "$1" ctr version
}

# With $1 = true, pods get the zone label of their machine, as they do by default from Kubernetes 1.35 on.
start_api_server() {
    daemon api-server kube-apiserver --feature-gates="PodTopologyLabelsAdmission=$1" \
        --etcd-servers=http://127.0.0.1:2379 --bind-address=$address --advertise-address=$address \
        --tls-cert-file="$state/api.crt" --tls-private-key-file="$state/api.key" --client-ca-file="$state/ca.crt" \
        --token-auth-file="$state/tokens.csv" --authorization-mode=Node,RBAC --service-cluster-ip-range=10.96.0.0/16 \
        --service-account-issuer=https://kubernetes.default.svc --service-account-key-file="$state/accounts.key" \
        --service-account-signing-key-file="$state/accounts.key" --kubelet-preferred-address-types=InternalIP \
        --kubelet-client-certificate="$state/api.crt" --kubelet-client-key="$state/api.key" \
        --shutdown-watch-termination-grace-period=1s
    eventually kubectl get --raw /readyz
}

# Writes $1.crt and $1.key for the names $2, such as DNS:a.example, signed by the cluster's authority. $3: the subject.
certificate() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -subj "${3:-/CN=test}" \
        -CA "$state/ca.crt" -CAkey "$state/ca.key" -addext "subjectAltName=$2" -addext basicConstraints=CA:FALSE \
        -keyout "$1.key" -out "$1.crt" 2>/dev/null
}
