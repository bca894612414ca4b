#!/bin/bash
# move.sh SETTINGS - replaces all members of an etcd with Coracle, or the other way around, and keeps every acknowledged write.
#
# It stops the members, converts the data of the one with the newest log, restores that data for each member, and starts the other
# program. It reaches the machines with `ssh root@HOST`, and never deletes the old data. The manual has the steps before and after
# it, and says what to do if it fails: docs/guides/from-etcd.md.
#
# The file `members` in the working directory has the output of `coracle etcdctl member list`. SETTINGS is a file that sets:
#
#   to      the program that takes over: coracle or etcd
#   data    the members' data directory
#   ready   a command that succeeds if a machine is prepared to start that program
#   stop    a command that stops a machine's member, and also succeeds if it is stopped already
#   start   a command that starts a machine's member

set -euo pipefail

fail() {
    echo "move.sh: $1" >&2
    exit 1
}

# on PEER_URL COMMAND: runs the command on that member's machine. Connections stay open, which shortens the pause.
on() {
    local host=${1#*://}
    host=${host%:*}
    host=${host//[][]/} # ssh takes an IPv6 address without brackets
    ssh -o BatchMode=yes -o ConnectTimeout=10 -o ControlMaster=auto -o ControlPath='~/.ssh/move-%C' -o ControlPersist=60 \
        "root@$host" "set -e; umask 077; $2" || fail "failed on $host"
}

# on_all COMMAND [INPUT]: runs the command on all machines at once. There, $name and $url describe the member.
on_all() {
    local jobs=() status=0 job name url
    while IFS=', ' read -r _ _ name url _; do
        on "$url" "$(printf 'name=%q url=%q' "$name" "$url"); $1" <"${2:-/dev/null}" &
        jobs+=($!)
    done <<<"$members"
    for job in "${jobs[@]}"; do wait "$job" || status=1; done
    return $status
}

# Prints each member's last log entry, sorted by term and then by index. Fails if a member is running.
last_entries() {
    on_all "entry=\$(coracle debug log $data); echo \"\$entry \$url\"" | sort --version-sort
}

[[ $# = 1 && -f $1 ]] || fail "give a file with the settings, as in: move.sh to-coracle.env"
to='' data='' ready='' stop='' start=''
# shellcheck source=/dev/null
. "$(dirname "$1")/$(basename "$1")" # without a directory, the shell would search PATH
[[ $data && $ready && $stop && $start ]] || fail "$1 must set data, ready, stop and start"
case $to in
coracle) restore="coracle etcdutl" files="test ! -e $data/member/state && ls $data/member/wal/0*.wal" ;;
etcd) restore=etcdutl files="test -e $data/member/state" ;;
*) fail "$1 must set to=coracle or to=etcd" ;;
esac

move=move-$(date +%s)-$$
work=$data/$move
copy=$(mktemp)
trap 'rm "$copy"' EXIT

echo "1. Checking the machines"
members=$(grep -v '^#' members) || fail "list the members first"
((2 * $(wc -l <<<"$members") > $(grep -c '' members))) || fail "more than half of the members must take part"
grep -vE '^\w+, started, [^ ]+, [^ ,]+, [^ ]*, false$' <<<"$members" && fail "these members can't be moved"
cluster=$(awk -F ', ' '{ print $3 "=" $4 }' <<<"$members" | paste -sd ,)
on_all "command -v coracle" >/dev/null || fail "a machine can't be reached with ssh, or lacks coracle"
on_all "$files" >/dev/null || fail "a machine has no data in $data, or has been moved to $to already"
on_all "$ready" || fail "a machine isn't prepared to start $to"

echo "2. Stopping all members"
on_all "$stop"

echo "3. Finding the newest log"
entries=$(last_entries)
echo "$entries"
[ "$(awk -F ' term=' '{ print $1 }' <<<"$entries" | uniq | wc -l)" = 1 ] || fail "these are members of different clusters, or of different forks"
newest=${entries##* }

echo "4. Converting the data of $newest"
on_all "mkdir $work $work/old"
on "$newest" "coracle backup $work/last.db --data-dir=$data --format=$to" </dev/null
on "$newest" "cat $work/last.db" </dev/null >"$copy"

# Stage 6 skips a machine without new data, so that it can be repeated. So this stage makes sure that each has some.
echo "5. Restoring it for each member"
on_all "cat >$work/last.db
    $restore snapshot restore $work/last.db --data-dir=$work/new --name=\"\$name\" --initial-advertise-peer-urls=\"\$url\" \
        --initial-cluster=$(printf %q "$cluster") --initial-cluster-token=$move
    chown -R --reference=$data $work/new/member" "$copy"
[ "$(last_entries)" = "$entries" ] || fail "a member was started meanwhile"

# The operator may have to run this command by hand, in a shell that continues after a failure.
switch="if [ -d $work/new/member ]; then { [ ! -e $data/member ] || mv $data/member $work/old; } && mv $work/new/member $data; fi && sync $data"
echo "6. Switching the data directories: $switch"
on_all "$switch"

echo "7. Starting $to"
on_all "$start"
echo "Now check that all members serve. The old data is kept in $work"
