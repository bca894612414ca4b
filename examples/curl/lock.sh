#!/usr/bin/env bash
# lock.sh: writes the key `report`, one process at a time.
source "$(dirname "$0")/common.sh"

hold locks/report ""
# Each holder has a larger fencing token. Send it with each request to other systems, so that they can reject earlier holders.
work "token $(jq .create_revision <<<"$lock")"
request POST txn --data-raw "$(jq -n --argjson lock "$lock" --arg v "$result" '{if: [$lock], then: [{op: "put", k: "report", v: $v}]}')"
jq -e .succeeded <<<"$body" >/dev/null || give_up "the lock is lost"
