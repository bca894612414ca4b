# shellcheck shell=bash
# The helpers of all recipes; docs/clients/index.md explains them. Copy this file together with a recipe. Needs bash, coracle and jq.

set -euo pipefail
shopt -s inherit_errexit
TTL=${TTL:-10} # the lease TTL in seconds: how long others wait for a process that has died

# work TEXT: stands for your own work. Prints TEXT, and puts the next line that you type into $result.
work() {
    echo "$1"
    # shellcheck disable=SC2034 # the recipes read it
    IFS= read -r result || true
}

give_up() {
    echo "$1" >&2
    exit 1
}

# retry COMMAND...: repeats a coracle command until it gets a response. A request without a response may have been applied, so it
# must be idempotent.
retry() {
    local output code
    until output=$(coracle "$@" <<<"${input-}"); do
        code=$?
        [ $code = 4 ] || return $code
        sleep 0.1
    done
    printf '%s\n' "$output"
}

# txn: runs the transaction on stdin. Failed conditions can also mean that an earlier attempt already applied it.
txn() {
    local response
    response=$(input=$(cat) retry txn) || exit
    [[ $response == SUCCESS* ]]
}

# quote TEXT: makes any text safe as a key or a value in a transaction.
quote() {
    local text=${1//\\/\\\\}
    text=${text//\"/\\\"}
    printf '"%s"' "${text//$'\n'/\\n}"
}

# value KEY: prints the value, or nothing if there is no such key.
value() {
    retry get "$1" 2>/dev/null || [ $? = 3 ] || give_up "can't read $1"
}

# number KEY: prints the value like `value`, if it is a number. Use no other value in arithmetic: bash would run commands in it.
number() {
    local text
    text=$(value "$1") || exit
    [[ $text =~ ^(0|[1-9][0-9]*)?$ ]] || give_up "the value of $1 isn't a number"
    echo "$text"
}

# follow PREFIX: use it as the condition of a loop. In each iteration, $found has all keys with the prefix, as JSON, oldest first.
# The loop runs once now, and again whenever the keys may have changed.
follow() {
    # The watch stops at the first change, because its command fails. If it stops for another reason, the keys are read again, too.
    [ -z "${followed-}" ] || coracle watch "$1" --prefix --rev=$((followed + 1)) -- false </dev/null &>/dev/null || true
    found=$(retry get "$1" --prefix --sort-by=CREATE -w json) || exit
    found=$(jq -rc '.header.revision, [.kvs[]? | {key, value: (.value // "")} | map_values(@base64d)]' <<<"$found") || exit
    followed=${found%%$'\n'*} found=${found#*$'\n'}
}

# hold NAME [ARGUMENT]...: reruns this script, with the arguments, while holding the lock NAME. `coracle lock` terminates the
# script before the lock's lease can expire. Let your supervisor restart it.
hold() {
    [ "${HOLDER-}" = "$0" ] || HOLDER=$0 exec coracle lock "$1" --ttl="$TTL" -- "$BASH" "$0" "${@:2}"
}

# line_up NAME [ARGUMENT]...: joins the queue with this name, by holding a uniquely named lock under that prefix.
line_up() {
    hold "$1/$(cat /proc/sys/kernel/random/uuid)" "${@:2}"
}

# ahead: prints the number of keys in $found that are ahead of ours.
ahead() {
    jq -e --arg me "$CORACLE_LOCK_KEY" 'map(.key) | index($me)' <<<"$found" || give_up "the position in the queue is lost"
}

# put_if_held KEY VALUE: writes a key, or exits the script if the lock is lost.
put_if_held() {
    txn <<END || give_up "the lock is lost"
create($(quote "$CORACLE_LOCK_KEY")) = "$CORACLE_LOCK_REVISION"

put -- $(quote "$1") $(quote "$2")
END
}
