"""Uses the client that openapi-python-client has generated: use_client.py URL. test_generated_clients.py runs it."""

import io
import sys

from coracle_client import Client
from coracle_client.api.default import delete_key, get_key, grant_lease, list_keys, put_key, put_pair, renew_lease, revoke_lease, show_cluster, transact
from coracle_client.models import TransactBody
from coracle_client.types import File

client, key = Client(sys.argv[1]), "app/a b?é"

revision = put_key.sync(key, client=client, body=File(io.BytesIO(b'say "hi"')), if_none_match="*").revision
assert get_key.sync(key, client=client).v == 'say "hi"'
assert put_key.sync(key, client=client, body=File(io.BytesIO(b"")), if_none_match="*").error.code == "precondition_failed"
put_key.sync(key, client=client, body=File(io.BytesIO(b"\xff")), if_match=f'"{revision}"')
assert get_key.sync(key, client=client).v_base64 == "/w=="
assert delete_key.sync(key, client=client).deleted
assert get_key.sync_detailed(key, client=client).status_code == 404

lease = grant_lease.sync(client=client, ttl=600).lease
put_pair.sync(client=client, body={"k": "app/sub/leased", "v": "1"}, lease=lease)
assert [item.lease for item in list_keys.sync(client=client, prefix="app/").data] == [lease]
assert [item.folder for item in list_keys.sync(client=client, prefix="app/", separator="/").data] == [True]
assert renew_lease.sync(lease, client=client).ttl == 600
revoke_lease.sync(lease, client=client)

assert show_cluster.sync(client=client).members[0].is_leader
assert transact.sync(client=client, body=TransactBody(then=[{"op": "put", "k": "app/done", "v": ""}])).succeeded
