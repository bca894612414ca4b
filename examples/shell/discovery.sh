#!/usr/bin/env bash
# discovery.sh register ADDRESS: announces an instance while it runs. discovery.sh follow: prints all instances after each change.
source "$(dirname "$0")/common.sh"

while [ "$1" = register ]; do # a service should keep running if its lease expires, so it registers again
    lease=$(retry lease grant "$TTL")
    retry put "services/web/$2" "$2" --lease="$lease" >/dev/null || [ $? = 3 ]
    # A `lease keepalive` in the background would keep running if this script were killed.
    while retry lease keepalive "$lease" --once >/dev/null; do sleep $(((TTL + 3) / 4)); done
done

while follow services/web/; do
    instances=$(jq -r '["instances:"] + (map(.value) | sort) | join(" ")' <<<"$found")
    [ "$instances" = "${current-}" ] || echo "$instances"
    current=$instances
done
