#!/bin/bash
# move.sh SETTINGS - replaces all members of an etcd with Coracle, or the other way around, and keeps every acknowledged write.
#
# It stops the members, converts the data of the one with the newest log, restores that data for each member, and starts the other
# program. It reaches the machines with `ssh root@HOST`, and never deletes the old data. The manual has the steps before and after
# it, and says what to do if it fails: docs/guides/from-etcd.md.
#
# The file `members` in the working directory has the output of `coracle etcdctl member list`. A # before a line marks a member as lost.
# The ETCDCTL_ variables must still lead to the cluster. SETTINGS is a file that sets:
#
#   to            the program that takes over: coracle or etcd
#   data          the members' data directory
#   ready         a command that succeeds if a machine is prepared to start that program
#   command_line  optional: a command that prints the command line with which that program will start, so that its flags can be
#                 checked. By default, they are the running member's flags. If it prints nothing, no flags are checked
#   stop          a command that stops a machine's member, and also succeeds if it is stopped already
#   start         a command that starts a machine's member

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
    local jobs=() status=0 job i
    for i in "${!urls[@]}"; do
        on "${urls[i]}" "$(printf 'name=%q url=%q' "${names[i]}" "${urls[i]}"); $1" <"${2:-/dev/null}" &
        jobs+=($!)
    done
    for job in "${jobs[@]}"; do wait "$job" || status=1; done
    return $status
}

# Prints each member's last log entry, sorted by term and then by index. Fails if a member is running.
last_entries() {
    on_all "entry=\$(coracle debug log $data); echo \"\$entry \$url\"" | sort --version-sort
}

# ---- the members ----

# A line of `member list`. A name may contain anything, even ", ", so the other columns are matched from the end.
member_line='^(#? *)[0-9a-f]+, (started|unstarted), (.*), ([^ ]+), ([^ ]*), (true|false)$'

