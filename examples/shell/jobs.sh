#!/usr/bin/env bash
# jobs.sh add ID TEXT: adds a job, once. jobs.sh work: does the jobs, the oldest first, and writes results/ID.
source "$(dirname "$0")/common.sh"

if [ "$1" = add ]; then
    txn <<END || true
create($(quote "jobs/todo/$2")) = "0"
create($(quote "results/$2")) = "0"

put -- $(quote "jobs/todo/$2") $(quote "$3")
END
    exit
fi

line_up job-workers "$@" # only for its lease
me=${CORACLE_LOCK_KEY##*/}
while follow jobs/; do
    next=$(jq -r --arg me "$me" 'from_entries as $all
        | map(select(.key | startswith("jobs/todo/")) | .key |= ltrimstr("jobs/todo/") | .owner = $all["jobs/claims/" + .key])
        | map(select(.owner == $me)) + map(select(.owner == null)) | .[:1][]
        | @sh "name=\(.key) text=\(.value) owner=\(.owner)"' <<<"$found")
    [ -n "$next" ] || continue
    name='' text='' owner=''
    eval "$next" # @sh has quoted the values
    job=$(quote "jobs/todo/$name") claim=$(quote "jobs/claims/$name")
    if [ "$owner" = "$me" ]; then
        work "job $text"
        txn <<END || true
value($claim) = "$me"

del $job
del $claim
put -- $(quote "results/$name") $(quote "$result")
END
    else # the next iteration shows who claimed the job, even if this response is lost
        txn <<END || true
create($job) > "0"
create($claim) = "0"

put $claim $me --lease=$me
END
    fi
done
