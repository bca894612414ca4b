#!/usr/bin/env bash
# discovery.sh register ADDRESS: announces an instance while it runs. discovery.sh follow: prints all instances after each change.
source "$(dirname "$0")/common.sh"

while [ "$1" = register ]; do # a service should keep running if its lease expires, so it registers again
    grant
    if request PUT "data/services/web/$(jq -rn --arg name "$2" '$name | @uri')?lease=$lease" --data-raw "$2"; then keep_alive; fi
done

while request GET "data?prefix=services/web/&limit=10000"; do
    instances=$(jq -r '["instances:"] + (.data | map(.v) | sort) | join(" ")' <<<"$body")
    [ "$instances" = "${current-}" ] || echo "$instances"
    current=$instances

    # Wait for the first change. If the watch ends for another reason, the keys are read again, too.
    exec 3< <(exec "${curl[@]}" --no-buffer --max-time 60 "${nodes[node]}/v1/watch?prefix=services/web/&from_revision=$(jq '.revision + 1' <<<"$body")")
    grep -q '^event:' <&3 || sleep 0.1
    kill $! 2>/dev/null || true
done
