# shellcheck shell=bash disable=SC2154
# Compares the processor time of two groups of nodes, in many short turns. The caller sets `programs` to their builds.

load=${BENCH_LOAD:-target/release/load}
[ -x "$load" ] || { echo "build it first: cargo build --release -p node -p benches" >&2; exit 1; }
mkdir -p target/bench
dir=$(realpath "$(mktemp -d target/builds.XXXXXX)")
export SHOAL_PASSWORD=password-of-the-benchmark
export LOAD_USER=root:$SHOAL_PASSWORD
(umask 077 && echo "$SHOAL_PASSWORD" >"$dir/password")
rounds=40
# The process ids of the nodes of each build.
pids=('' '')

# Stops all nodes, and deletes their data.
reset() {
    # shellcheck disable=SC2048,SC2086
    { kill -KILL ${pids[*]} && wait ${pids[*]}; } 2>/dev/null || true
    pids=('' '')
    rm -rf "$dir"/[01]-*
}
trap 'reset; rm -rf "$dir"' EXIT

# Prints the address of the node $2 of the build $1. The next port is for its peers.
host() { echo "127.0.0.1:$((${BENCH_PORT:-15980} + 6 * $1 + 2 * $2))"; }
shoal() { SHOAL_URL=http://$(host "$1" 0) "${programs[$1]}" "${@:2}"; }

# Starts the node $2 of the build $1, with further arguments.
start() {
    "${programs[$1]}" serve --data-dir "$dir/$1-$2" --listen "$(host "$1" "$2")" --zone "z$2" \
        --root-password-file "$dir/password" "${@:3}" >"$dir/$1-$2.log" 2>&1 &
    pids[$1]+=" $!"
    curl --silent --fail --retry 60 --retry-all-errors --retry-delay 1 "http://$(host "$1" "$2")/readyz" >/dev/null ||
        { tail -n 5 "$dir/$1-$2.log" >&2 && exit 1; }
}

# Prints the processor time of all nodes of the build $1, in milliseconds.
processor_ms() {
    for pid in ${pids[$1]}; do cat "/proc/$pid/stat"; done | awk '{ ms += 10 * ($14 + $15) } END { print ms }'
}

# Each workload gets a build, and prints the number of its operations.
requests() {
    "$load" --url "http://$(host "$1" 0)" --json "${@:2}" | jq --exit-status 'select(.errors == {}) | .items'
}
pushes() { requests "$1" --repository bench/pushes --concurrency 16 --count 250 --seconds 600 image-push; }
manifests() { requests "$1" --concurrency 64 --count 8000 --seconds 600 manifest-get; }
lists() {
    shoal "$1" image list bench/pushes --output json >/dev/null
    echo 1
}

row() { awk -v name="$1" -v old="$2" -v new="$3" 'BEGIN { printf "| %s | %.3g | %.3g | %.2f |\n", name, old, new, new / old }'; }

# Prints the row $1 for the workload $2.
compare() {
    local round build before count spent=(0 0) counts=(0 0)
    for ((round = 0; round < rounds; round++)); do
        for build in $((round % 2)) $((1 - round % 2)); do
            before=$(processor_ms "$build")
            count=$("$2" "$build")
            spent[build]=$((spent[build] + $(processor_ms "$build") - before))
            counts[build]=$((counts[build] + count))
        done
    done
    row "$1" "$(jq --null-input "${spent[0]} / ${counts[0]}")" "$(jq --null-input "${spent[1]} / ${counts[1]}")"
}
