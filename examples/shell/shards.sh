#!/usr/bin/env bash
# shards.sh: divides six shards among the running workers, and prints its own shards after each change.
source "$(dirname "$0")/common.sh"

line_up workers
while follow workers/; do
    place=$(ahead)
    shards=$(jq -r --argjson place "$place" '["shards:", range($place; 6; length)] | join(" ")' <<<"$found")
    [ "$shards" = "${current-}" ] || echo "$shards"
    current=$shards
done
