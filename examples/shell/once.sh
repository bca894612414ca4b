#!/usr/bin/env bash
# once.sh DAY: sends the newsletter of that day at most once, however many machines have it in their crontab.
source "$(dirname "$0")/common.sh"

key=newsletter/$1 me=$(cat /proc/sys/kernel/random/uuid)
txn <<END || true
create($(quote "$key")) = "0"

put $(quote "$key") $me
END
winner=$(value "$key") # the value identifies the winner, even if a response was lost
if [ "$winner" = "$me" ]; then work sending; else echo "another process sends it"; fi
