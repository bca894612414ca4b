#!/bin/bash
# Connects with TLS and a user, puts, gets, watches, and takes a lock.
set -euo pipefail

# Connect to the first node.
url=https://${CORACLE_ENDPOINTS%%,*}/v1
curl=(curl --silent --show-error --fail --max-time 30 --user "$CORACLE_USER:$CORACLE_PASSWORD"
    --cacert "$CORACLE_CACERT" --cert "$CORACLE_CERT" --key "$CORACLE_KEY")

# Put and get.
revision=$("${curl[@]}" -X PUT -d blue "$url/data/app/color" | jq .revision)
"${curl[@]}" "$url/data/app/color" | jq -r '"got " + .v'

# Watch for the changes after that put, and stop at the first one.
exec 3< <(exec "${curl[@]}" --no-buffer "$url/watch?key=app/color&from_revision=$((revision + 1))")
watch=$!
"${curl[@]}" -X PUT -d green "$url/data/app/color" >/dev/null
grep -m 1 '^data:' <&3 | cut -c 7- | jq -r '"changed to " + .v'
kill "$watch"

# Take a lock, with a lease that expires in ten seconds unless it is renewed. Revoking the lease releases the lock.
lease=$("${curl[@]}" -X POST "$url/leases?ttl=10" | jq -r .lease)
"${curl[@]}" -X POST "$url/locks/app/lock?lease=$lease&wait=5" >/dev/null
echo "holding the lock"
"${curl[@]}" -X DELETE "$url/leases/$lease" >/dev/null
