# shellcheck shell=bash
# The helpers of all recipes; docs/RECIPES.md explains them. Copy this file together with a recipe. Needs bash, coracle and jq.

set -euo pipefail
shopt -s inherit_errexit
TTL=${TTL:-10} # the seconds that others wait for a process that has died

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

# retry COMMAND...: repeats a command of coracle until it has an answer. A request without an answer may have been done, so it must
# be safe to do twice.
retry() {
    local output code
    until output=$(coracle "$@" <<<"${input-}"); do
        code=$?
        [ $code = 4 ] || return $code
        sleep 0.1
    done
    printf '%s\n' "$output"
}

# txn: runs the transaction on stdin. Failed conditions can also mean that an earlier attempt has done it.
txn() {
    local answer
    answer=$(input=$(cat) retry txn) || exit
    [[ $answer == SUCCESS* ]]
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

# follow PREFIX: use it as the condition of a loop. Each turn has all keys below the prefix in $found, as JSON, the oldest first:
# now, and again when they may have changed.
follow() {
    # The watch ends at the first change, since its command fails. Whatever else ends it, the keys are read again, too.
    [ -z "${followed-}" ] || coracle watch "$1" --prefix --rev=$((followed + 1)) -- false </dev/null &>/dev/null || true
    found=$(retry get "$1" --prefix --sort-by=CREATE -w json) || exit
    found=$(jq -rc '.header.revision, [.kvs[]? | {key, value: (.value // "")} | map_values(@base64d)]' <<<"$found") || exit
    followed=${found%%$'\n'*} found=${found#*$'\n'}
}

# hold NAME [ARGUMENT]...: starts this script again, with the arguments, while it holds the lock NAME. `coracle lock` ends the script
# before the lock's lease can run out. Let your supervisor start it again.
hold() {
    [ "${HOLDER-}" = "$0" ] || HOLDER=$0 exec coracle lock "$1" --ttl="$TTL" -- "$BASH" "$0" "${@:2}"
}

# line_up NAME [ARGUMENT]...: joins the line of this name, by holding a lock below it that nobody else wants.
line_up() {
    hold "$1/$(cat /proc/sys/kernel/random/uuid)" "${@:2}"
}

# ahead: prints the number of keys in $found that are before the own one.
ahead() {
    jq -e --arg me "$CORACLE_LOCK_KEY" 'map(.key) | index($me)' <<<"$found" || give_up "the place in the line is lost"
}

# put_if_held KEY VALUE: writes a key, or ends the script if the lock is lost.
put_if_held() {
    txn <<END || give_up "the lock is lost"
create($(quote "$CORACLE_LOCK_KEY")) = "$CORACLE_LOCK_REVISION"

put -- $(quote "$1") $(quote "$2")
END
}