# Reads the file `members`. Sets `names` and `urls` for those that take part, `lost_urls`, and `client_urls`.
read_members() {
    local line
    names=() urls=() lost_urls=() client_urls=''
    [ -s members ] || fail "list the members first"
    while IFS= read -r line || [[ $line ]]; do
        [[ $line =~ $member_line ]] || fail "this line of the file members isn't from \`member list\`: $line"
        if [[ $line = '#'* ]]; then
            lost_urls+=("${BASH_REMATCH[4]}")
        elif [[ ${BASH_REMATCH[2]} = started && ${BASH_REMATCH[4]} != *,* && ${BASH_REMATCH[6]} = false ]]; then
            names+=("${BASH_REMATCH[3]}") urls+=("${BASH_REMATCH[4]}") client_urls+=${BASH_REMATCH[5]:+,${BASH_REMATCH[5]}}
        else
            fail "these members can't be moved: learners, unstarted ones, and those with several peer URLs. One is: $line"
        fi
    done <members
    ((${#urls[@]} > ${#lost_urls[@]})) || fail "more than half of the members must take part"
}

# Sets `cluster`, the new --initial-cluster. Coracle judges it in both directions, since etcd accepts all that Coracle does.
check_names() {
    local i problem coracle
    coracle=$(command -v coracle) || fail "install coracle on this computer"
    cluster=''
    for i in "${!names[@]}"; do
        problem=$(env -i "$coracle" etcd --explain-flags --name="${names[i]}" 2>&1 >/dev/null) ||
            fail "the member \"${names[i]}\" can't keep its name. Restart it with another --name, and list the members again"$'\n'"$problem"
        [[ ,$cluster != *",${names[i]}="* ]] ||
            fail "two members are called \"${names[i]}\". Restart one with another --name, and list the members again"
        cluster+=${cluster:+,}${names[i]}=${urls[i]}
    done
    # With https, this check would ask for certificates.
    problem=$(env -i "$coracle" etcd --explain-flags --name="${names[0]}" --initial-cluster="${cluster//=https:/=http:}" 2>&1 >/dev/null) ||
        fail "these members can't form a new cluster"$'\n'"$problem"
}

# Prints the members of a list in a comparable form. It omits the IDs, which a move changes.
identities() {
    sed -E "s/$member_line/\3 at \4, learner: \6/" | sort
}

# Compares the file `members` with the running cluster. A member that the file lacks would go on beside the new cluster, and both
# would accept writes. Returns 1 if no member responds.
compare_with_cluster() {
    local endpoints status live
    for endpoints in "${ETCDCTL_ENDPOINTS:-}" "${client_urls#,}"; do
        [[ $endpoints ]] || continue
        status=0
        coracle get move.sh --count-only --endpoints="$endpoints" &>/dev/null || status=$?
        ((status != 4)) || continue # any other status, even of a denial, means that a member has responded

        live=$(ETCDCTL_ENDPOINTS=$endpoints ETCDCTL_WRITE_OUT=simple coracle etcdctl member list) ||
            fail "the cluster's members can't be listed; set the ETCDCTL_ variables with which you have listed them"
        [ "$(identities <<<"$live")" = "$(identities <members)" ] ||
            fail "the file members is outdated; list the members again. The cluster has these:"$'\n'"$live"
        [[ $(ETCDCTL_ENDPOINTS=$endpoints ETCDCTL_WRITE_OUT=simple coracle etcdctl alarm list 2>/dev/null) != *CORRUPT* ]] ||
            fail "a member is corrupt, and the move might copy its data to all. Replace it, and disarm the alarm"
        return 0
    done
    return 1
}

# compare_with_data PEER_URL: compares the file `members` with that stopped member's data.
compare_with_data() {
    local stored listed i
    stored=$(on "$1" "coracle debug log $data --members" </dev/null | sed -nE 's/^member peer_urls="(.*)" name="(.*)"$/\1 \2/p' | sort)
    listed=$(printf '%s\n' "${urls[@]}" "${lost_urls[@]}" | sort)
    local problem="the file members is outdated; correct it, or start the members and list them again. The data has these:"$'\n'"$stored"
    [ "$(cut -d ' ' -f 1 <<<"$stored" | sort)" = "$listed" ] || fail "$problem"
    for i in "${!urls[@]}"; do
        # The data may lack the name of a member that has only just started.
        grep -qxF -e "${urls[i]} ${names[i]}" -e "${urls[i]} " <<<"$stored" || fail "$problem"
    done
}

# ---- the flags; these functions run on the members' machines ----

# find_member DATA: prints the directory in /proc of the member's process, if it is running.
find_member() {
    local file
    while IFS= read -r file; do
        if [[ $file -ef $1/member/snap/db || $file -ef $1/member/state.lock ]]; then
            echo "${file%/fd/*}"
            return
        fi
    done < <(find /proc/[0-9]*/fd -lname '*/db' -o -lname '*/state.lock' 2>/dev/null)
}

# has_log_in PROCESS DATA: succeeds if the process has its log in the data directory, where the conversion looks for it.
has_log_in() {
    local file log
    for file in "$1"/fd/*; do
        [ -f "$file" ] || continue
        for log in "$2"/member/wal/*.wal "$2"/member/log/log-*.seg; do [[ ! $file -ef $log ]] || return 0; done
    done
    return 1
}

# check_flags TO DATA [COMMAND_LINE]: lets the program that takes over check its flags, with the running member's variables.
# Prints a line if the member is running.
check_flags() {
    local data process pair word value given=() words=() flags=() program='' problem
    local -A variables=()
    data=$(realpath "$2") process=$(find_member "$2")
    [[ $process ]] || return 0 # it is stopped already
    echo running
    has_log_in "$process" "$data" || fail "the member's log isn't in $data. Move it there, and remove --wal-dir"

    while IFS= read -rd '' pair; do
        variables[_${pair%%=*}]=${pair#*=}
        if [[ $pair =~ ^(ETCD|CORACLE)_[A-Z0-9_]+= ]]; then export "${pair?}"; fi
    done <"$process/environ"
    if (($# == 2)); then
        while IFS= read -rd '' word; do words+=("$word"); done <"$process/cmdline"
    else
        # Expand $NAME and ${NAME} as systemd would. The values never reach a shell.
        read -rd '' -a given <<<"$3" || true
        for word in "${given[@]}"; do
            value=''
            while [[ $word =~ ^([^$]*)\$\{?([A-Za-z0-9_]+)\}?(.*)$ ]]; do
                value+=${BASH_REMATCH[1]}${variables[_${BASH_REMATCH[2]}]:-} word=${BASH_REMATCH[3]}
            done
            read -rd '' -a flags <<<"$value$word" || true
            words+=("${flags[@]}")
        done
        ((${#words[@]} > 0)) || return 0
    fi

    flags=()
    for word in "${words[@]}"; do
        if [[ $program ]]; then
            flags+=("$word")
        elif [[ $word != -* && ${word##*/} = *etcd* ]]; then
            program=$word
        fi
    done
    [[ $program ]] || fail "this command line runs neither etcd nor coracle etcd; correct the setting command_line: ${words[*]}"

    cd "$process/cwd"
    if [ "$1" = coracle ]; then
        problem=$(coracle etcd --explain-flags "${flags[@]}" --data-dir="$data" 2>&1 >/dev/null) || (($? != 2)) ||
            fail "Coracle rejects the member's flags:"$'\n'"$problem"
        return
    fi
    (($# == 3)) || program=$(dirname "$(realpath "$(command -v etcdutl)")")/etcd
    if command -v "$program" >/dev/null; then
        # etcd parses all flags before it prints its version.
        problem=$("$program" --version "${flags[@]}" 2>&1) || fail "etcd rejects the member's flags: ${problem%%$'\n'*}"
    elif (($# == 3)); then
        fail "$program isn't installed"
    else
        echo "move.sh: the member's flags aren't checked, since there is no $program" >&2
    fi
}

# ---- the move ----

[[ $# = 1 && -f $1 ]] || fail "give a file with the settings, as in: move.sh to-coracle.env"
to='' data='' ready='' command_line='' stop='' start=''
# shellcheck source=/dev/null
. "$(dirname "$1")/$(basename "$1")" # without a directory, the shell would search PATH
[[ $data && $ready && $stop && $start ]] || fail "$1 must set data, ready, stop and start"
case $to in
# Nothing is written after the backup, so clients may keep their revisions. etcd's own tool keeps them by default.
coracle) restore="coracle etcdutl" keep=--bump-revision=0 files="test ! -e $data/member/state && ls $data/member/wal/0*.wal" ;;
etcd) restore=etcdutl keep='' files="test -e $data/member/state" ;;
*) fail "$1 must set to=coracle or to=etcd" ;;
esac

move=move-$(date +%s)-$$
work=$data/$move
copy=$(mktemp)
trap 'rm "$copy"' EXIT

echo "1. Checking the machines"
read_members
check_names
on_all "command -v coracle" >/dev/null || fail "a machine can't be reached with ssh, or lacks coracle"
on_all "$files" >/dev/null || fail "a machine has no data in $data, or has been moved to $to already"
# shellcheck disable=SC2016 # the machines expand it
[ "$to" = coracle ] || on_all 'etcdutl version >/dev/null && ! test "$(command -v etcdutl)" -ef "$(command -v coracle)"' ||
    fail "a machine lacks etcd's own etcdutl"
on_all "$ready" || fail "a machine isn't prepared to start $to"
running=$(on_all "line=\$(${command_line:-:}
    ); bash -s -- $to $data ${command_line:+\"\$line\"} <<'END_OF_CHECK'
$(declare -f fail find_member has_log_in check_flags)
set -e; check_flags \"\$@\" </dev/null
END_OF_CHECK") || fail "$to wouldn't start with a machine's settings"
has_compared=true
compare_with_cluster || has_compared=false
! $has_compared || [[ $running ]] ||
    fail "the cluster responds, but no process uses $data, which may be an old copy. Correct the setting data. If it is right, stop the members yourself"

echo "2. Stopping all members"
on_all "$stop"

echo "3. Finding the newest log"
entries=$(last_entries)
echo "$entries"
[ "$(awk -F ' term=' '{ print $1 }' <<<"$entries" | uniq | wc -l)" = 1 ] || fail "these are members of different clusters, or of different forks"
newest=${entries##* }
$has_compared || compare_with_data "$newest"

echo "4. Converting the data of $newest"
on_all "mkdir $work $work/old"
on "$newest" "coracle backup $work/last.db --data-dir=$data --format=$to" </dev/null
on "$newest" "cat $work/last.db" </dev/null >"$copy"

# Stage 6 skips a machine without new data, so that it can be repeated. So this stage makes sure that each has some.
echo "5. Restoring it for each member"
on_all "cat >$work/last.db
    $restore snapshot restore $work/last.db --data-dir=$work/new --name=\"\$name\" --initial-advertise-peer-urls=\"\$url\" \
        --initial-cluster=$(printf %q "$cluster") --initial-cluster-token=$move $keep
    chown -R --reference=$data $work/new/member" "$copy"
[ "$(last_entries)" = "$entries" ] || fail "a member was started meanwhile"

# The operator may have to run this command by hand, in a shell that continues after a failure.
switch="if [ -d $work/new/member ]; then { [ ! -e $data/member ] || mv $data/member $work/old; } && mv $work/new/member $data; fi && sync $data"
echo "6. Switching the data directories: $switch"
on_all "$switch"

echo "7. Starting $to"
on_all "$start"
echo "Now check that all members serve. The old data is kept in $work"
