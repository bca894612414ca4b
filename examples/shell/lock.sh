#!/usr/bin/env bash
# lock.sh: writes the key `report`, one process at a time.
source "$(dirname "$0")/common.sh"

hold locks/report
# Each holder has a larger fencing token. Send it with each request to other systems, so that they can reject earlier holders.
work "token $CORACLE_LOCK_REVISION"
put_if_held report "$result"
