# shellcheck shell=bash
# The helpers of the recipes for the REST API; docs/clients/index.md explains them. Copy this file together with a recipe. Needs bash,
# curl and jq.

set -euo pipefail
TTL=${TTL:-10} # the lease TTL in seconds: how long others wait for a process that has died
IFS=, read -ra nodes <<<"${CORACLE_ENDPOINTS:-localhost:7777}"
node=0 is_plain=()
timeout=(--max-time $(((TTL + 5) / 6)))
curl=(curl --silent) # add --user and --cacert here, and write the endpoints with https://

give_up() {
    echo "$1" >&2
    exit 1
}

# work TEXT: stands for your own work. Prints TEXT, and puts the next line that you type into $result.
work() {
    echo "$1"
    # shellcheck disable=SC2034 # the recipes read it
    IFS= read -r result || true
}

# exchange COMMAND...: runs a curl, and sets $status and $body.
exchange() {
    local response
    response=$("$@" --write-out '%{http_code}') || response=000
    status=${response: -3} body=${response%???}
}

# may_send_password: without https://, curl sends a password at once, in clear text. So the node must first show, to a request without
# one, that it speaks plain HTTP. A TLS port responds with 400, or not at all.
may_send_password() {
    [[ ${nodes[node]} != https://* && -z ${is_plain[node]-} ]] || return 0
    exchange curl --disable --silent "${timeout[@]}" "${nodes[node]##*@}/version"
    [[ ! $status =~ 000|400 ]] && is_plain[node]=yes
}

# attempt METHOD PATH [CURL'S ARGUMENT]...: sets $status and $body. If the node or its proxy can't serve the request, fails, and turns to
# the next node. The request may have been applied even then.
attempt() {
    if may_send_password; then exchange "${curl[@]}" "${timeout[@]}" -X "$1" "${@:3}" "${nodes[node]}/v1/$2"; fi
    [[ $status =~ 000|429|502|503|504 ]] || return 0
    node=$(((node + 1) % ${#nodes[@]}))
    sleep 0.1
    return 1
}

# request METHOD PATH [CURL'S ARGUMENT]...: repeats the attempt until a node responds. Fails for 404, and exits for other errors.
request() {
    until attempt "$@"; do :; done
    [[ $status =~ 200|404 ]] || give_up "$body"
    [ "$status" = 200 ]
}

# grant: sets $lease. If a response is lost, its lease expires unused.
grant() {
    request POST "leases?ttl=$TTL"
    lease=$(jq -r .lease <<<"$body")
}

# keep_alive: renews $lease while this script runs. Returns if the lease is gone, or may soon be.
keep_alive() {
    local renewed=$SECONDS sent
    while kill -0 $$ 2>/dev/null && ((SECONDS - renewed < TTL * 2 / 3)); do
        sent=$SECONDS
        if ((sent - renewed < TTL / 4)); then
            sleep 0.2
        elif attempt POST "leases/$lease/keepalive"; then
            [ "$status" = 200 ] || return 0
            renewed=$sent
        fi
    done
}

# hold NAME VALUE: waits for the lock, and sets $lock to its key and fencing token, as JSON. The script is terminated before the lease
# can expire; let your supervisor restart it. At its exit, the lock is released.
hold() {
    grant
    { keep_alive && kill $$ 2>/dev/null; } </dev/null &
    # shellcheck disable=SC2064 # $! is meant as it is now
    trap "kill $! 2>/dev/null || true; attempt DELETE leases/$lease || true" EXIT

    # The timeout finds a node that hangs. Repeating the request is safe, because one lease is one contender.
    request POST "locks/$1?lease=$lease" --data-raw "$2" --max-time 60 || give_up "the lease has expired"
    # shellcheck disable=SC2034 # the recipes read it
    lock=$(jq -c '{k, create_revision}' <<<"$body")
}
