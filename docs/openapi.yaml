# The REST API of api_port. Responses may gain fields, so only the schemas of requests reject unknown ones.
openapi: 3.1.0
info:
  title: Coracle
  version: '1'
  license:
    name: Apache 2.0
    identifier: Apache-2.0
  description: |
    A replicated key-value store. You can send any request to any member. If a request needs the leader, the member forwards it.

    The exception is a witness, a member that votes but stores no keys. A witness serves only `/v1/cluster`, `/version`, `/metrics` and the health checks. While the cluster has no leader, a witness also serves `/v1/findings`. It rejects all other requests with 409 and `is_a_witness`.

    Every change has a revision. The ETag of a key is the revision of its last change. So a put with `If-Match` is a compare-and-set, and a put
    with `If-None-Match: *` succeeds only if the key doesn't exist yet. HEAD works wherever GET does. In requests and responses, a key or value that isn't UTF-8 is encoded
    as `k_base64` or `v_base64`.

    A web page of another origin can't use this API, not even to read. Its requests below `/v1/` and `/v3/` are rejected with 403, and a CORS preflight fails, because no response has CORS headers. To call the API from your own page, serve both from one origin with a reverse proxy.

    Each member serves the OpenAPI description of this API at [`/openapi.yaml`](#get-openapiyaml), from which you can generate a client.

    A JSON response ends with a newline, unless the request's path begins with `/v3/`.

    A request is rejected with 400 if it has an unknown parameter, or the same parameter twice. This way, a mistyped parameter doesn't go unnoticed. A JSON body may have at most 131,072 values, and no name twice in an object. A number that can't be read exactly is rejected instead of being rounded.

    etcd clients use the same port, with gRPC or with POST of JSON under `/v3/`.

    With authentication on, a request needs a user and password (HTTP Basic) or a token (Bearer) from `POST /v3/auth/authenticate`. If the user lacks the permission, the request is denied with 403.
servers:
  - url: http://localhost:7777
security:
  - {}
  - password: []
  - token: []

paths:
  /v1/data:
    get:
      operationId: listKeys
      summary: Lists keys in order, in pages that all show the same revision
      parameters:
        - {name: prefix, in: query, description: Only keys with this prefix, schema: {type: string}}
        - {name: after, in: query, description: Only keys after this one, schema: {type: string}}
        - {name: limit, in: query, description: The maximum length of a page, schema: {type: integer, format: int64, minimum: 1, maximum: 10000, default: 1000}}
        - {name: keys_only, in: query, description: Without the values, schema: {type: boolean, default: false}}
        - {name: separator, in: query, description: 'Lists one level of a tree, for example with "/". Keys that have the separator after the prefix are shown as one sub-prefix (`folder`)', schema: {type: string}}
        - $ref: '#/components/parameters/revision'
        - $ref: '#/components/parameters/at'
        - $ref: '#/components/parameters/serializable'
      responses:
        '200':
          description: One page of keys. A page ends after `limit` keys or 1 MiB. If you read an old revision, a page may have few keys or none although more pages follow, so continue until `next` is missing
          content:
            application/json:
              schema:
                type: object
                required: [revision, data]
                properties:
                  revision: {$ref: '#/components/schemas/Revision'}
                  data:
                    type: array
                    items:
                      anyOf:
                        - {$ref: '#/components/schemas/Record'}
                        - {$ref: '#/components/schemas/Folder'}
                  next:
                    type: string
                    description: Path of the next page, from the root of the host. It begins with the request's `X-Forwarded-Prefix`, if a proxy has set one. The last page has none
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '410': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}
    post:
      operationId: putPair
      summary: Puts a key. The body has both key and value
      parameters:
        - $ref: '#/components/parameters/ttl'
        - $ref: '#/components/parameters/lease'
        - $ref: '#/components/parameters/ifMatch'
        - $ref: '#/components/parameters/ifNoneMatch'
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: '#/components/schemas/Pair'}
            example: {k: motto, v: dulce et decorum}
      responses:
        '200': {$ref: '#/components/responses/Written'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '404': {$ref: '#/components/responses/Error'}
        '412': {$ref: '#/components/responses/Error'}
        '413': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}

    delete:
      operationId: deletePrefix
      summary: Deletes all keys with a prefix, in one revision
      parameters:
        - {name: prefix, in: query, required: true, description: Deletes the keys that begin with this, schema: {type: string, minLength: 1}}
      responses:
        '200':
          description: No key with this prefix exists any more
          content:
            application/json:
              schema:
                type: object
                required: [deleted, count, revision]
                properties:
                  deleted: {type: boolean, description: True if there were any}
                  count: {type: integer, format: int64, minimum: 0, description: The number of deleted keys}
                  revision: {$ref: '#/components/schemas/Revision'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}

  /v1/data/{key}:
    parameters:
      - name: key
        in: path
        required: true
        description: Slashes in the key may be encoded, but need not be
        schema: {type: string, minLength: 1}
    get:
      operationId: getKey
      summary: Returns a key's latest value
      description: The response is normally JSON. If the client accepts only `application/octet-stream`, the response is the raw value. HTTP caches store neither kind of response. To ask whether a value has changed since you read it, send its ETag in If-None-Match.
      parameters:
        - $ref: '#/components/parameters/revision'
        - $ref: '#/components/parameters/at'
        - $ref: '#/components/parameters/serializable'
        - {name: If-Match, in: header, description: Only if the key's ETag is in this list. `*` stands for any, schema: {type: string}}
        - {name: If-None-Match, in: header, description: Only if the key's ETag isn't in this list, schema: {type: string}}
      responses:
        '200':
          description: The key
          headers:
            ETag: {$ref: '#/components/headers/ETag'}
            Cache-Control: {required: true, schema: {const: no-store}}
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Entry'}
            application/octet-stream: {schema: {type: string, format: binary}}
        '304': {description: The key hasn't changed. Its ETag is one of those in If-None-Match}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '404': {$ref: '#/components/responses/Error'}
        '410': {$ref: '#/components/responses/Error'}
        '412': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}
    put:
      operationId: putKey
      summary: Puts a key. The body is the value, in any format
      description: The body is stored as it is. So a request with `Content-Range` is rejected with 400, and one with a `Content-Encoding` other than `identity` with 415.
      parameters:
        - $ref: '#/components/parameters/ttl'
        - $ref: '#/components/parameters/lease'
        - $ref: '#/components/parameters/ifMatch'
        - $ref: '#/components/parameters/ifNoneMatch'
      requestBody:
        content:
          application/octet-stream: {schema: {type: string, format: binary}}
      responses:
        '200': {$ref: '#/components/responses/Written'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '404': {$ref: '#/components/responses/Error'}
        '412': {$ref: '#/components/responses/Error'}
        '413': {$ref: '#/components/responses/Error'}
        '415': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}
    delete:
      operationId: deleteKey
      summary: Deletes a key if it exists
      parameters:
        - $ref: '#/components/parameters/ifMatch'
        - $ref: '#/components/parameters/ifNoneMatch'
      responses:
        '200':
          description: The key doesn't exist any more
          content:
            application/json:
              schema:
                type: object
                required: [deleted, revision]
                properties:
                  deleted: {type: boolean, description: True if the key existed}
                  revision: {$ref: '#/components/schemas/Revision'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '412': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}

  /v1/history:
    get:
      operationId: listChanges
      summary: Lists the versions of a key, or the changes below a prefix, newest first, in pages
      description: Pass either `key` or `prefix`; you need permission to read that key or prefix. Without either parameter, the request lists the changes of all keys. To begin the list at an earlier point than now, pass `revision` or `at`. If the client accepts only `application/x-protobuf`, as `coracle history` does, the page is the message `HistoryPage` of `proto/coracle.proto`.
      parameters:
        - {name: key, in: query, description: Lists the versions of this key, schema: {type: string, minLength: 1}}
        - {name: prefix, in: query, description: Lists the changes of the keys with this prefix. May be empty, schema: {type: string}}
        - {name: limit, in: query, description: The maximum length of a page, schema: {type: integer, format: int64, minimum: 1, maximum: 10000, default: 100}}
        - {name: skip, in: query, description: 'Skips this many changes, counted back from `revision` over all keys. The path in `next` uses it to continue within a revision', schema: {type: integer, format: int64, minimum: 1, maximum: 9223372036854775807}}
        - $ref: '#/components/parameters/revision'
        - $ref: '#/components/parameters/at'
      responses:
        '200':
          description: One page of changes. If few changes match the prefix, a page may be short or empty although more pages follow, so continue until `next` is missing
          content:
            application/json:
              schema:
                type: object
                required: [revision, oldest_revision, changes]
                properties:
                  revision: {$ref: '#/components/schemas/Revision'}
                  oldest_revision: {$ref: '#/components/schemas/Revision', description: The oldest revision that can still be read. Earlier revisions have been compacted}
                  oldest_time: {type: string, format: date-time, description: 'The first time that `at` may name. Missing if there is no such limit, or if no times are known yet'}
                  changes:
                    type: array
                    items:
                      type: object
                      required: [revision, op]
                      properties:
                        k: {type: string}
                        k_base64: {type: string}
                        revision: {$ref: '#/components/schemas/Revision'}
                        time: {type: string, format: date-time, description: 'Missing if it isn''t known, or if the leader''s clock was wrong'}
                        op: {enum: [create, change, delete]}
                        size: {type: integer, format: int64, description: Size of the value in bytes}
                        lease: {$ref: '#/components/schemas/LeaseId'}
                  next: {type: string, description: 'Path of the next page, from the root of the host. It begins with the request''s `X-Forwarded-Prefix`, if a proxy has set one. The last page has none'}
            application/x-protobuf: {schema: {type: string, format: binary}}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '410': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}
  /v1/txn:
    post:
      operationId: transact
      summary: Runs several operations at once, guarded by conditions
      description: |
        If all conditions hold, the operations in `then` are executed. If any condition fails, the operations in `else` are executed. All changes have the same revision. A branch may not put a key twice, or put a key that it also deletes, even with a prefix.

        If a put that is executed names a lease that is gone, the response is 404, and nothing changes. A transaction that has only gets in both branches writes nothing to the log. Like any other read, it sees every write that was acknowledged before.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                if:
                  type: array
                  maxItems: 128
                  items: {$ref: '#/components/schemas/Condition'}
                then: {$ref: '#/components/schemas/Operations'}
                else: {$ref: '#/components/schemas/Operations'}
            examples:
              text:
                value:
                  if: [{k: owner, revision: 0}]
                  then: [{op: put, k: owner, v: me}, {op: delete, k: vacant}]
                  else: [{op: get, k: owner}]
              binary:
                value:
                  if: [{k_base64: /w==, v_base64: /g==}]
                  then: [{op: delete, k_base64: /w==}]
                  else: [{op: put, k_base64: /w==, v_base64: /g==}]
      responses:
        '200':
          description: The results of the operations, in their order
          content:
            application/json:
              schema:
                type: object
                required: [succeeded, revision, results]
                properties:
                  succeeded: {type: boolean, description: True if the conditions held}
                  revision: {$ref: '#/components/schemas/Revision'}
                  results:
                    type: array
                    items:
                      anyOf:
                        - {$ref: '#/components/schemas/Record'}
                        - {type: 'null', description: The result of a get if the key doesn't exist}
                        - {type: object, required: [deleted], properties: {deleted: {type: boolean}, count: {type: integer, format: int64, minimum: 0, description: 'The number of deleted keys, for a delete with a prefix'}}}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '404': {$ref: '#/components/responses/Error'}
        '413': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}

  /v1/watch:
    get:
      operationId: watch
      summary: Sends changes as they happen, as server-sent events
      description: |
        The events `put` and `delete` have the data `{"k":…,"v":…,"revision":…}`. If changes that the client hasn't received yet have been compacted, the stream ends with the event `compacted`. After that event, read the keys again, and resume the watch from the event's id. You also get `compacted` if `Last-Event-ID` is a revision that the cluster hasn't reached, such as one from before the cluster was wiped. A `from_revision` in the future just waits for that revision.

        If the member has been cut off from the others for two election timeouts, it ends the stream, and starts no new one until it has caught up. Resume at another member. A learner is the exception, because its clients at a second site may have no other member. It keeps its streams open, and continues them when it has reconnected.

        While there are no changes, the stream sends an event id every 15 s. To resume after a lost connection, pass the latest id in `Last-Event-ID`. This works even if the watched keys haven't changed for a long time. An EventSource that has lost
        its connection sends that header by itself.

        A member that can't start a watch right now normally responds with 429 or 503. But a browser's EventSource stops reconnecting after any status other than 200. So a client that accepts only `text/event-stream` gets the status 200 instead of these errors, with a stream that ends at once.
      parameters:
        - {name: prefix, in: query, description: Watches the keys with this prefix, schema: {type: string}}
        - {name: key, in: query, description: Watches this key instead of a prefix, schema: {type: string, minLength: 1}}
        - {name: from_revision, in: query, description: Begins with the changes of this revision, schema: {type: integer, format: int64, minimum: 0}}
        - {name: Last-Event-ID, in: header, description: Resumes after the event with this id, schema: {type: string, pattern: '^[0-9]{1,18}$'}}
      responses:
        '200': {description: The events, content: {text/event-stream: {}}}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '410': {$ref: '#/components/responses/Error'}
        '429': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}

  /v1/leases:
    post:
      operationId: grantLease
      summary: Grants a lease, which keys can share
      description: Attach keys with the parameter `lease` of a put. If the lease isn't renewed within its TTL, it expires, and its keys are deleted.
      parameters:
        - {name: ttl, in: query, required: true, description: Time to live in seconds, schema: {type: integer, format: int64, minimum: 1, maximum: 9000000000}}
      responses:
        '200': {$ref: '#/components/responses/Lease'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}

  /v1/leases/{id}:
    parameters:
      - $ref: '#/components/parameters/leaseId'
    get:
      operationId: showLease
      summary: Shows a lease's granted and remaining TTL
      responses:
        '200':
          description: The lease, as the leader sees it
          content:
            application/json:
              schema:
                type: object
                required: [lease, ttl, remaining]
                properties:
                  lease: {$ref: '#/components/schemas/LeaseId'}
                  ttl: {type: integer, format: int64, description: The granted TTL in seconds}
                  remaining: {type: integer, format: int64, minimum: 0, description: 'The seconds until the lease expires, unless it is renewed'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '404': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}
    delete:
      operationId: revokeLease
      summary: Revokes a lease, and deletes its keys
      description: Needs permission to write all keys of the lease.
      responses:
        '200':
          description: The lease is revoked
          content:
            application/json:
              schema:
                type: object
                required: [revision]
                properties:
                  revision: {$ref: '#/components/schemas/Revision'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '404': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}

  /v1/leases/{id}/keepalive:
    parameters:
      - $ref: '#/components/parameters/leaseId'
    post:
      operationId: renewLease
      summary: Renews a lease for its full TTL
      description: |
        Send this request about every third of the TTL, to any member. It changes no key, so watchers see nothing. The user needs permission to write all keys of the lease. A renewal normally writes nothing to the Raft log. But if a lease isn't renewed for a while, the leader records its remaining time in the log, and the next renewal writes an entry that resets this checkpoint.

        The response 404 means that the lease and its keys are gone. Grant a new lease, and put the keys again. After a 5XX or a lost response, repeat the request at another member.
      responses:
        '200': {$ref: '#/components/responses/Lease'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '404': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}

  /v1/locks/{name}:
    parameters:
      - {name: name, in: path, required: true, description: 'The name of the lock. It may contain slashes', schema: {type: string, minLength: 1}}
    post:
      operationId: acquireLock
      summary: Waits for a lock, or for the leadership of an election
      description: |
        `coracle lock`, `coracle elect` and etcd's clients use the same locks. The user needs permission to read and write the keys below `NAME/`. The lock is held until you release it, or until the lease expires. Keep renewing the lease while you wait, too.

        All requests with the same lease share one position in the lock's queue, so a retry is safe. After a 5XX or a lost response, repeat the request at any member: if the lease has the lock, you get the same response again. If you don't want the lock any more after such a failure, revoke the lease, because the failed request may still acquire the lock.

        If the lock isn't acquired within the time in the parameter `wait`, the response is 409, and the request leaves the queue. If a waiting client disconnects, its lease keeps its position for five seconds, so that the client can ask again after a proxy's timeout. The lease then leaves the queue, unless a newer request has the same lease. Only the response 200 to this request means that you hold the lock. The response is 404 if the lease is gone.
      parameters:
        - $ref: '#/components/parameters/contender'
        - {name: wait, in: query, description: 'How long to wait for other holders: seconds, or a duration such as `500ms`. `0` tries once. By default there is no limit', schema: {type: string, pattern: '^([0-9]{1,9}|[0-9]{1,6}(ms|s|m))$'}}
      requestBody:
        description: The value that `GET` shows for the holder, such as its address
        content:
          application/octet-stream:
            schema: {type: string, format: binary}
      responses:
        '200': {$ref: '#/components/responses/Holder'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '404': {$ref: '#/components/responses/Error'}
        '409': {$ref: '#/components/responses/Error'}
        '413': {$ref: '#/components/responses/Error'}
        '415': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}
    get:
      operationId: showLock
      summary: Shows who holds a lock, or who leads an election
      description: The response is 404 if nobody holds the lock. To follow the changes, watch the prefix `NAME/`, and ask again after each event.
      responses:
        '200': {$ref: '#/components/responses/Holder'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '404': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}
    delete:
      operationId: releaseLock
      summary: Releases a lock, or leaves its queue
      description: The request deletes only this lease's key in the lock's queue, so it never takes the lock from another holder. The lease isn't revoked. After a 5XX or a lost response, the request may still take effect later. If you had acquired the lock again with the same lease by then, you would lose it. So after such a failure, revoke the lease, and use a new one.
      parameters:
        - $ref: '#/components/parameters/contender'
      responses:
        '200':
          description: Whether the lease held the lock or waited for it
          content:
            application/json:
              schema:
                type: object
                required: [deleted, revision]
                properties:
                  deleted: {type: boolean}
                  revision: {$ref: '#/components/schemas/Revision'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}

  /v1/cluster:
    get:
      operationId: showCluster
      summary: Shows members, leader and indexes, and who is reachable, as this member sees them
      responses:
        '200':
          description: The cluster
          content:
            application/json:
              schema:
                type: object
                required: [cluster_id, node_id, member_id, version, cluster_release, leader, leader_id, role, term, commit_index, applied_index, first_index,
                           last_index, last_term, snapshot_index, recovering, diverged, disk_full, unencrypted_ports, admission, members]
                properties:
                  cluster_id: {$ref: '#/components/schemas/Id'}
                  fork_id: {type: integer, format: int64, description: 'Distinguishes the forks of a cluster (see `coracle recover`), and the restores of one backup. They all have the same `cluster_id`. 0 if the cluster was never forked or restored'}
                  node_id: {type: string, description: This member's name}
                  member_id: {$ref: '#/components/schemas/Id'}
                  version: {type: string, description: Version of this member's binary}
                  cluster_release: {$ref: '#/components/schemas/Release'}
                  leader: {type: [string, 'null'], description: The leader's name}
                  leader_id: {type: [string, 'null'], description: The leader's member id}
                  role: {enum: [leader, follower, candidate, pre-candidate]}
                  term: {type: integer, format: int64, description: The current Raft term}
                  commit_index: {type: integer, format: int64, description: The last log entry that this member knows to be committed}
                  applied_index: {type: integer, format: int64, description: The last log entry that this member has applied}
                  first_index: {type: integer, format: int64, description: The oldest entry of this member's log}
                  last_index: {type: integer, format: int64, description: The newest entry of this member's log}
                  snapshot_index: {type: integer, format: int64, description: The last log entry that this member's snapshot includes}
                  apply_hash: {type: string, description: Members with the same `applied_index` have the same hash}
                  recovering: {type: boolean, description: 'This member doesn''t count toward a quorum, because its log was corrupt or lost'}
                  diverged: {type: boolean, description: This member's data differs from the majority's}
                  disk_full: {type: boolean, description: This member's disk has no space or no inodes for more writes}
                  lacks_inodes: {type: boolean, enum: [true], description: This member's file system has run out of inodes}
                  witness: {type: boolean, enum: [true], description: 'This member is a witness. Only the response of a witness lacks `revision`, `apply_hash` and `alarms`'}
                  catching_up: {type: boolean, enum: [true], description: This member hasn't caught up since its start or is loading a snapshot. It serves no data until then}
                  unavailable: {type: boolean, enum: [true], description: 'This member rejects requests, because it has no leader or is too far behind'}
                  obstacle: {$ref: '#/components/schemas/Obstacle'}
                  memory_full: {type: boolean, enum: [true], description: This member has no memory for new data}
                  last_term: {type: integer, format: int64, description: Term of the last entry of this member's log}
                  revision: {$ref: '#/components/schemas/Revision'}
                  runs_as_etcd: {type: boolean, enum: [true], description: This node runs as `coracle etcd`}
                  admission: {$ref: '#/components/schemas/Admission'}
                  auth_enabled: {type: boolean, description: 'Authentication is on, so permissions are enforced. Absent on a witness, and while the node catches up or waits for authentication'}
                  unencrypted_ports:
                    type: array
                    items: {type: string, enum: [api_port]}
                    description: Other machines can connect to these ports without TLS.
                  alarms:
                    description: Alarms of the cluster, which last until someone disarms them. NOSPACE means that the quota was exceeded
                    type: array
                    items: {enum: [NOSPACE, CORRUPT]}
                  members: {$ref: '#/components/schemas/Members'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}

  /v1/usage:
    get:
      operationId: showUsage
      summary: Returns the storage usage of the sub-prefixes and keys directly below a prefix
      description: Needs permission to read the prefix. The scan doesn't block writes, so the result isn't a snapshot of one revision. Each key is counted as it is when the scan reaches it.
      parameters:
        - {name: prefix, in: query, description: 'By default, all keys', schema: {type: string}}
        - {name: separator, in: query, description: 'The separator that ends a sub-prefix. If it is empty, keys are not grouped', schema: {type: string, default: /}}
        - {name: limit, in: query, description: 'The maximum number of items in `largest`. The list is shorter if its keys and prefixes together exceed 256 KiB', schema: {type: integer, format: int64, minimum: 1, maximum: 1000, default: 20}}
      responses:
        '200':
          description: The stats of the entire prefix, and of its largest sub-prefixes and keys
          content:
            application/json:
              schema:
                allOf: [{$ref: '#/components/schemas/Usage'}]
                required: [changes_seconds, items, largest]
                properties:
                  changes_seconds: {type: integer, format: int64, minimum: 0, description: 'How far back `changes` reach: five minutes, or less if the history is shorter'}
                  items: {type: integer, format: int64, minimum: 0, description: 'The number of sub-prefixes and keys directly below the prefix, including deleted ones that still have history'}
                  largest:
                    description: Ordered by `bytes_with_history`
                    type: array
                    items:
                      allOf: [{$ref: '#/components/schemas/Usage'}]
                      properties:
                        k: {$ref: '#/components/schemas/Key'}
                        k_base64: {$ref: '#/components/schemas/Base64Key'}
                        folder: {type: boolean, enum: [true]}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}

  /v1/load:
    get:
      operationId: showLoad
      summary: Returns the load of the entire cluster by client, prefix and request, heaviest first
      description: >-
        This request needs the role root, and works without a quorum. The member collects the load from its peers, and waits at most 1 s for them. The period from `since` to `until` is rounded to a multiple of 2 s, or of 20 s if `since` exceeds 20. Names in the response are escaped to printable ASCII. Rows with little load may be merged into one row, whose name then contains a `*`.
      parameters:
        - {name: since, in: query, description: 'The start of the period, in seconds ago', schema: {type: integer, format: int64, minimum: 1, maximum: 900, default: 6}}
        - {name: until, in: query, description: 'The end of the period, in seconds ago', schema: {type: integer, format: int64, minimum: 0, maximum: 899, default: 0}}
        - {name: client, in: query, description: 'Only the load of this client id, user, host or program', schema: {type: string}}
        - {name: limit, in: query, description: The maximum number of rows in each list, schema: {type: integer, format: int64, minimum: 1, maximum: 10000, default: 100}}
        - {name: hide_prefixes, in: query, description: Leaves out keys and prefixes, schema: {type: boolean, default: false}}
      responses:
        '200':
          description: The load of the members that responded
          content:
            application/json:
              schema:
                type: object
                required: [seconds, members, total, clients, prefixes, requests, timeline, slowest]
                properties:
                  seconds: {type: integer, format: int64, minimum: 0, description: The length of the period that the response actually covers}
                  members:
                    type: array
                    items:
                      type: object
                      required: [node_id, responded]
                      properties:
                        node_id: {type: string}
                        responded: {type: boolean}
                        seconds: {type: integer, format: int64, description: The period that this member covers. It is shorter if the member has restarted}
                        busy: {type: number, description: 'The CPU usage of the member process as a fraction of one core. It can exceed 1'}
                  total: {$ref: '#/components/schemas/Load'}
                  clients:
                    type: array
                    items:
                      allOf: [{$ref: '#/components/schemas/Load'}]
                      required: [id, user, host, program, mostly]
                      properties:
                        id: {$ref: '#/components/schemas/Id'}
                        user: {type: string}
                        host: {type: string}
                        program: {type: string, description: From the user agent}
                        mostly: {type: string, description: 'The heaviest request of this client, or empty'}
                  prefixes:
                    type: array
                    items:
                      allOf: [{$ref: '#/components/schemas/Load'}]
                      required: [prefix, subtotal]
                      properties:
                        prefix: {type: string, description: 'Two segments that end with `/` or `:`, or three for an API group of Kubernetes'}
                        subtotal: {type: boolean, description: The row sums the other rows below its prefix}
                  requests:
                    type: array
                    items:
                      allOf: [{$ref: '#/components/schemas/Load'}]
                      required: [request]
                      properties:
                        request: {type: string, description: The kind of request (such as a list without a limit)}
                  timeline:
                    type: object
                    required: [step_seconds, end, total, clients]
                    properties:
                      step_seconds: {type: integer, format: int64}
                      end: {type: integer, format: int64, description: Unix time}
                      total: {type: array, items: {type: number}, description: '`busy` of all members in each step, oldest first'}
                      clients:
                        description: Like `timeline.total` for each of the first six clients
                        type: array
                        items:
                          type: object
                          required: [id, busy]
                          properties:
                            id: {$ref: '#/components/schemas/Id'}
                            busy: {type: array, items: {type: number}}
                  slowest:
                    type: array
                    maxItems: 20
                    items:
                      type: object
                      properties:
                        time: {type: integer, format: int64, description: Unix time}
                        node_id: {type: string}
                        user: {type: string}
                        host: {type: string}
                        program: {type: string}
                        request: {type: string}
                        key: {type: string}
                        range_end: {type: string}
                        keys_visited: {type: integer, format: int64}
                        keys_returned: {type: integer, format: int64}
                        bytes: {type: integer, format: int64}
                        failed: {type: boolean}
                        total_ms: {type: number}
                        queue_ms: {type: number}
                        consensus_ms: {type: number}
                        work_ms: {type: number}
                        sending_ms: {type: number}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}

  /v1/quotas:
    get:
      operationId: listQuotas
      summary: Lists the quotas by prefix, and how much of each is used
      description: Needs permission to read all keys.
      responses:
        '200':
          description: The quotas, ordered by prefix
          content:
            application/json:
              schema:
                type: object
                required: [quotas]
                properties:
                  quotas:
                    type: array
                    items:
                      type: object
                      required: [quota, fullest]
                      properties:
                        k: {$ref: '#/components/schemas/Key'}
                        k_base64: {$ref: '#/components/schemas/Base64Key'}
                        quota: {$ref: '#/components/schemas/Quota'}
                        sampled: {type: boolean, enum: [true], description: 'Too many prefixes match this `*` to visit them all. So `fullest` may miss small prefixes'}
                        fullest:
                          description: The prefix itself, or for a `*` the prefixes that are nearest to the limit
                          type: array
                          maxItems: 20
                          items:
                            type: object
                            required: [keys, bytes]
                            properties:
                              k: {$ref: '#/components/schemas/Key'}
                              k_base64: {$ref: '#/components/schemas/Base64Key'}
                              keys: {type: integer, format: int64, minimum: 0}
                              bytes: {type: integer, format: int64, minimum: 0}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}
    put:
      operationId: setQuota
      summary: Sets the quota of a prefix, and replaces both of its previous limits
      description: |
        Give `keys`, `bytes` or both. If you leave one out, the prefix no longer has that limit. With authentication, the user needs the role root. A cluster has at most 256 quotas.
        A write that would exceed a quota gets 507 with `prefix_quota_exceeded`.
      parameters:
        - {$ref: '#/components/parameters/quotaPrefix'}
        - {name: keys, in: query, description: The maximum number of keys, schema: {type: integer, format: int64, minimum: 1, maximum: 9007199254740992}}
        - {name: bytes, in: query, description: 'The maximum size of the live keys and values, uncompressed', schema: {type: integer, format: int64, minimum: 1, maximum: 9007199254740992}}
      responses:
        '200': {$ref: '#/components/responses/QuotaChanged'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '409': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}
    delete:
      operationId: removeQuota
      summary: Removes a quota. No key is deleted
      description: With authentication, the user needs the role root.
      parameters:
        - {$ref: '#/components/parameters/quotaPrefix'}
      responses:
        '200': {$ref: '#/components/responses/QuotaChanged'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '404': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}

  /v1/findings:
    get:
      operationId: showFindings
      summary: Returns diagnostics of the cluster's health, with suggested actions
      parameters:
        - {name: hide_prefixes, in: query, description: 'Leaves prefixes out of the diagnostics. This always happens for a user who may not read all keys', schema: {type: boolean}}
      responses:
        '200':
          description: A one-sentence summary and the diagnostics, most severe first
          content:
            application/json:
              schema:
                type: object
                required: [sentence, level, findings]
                properties:
                  sentence: {type: string, description: The summary}
                  level: {$ref: '#/components/schemas/Level'}
                  obstacle: {$ref: '#/components/schemas/Obstacle'}
                  findings:
                    type: array
                    items:
                      type: object
                      required: [level, what, why]
                      properties:
                        level: {$ref: '#/components/schemas/Level'}
                        what: {type: string, description: The problem}
                        why: {type: string, description: 'What it means, and what to do'}
                        command: {type: string, description: 'The suggested command, for the platform that this node runs on'}
                        members:
                          type: array
                          description: The names of the members that have the problem, worst first. Empty if it concerns the cluster
                          items: {type: string}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}

  /v1/backups:
    get:
      operationId: listBackups
      summary: Lists the archives and the last backup that the cluster tracks
      responses:
        '200': {$ref: '#/components/responses/Backups'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}
    delete:
      operationId: forgetBackup
      summary: Forgets an archive or the last backup, which stops its alerts. No file is deleted
      description: Give exactly one of the parameters. With authentication, the user needs the role root.
      parameters:
        - {name: target, in: query, description: The name of an archive, schema: {type: string}}
        - {name: last_backup, in: query, description: Forgets the last backup, schema: {type: boolean}}
      responses:
        '200': {$ref: '#/components/responses/Backups'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '404': {$ref: '#/components/responses/Error'}
        '409': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}

  /v1/cluster/upgrade:
    post:
      operationId: finishUpgrade
      summary: Lets the cluster use the new features of this member's release
      description: |
        After you install a new release, the members keep writing in the previous release's format, so you can still roll each of them back. This request switches the cluster to the new format. Afterward, the cluster rejects nodes that run the previous release.

        If any member is down or doesn't run the new release, the response is 409 with `old_members`. If the cluster already uses the format of this release or of a later one, nothing changes.
      requestBody:
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                release: {$ref: '#/components/schemas/Release', description: 'By default, the release of the node that gets the request'}
            examples:
              next: {value: {release: '0.5'}}
      responses:
        '200': {$ref: '#/components/responses/Members'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '409': {$ref: '#/components/responses/Error'}
        '413': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}

  /v1/cluster/members:
    get:
      operationId: listMembers
      summary: Lists the members, as the responding member sees them
      responses:
        '200': {$ref: '#/components/responses/Members'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}
    post:
      operationId: addMember
      summary: Adds a member. Start its node afterwards
      description: |
        You don't need this request for a node that is started with `--join` and the cluster secret, because such a node adds itself. Use the request for any other node, or to replace an existing member.
        If you pass `token_key`, only a node that has the matching join token can become the new member. Otherwise, the first node that the cluster finds at `peer_urls` becomes the member.
        The new member votes once it has caught up. If you have named a member in `replaces`, that member is removed when the new one gets its vote.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              anyOf:
                - {required: [peer_urls]}
                - {required: [replaces]}
              additionalProperties: false
              properties:
                peer_urls: {$ref: '#/components/schemas/PeerUrls'}
                replaces: {type: string, minLength: 1, description: 'Name or id of the member that the new one replaces. Without `peer_urls`, the new member has the same address'}
                learner: {type: boolean, default: false, description: The member has no vote until it is promoted}
                witness: {type: boolean, default: false, description: 'The member votes, but has no data. It can''t be a learner'}
                force: {type: boolean, default: false, description: Adds the member even if too few members are connected}
                token_key: {type: string, format: byte, minLength: 44, maxLength: 44, description: 'The public key that `coracle member add` derives from a join token. Only a node that is started with this token becomes the member'}
                token_ends: {type: integer, format: int64, minimum: 0, default: 0, description: 'When the join token expires, in seconds since 1970. 0 means never'}
            examples:
              new: {value: {peer_urls: ['http://10.0.0.4:6666']}}
      responses:
        '200': {$ref: '#/components/responses/Members'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '404': {$ref: '#/components/responses/Error'}
        '409': {$ref: '#/components/responses/MemberConflict'}
        '413': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}

  /v1/cluster/members/{member}:
    parameters:
      - $ref: '#/components/parameters/member'
    put:
      operationId: moveMember
      summary: Changes the peer address of a member, at which the other members connect to it
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [peer_urls]
              additionalProperties: false
              properties:
                peer_urls: {$ref: '#/components/schemas/PeerUrls'}
      responses:
        '200': {$ref: '#/components/responses/Members'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '404': {$ref: '#/components/responses/Error'}
        '409': {$ref: '#/components/responses/MemberConflict'}
        '413': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}
    delete:
      operationId: removeMember
      summary: Removes a member permanently. Its node stops
      parameters:
        - {name: force, in: query, description: Removes the member even if the others would not form a working quorum, schema: {type: boolean, default: false}}
      responses:
        '200': {$ref: '#/components/responses/Members'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '404': {$ref: '#/components/responses/Error'}
        '409': {$ref: '#/components/responses/MemberConflict'}
        5XX: {$ref: '#/components/responses/Error'}

  /v1/cluster/members/{member}/promote:
    parameters:
      - $ref: '#/components/parameters/member'
    post:
      operationId: promoteMember
      summary: Promotes a learner to a voter
      responses:
        '200': {$ref: '#/components/responses/Members'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        '404': {$ref: '#/components/responses/Error'}
        '409': {$ref: '#/components/responses/MemberConflict'}
        5XX: {$ref: '#/components/responses/Error'}

  /v1/audit:
    get:
      operationId: recentWriters
      summary: Shows which client made each recent change that was sent to this member. Only for root
      description: A member that runs with an audit log remembers which client made each change, for up to 65,536 recent revisions. After a restart, it reads them back from its audit log's file. Each member knows only the changes that clients sent to that member, so query all members for a complete list.
      parameters:
        - {name: from_revision, in: query, description: The first revision to show, schema: {type: integer, format: int64, minimum: 1}}
        - {name: to_revision, in: query, description: The last revision to show, schema: {type: integer, format: int64, minimum: 1}}
      responses:
        '200':
          description: The revisions, oldest first
          content:
            application/json:
              schema:
                type: object
                required: [node, cluster_id, enabled, changes]
                properties:
                  cluster_id: {type: string}
                  node: {type: string, description: This member's name}
                  enabled: {type: boolean, description: Whether the member has an audit log}
                  next_revision: {type: integer, format: int64, description: 'If there are more: the from_revision of the next page'}
                  changes:
                    type: array
                    items:
                      type: object
                      required: [revision]
                      properties:
                        revision: {$ref: '#/components/schemas/Revision'}
                        user: {type: string, description: The client's user}
                        certificate: {type: string, description: The name in the client's certificate}
                        address: {type: string, description: The client's address}
                        method: {type: string, description: The request}
                        action: {type: string, description: 'Only for changes without a client: lease_expire or lease_revoke'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}

  /v1/snapshot:
    post:
      operationId: makeSnapshot
      summary: Takes a snapshot on this member, and responds once it is complete
      responses:
        '200':
          description: The snapshot contains everything that was acknowledged before the request
          content:
            application/json:
              schema:
                type: object
                required: [index, revision]
                properties:
                  index: {type: integer, format: int64, description: The last log entry that the snapshot includes}
                  revision: {$ref: '#/components/schemas/Revision'}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}
        5XX: {$ref: '#/components/responses/Error'}

  /health:
    get:
      operationId: health
      summary: Reports whether this member can serve, in etcd's format
      parameters:
        - {name: serializable, in: query, description: 'If "true", the member responds without contacting the others', schema: {type: string}}
        - {name: exclude, in: query, description: 'An alarm to ignore, NOSPACE or CORRUPT. May be given more than once', schema: {type: string}}
      responses:
        '200': {$ref: '#/components/responses/Health'}
        '400': {$ref: '#/components/responses/Error'}
        '503': {$ref: '#/components/responses/Health'}
  /livez:
    get:
      operationId: live
      summary: Reports whether the process is live. If the check fails, restart the process
      description: 'This request runs several checks. To see their names, add the parameter `verbose`. To run only one check, request `/livez/NAME`.'
      parameters:
        - $ref: '#/components/parameters/verbose'
        - $ref: '#/components/parameters/exclude'
      responses:
        '200': {description: The process is live, content: {text/plain: {}}}
        '400': {$ref: '#/components/responses/Error'}
        '503': {description: The process should be restarted, content: {text/plain: {}}}
  /readyz:
    get:
      operationId: ready
      summary: Reports whether this member is ready for client requests
      description: |
        A member is ready if it serves linearizable reads, and is a voter that has caught up. If it replaces another member, that member must also have left. A learner is ready only if it runs with `--serve-clients`. When you restart or replace members one at a time, wait until each responds with 200 before you continue.

        This request runs several checks. To see their names, add the parameter `verbose`. To run only one check, request `/readyz/NAME`.
      parameters:
        - $ref: '#/components/parameters/verbose'
        - $ref: '#/components/parameters/exclude'
      responses:
        '200': {description: The member is ready, content: {text/plain: {}}}
        '400': {$ref: '#/components/responses/Error'}
        '503': {description: The member isn't ready, content: {text/plain: {}}}
  /version:
    get:
      operationId: version
      summary: Returns Coracle's version, and the version of etcd whose API it implements
      responses:
        '200':
          description: The versions
          content:
            application/json:
              schema:
                type: object
                required: [coracle, etcdserver, etcdcluster]
                properties:
                  coracle: {type: string, description: Version of this member's binary}
                  etcdserver: {type: string, description: The version of etcd whose API this member implements}
                  etcdcluster: {type: string, description: What etcd calls the cluster version}
                  storage: {type: string, description: What etcd calls the storage version}
                  namespace: {type: string, description: 'In the join mode k8s, the namespace of the pod'}
                  pod: {type: string, description: 'In the join mode k8s, the name of the pod'}
        '400': {$ref: '#/components/responses/Error'}
  /metrics:
    get:
      operationId: metrics
      summary: Returns metrics in Prometheus' text format
      parameters:
        - {name: prefixes, in: query, description: 'Needed for the metrics of the largest prefixes if authentication is on. The caller must be allowed to read all keys. The value is ignored', allowEmptyValue: true, schema: {type: string}}
      responses:
        '200': {description: The metrics, content: {text/plain: {}}}
        '400': {$ref: '#/components/responses/Error'}
        '401': {$ref: '#/components/responses/Unauthorized'}
        '403': {$ref: '#/components/responses/Error'}

  /openapi.yaml:
    get:
      operationId: showOpenApi
      summary: Returns the OpenAPI description of this member's release
      description: |
        The document needs no credentials, and is served even if the console is off. It is compressed only if `Accept-Encoding` asks for gzip.

        You can generate a client from the document. Coracle is tested with clients that openapi-python-client, openapi-typescript and, for Go, openapi-generator generate. The Go client of openapi-generator can't send an empty body, so give each lock a value. The library openapi-fetch, which goes with openapi-typescript, encodes the body of a PUT as JSON, so the quotes become part of the stored value. To avoid that, put keys with `POST /v1/data`, or pass a `bodySerializer` that returns the value unchanged.
      responses:
        '200': {description: 'The description, as `application/yaml`'} # openapi-python-client would warn about that type in `content`
        '400': {$ref: '#/components/responses/Error'}

components:
  securitySchemes:
    password: {type: http, scheme: basic}
    token: {type: http, scheme: bearer}
  parameters:
    member:
      name: member
      in: path
      required: true
      description: The member's name or id
      schema: {type: string, minLength: 1}
    serializable:
      name: serializable
      in: query
      description: Reads from this node's local state, without contacting the leader. The response may be stale, and needs no quorum
      schema: {type: boolean, default: false}
    revision:
      name: revision
      in: query
      description: Reads the state at this revision, if it isn't compacted yet
      schema: {type: integer, format: int64, minimum: 1, maximum: 9223372036854775807}
    at:
      name: at
      in: query
      description: Reads the state at the start of this second, by the leader's clock. Give an RFC 3339 timestamp, or a relative time such as `-10m` or `-1h30m`. It can't be combined with `revision`. A time is rejected if a leader's clock was wrong at that time, because it could then match several revisions
      schema: {type: string}
    verbose:
      name: verbose
      in: query
      description: Prints a line for each check. This parameter needs no value
      schema: {type: string}
    exclude:
      name: exclude
      in: query
      description: A check to leave out. May be given more than once
      schema: {type: string}
    ttl:
      name: ttl
      in: query
      description: Time to live in seconds. After this time, the key is deleted, unless it has been put again. The key gets a lease of its own, which `POST /v1/leases/{id}/keepalive` renews. That lease can't be shared, and is revoked when the key is deleted or put again.
      schema: {type: integer, format: int64, minimum: 1, maximum: 9000000000}
    lease:
      name: lease
      in: query
      description: Attaches the key to this lease from `POST /v1/leases`, so that the key is deleted with it. A later put without `lease` detaches the key. The response is 404 if the lease is gone, and 400 if the put also has `ttl`, or if the lease was created by a put with `ttl`
      schema: {$ref: '#/components/schemas/LeaseId'}
    contender:
      name: lease
      in: query
      required: true
      description: A lease from `POST /v1/leases`
      schema: {$ref: '#/components/schemas/LeaseId'}
    leaseId:
      name: id
      in: path
      required: true
      description: The lease's ID in decimal. `coracle lease` prints IDs in hexadecimal, unless you pass `--json`
      schema: {$ref: '#/components/schemas/LeaseId'}
    quotaPrefix:
      name: prefix
      in: query
      required: true
      description: At most 256 bytes. If it ends with the component `*/`, each prefix at that level gets a quota of its own. No other `*` is allowed
      schema: {type: string, minLength: 1, maxLength: 256}
    ifMatch:
      name: If-Match
      in: header
      description: Only if the key has this ETag. `*` stands for any ETag of an existing key
      schema: {$ref: '#/components/schemas/Tag'}
    ifNoneMatch:
      name: If-None-Match
      in: header
      description: Only if the key doesn't have this ETag. `*` means that the key must not exist
      schema: {$ref: '#/components/schemas/Tag'}
  headers:
    ETag:
      required: true
      schema: {type: string, pattern: '^"[1-9][0-9]*"$'}
  schemas:
    Id: {description: 16 hexadecimal digits, type: string, pattern: '^[0-9a-f]{16}$'}
    LeaseId: {description: 'The ID of a lease, in decimal. It is negative only if an etcd client has chosen it', type: string, pattern: '^-?[1-9][0-9]{0,18}$'}
    Revision: {description: A revision of the store, type: integer, format: int64, minimum: 1}
    Load:
      type: object
      description: The load in one row of a `GET /v1/load` response, summed over the period whose length is in the response's field `seconds`
      required: [share, estimated, watches, requests, bytes_received, bytes_sent, keys_visited, keys_returned, events, leases, errors]
      properties:
        share: {type: number, minimum: 0, maximum: 1, description: 'This row''s fraction of the CPU time of all members. A write counts for every member. The time for requests is estimated; the time for password checks and handshakes is measured'}
        estimated: {type: boolean, description: True if the counts in this row may be too low}
        watches: {type: integer, format: int64, description: The average number of open watches}
        requests: {type: integer, format: int64}
        bytes_received: {type: integer, format: int64}
        bytes_sent: {type: integer, format: int64}
        keys_visited: {type: integer, format: int64}
        keys_returned: {type: integer, format: int64}
        events: {type: integer, format: int64}
        leases: {type: integer, format: int64, description: Grants and renewals}
        errors: {type: integer, format: int64}
    Obstacle:
      type: object
      description: Why this node doesn't take part in its cluster. Missing if it does
      required: [reason, what, advice, command]
      properties:
        reason: {type: string, description: 'A code such as `no_quorum`; docs/reference/errors.md lists them'}
        what: {type: string, description: The reason as a sentence}
        advice: {type: string, description: 'What else the node knows, and what to do or which section of a guide to read'}
        command: {type: string, description: 'A command that shows more, and changes nothing'}
    Level: {enum: [note, warning, bad], description: The severity. The level `note` requires no action}
    Tag: {type: string, pattern: '^(\*|(W/)?("[1-9][0-9]{0,17}"|[1-9][0-9]{0,17}))$'}
    Base64:
      description: Instead of `v`, if that isn't UTF-8. Padded, in the standard alphabet (RFC 4648)
      type: string
      pattern: '^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/][AQgw]==|[A-Za-z0-9+/]{2}[AEIMQUYcgkosw048]=)?$'
    Base64Key:
      description: Instead of `k`, if that isn't UTF-8
      type: string
      pattern: '^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{4}|[A-Za-z0-9+/][AQgw]==|[A-Za-z0-9+/]{2}[AEIMQUYcgkosw048]=)$'
    Key: {description: The key or prefix, type: string, minLength: 1}
    Pair:
      description: A key and its value
      type: object
      oneOf:
        - {required: [k, v]}
        - {required: [k_base64, v]}
        - {required: [k, v_base64]}
        - {required: [k_base64, v_base64]}
      additionalProperties: false
      properties:
        k: {$ref: '#/components/schemas/Key'}
        k_base64: {$ref: '#/components/schemas/Base64Key'}
        v: {type: string, description: The value}
        v_base64: {$ref: '#/components/schemas/Base64'}
    Entry:
      description: A key with its value and its lease
      type: object
      properties:
        k: {$ref: '#/components/schemas/Key'}
        k_base64: {$ref: '#/components/schemas/Base64Key'}
        v: {type: string, description: The value}
        v_base64: {$ref: '#/components/schemas/Base64'}
        lease: {$ref: '#/components/schemas/LeaseId', description: 'The ID of the key''s lease, in decimal. Missing if it has none'}
    Record:
      description: A key with the revision of its last change, and with its value if you requested values. In the result of a put, the record has only the revision
      type: object
      required: [revision]
      properties:
        k: {$ref: '#/components/schemas/Key'}
        k_base64: {$ref: '#/components/schemas/Base64Key'}
        v: {type: string, description: The value}
        v_base64: {$ref: '#/components/schemas/Base64'}
        v_bytes: {type: integer, format: int64, minimum: 0, description: 'Size of the value, with `keys_only`'}
        lease: {$ref: '#/components/schemas/LeaseId', description: 'The ID of the key''s lease, in decimal. Missing if it has none'}
        revision: {$ref: '#/components/schemas/Revision'}
    Usage:
      type: object
      required: [keys, bytes, bytes_with_history, changes]
      properties:
        keys: {type: integer, format: int64, minimum: 0}
        bytes: {type: integer, format: int64, minimum: 0, description: Size of the keys and values}
        bytes_with_history: {type: integer, format: int64, minimum: 0, description: The size including the old versions and deletions that aren't compacted}
        changes: {type: integer, format: int64, minimum: 0, description: Puts and deletions in the last `changes_seconds`}
        quota: {$ref: '#/components/schemas/Quota'}
    Quota:
      description: The limits of a prefix. If a field is missing, the prefix has no limit of that kind
      type: object
      properties:
        keys: {type: integer, format: int64, minimum: 1}
        bytes: {type: integer, format: int64, minimum: 1}
    Folder:
      description: One entry in a list of keys that stands for all keys below a sub-prefix. It appears only if you list keys with `separator`
      type: object
      required: [folder]
      properties:
        k: {$ref: '#/components/schemas/Key'}
        k_base64: {$ref: '#/components/schemas/Base64Key'}
        folder: {type: boolean, enum: [true]}
    Condition:
      description: A condition of a transaction. It requires a key to have a certain value, to have been last changed at a certain `revision`, or to have been created at a certain `create_revision`. The revision 0 means that the key must not exist
      type: object
      oneOf:
        - {required: [k, revision]}
        - {required: [k_base64, revision]}
        - {required: [k, create_revision]}
        - {required: [k_base64, create_revision]}
        - {required: [k, v]}
        - {required: [k_base64, v]}
        - {required: [k, v_base64]}
        - {required: [k_base64, v_base64]}
      additionalProperties: false
      properties:
        k: {$ref: '#/components/schemas/Key'}
        k_base64: {$ref: '#/components/schemas/Base64Key'}
        v: {type: string, description: The value}
        v_base64: {$ref: '#/components/schemas/Base64'}
        revision: {type: integer, format: int64, minimum: 0, maximum: 9223372036854775807}
        create_revision: {type: integer, format: int64, minimum: 0, maximum: 9223372036854775807}
    Operations:
      type: array
      maxItems: 128
      items:
        oneOf:
          - type: object
            required: [op]
            oneOf:
              - {required: [k, v]}
              - {required: [k_base64, v]}
              - {required: [k, v_base64]}
              - {required: [k_base64, v_base64]}
            additionalProperties: false
            properties:
              op: {const: put}
              k: {$ref: '#/components/schemas/Key'}
              k_base64: {$ref: '#/components/schemas/Base64Key'}
              v: {type: string, description: The value}
              v_base64: {$ref: '#/components/schemas/Base64'}
              lease: {$ref: '#/components/schemas/LeaseId', description: 'For a put: attaches the key to this lease from `POST /v1/leases`'}
          - type: object
            required: [op]
            oneOf:
              - {required: [k]}
              - {required: [k_base64]}
            additionalProperties: false
            properties:
              op: {enum: [get, delete]}
              k: {$ref: '#/components/schemas/Key'}
              k_base64: {$ref: '#/components/schemas/Base64Key'}
          - type: object
            required: [op]
            oneOf:
              - {required: [prefix]}
              - {required: [prefix_base64]}
            additionalProperties: false
            properties:
              op: {enum: [delete]}
              prefix: {type: string, minLength: 1, description: 'For a delete, instead of `k`: deletes all keys that begin with this. It can''t be empty'}
              prefix_base64: {$ref: '#/components/schemas/Base64Key', description: 'Instead of `prefix`, if that isn''t UTF-8'}
    PeerUrls:
      description: Addresses at which the other members find this one. They use whichever responds first
      type: array
      minItems: 1
      maxItems: 4
      items: {type: string, pattern: '^(http://)?[a-z0-9]([a-z0-9.-]{0,60}[a-z0-9])?:([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])$'}
    Release:
      type: string
      description: The release whose format the members write. This release and later ones can read it
      pattern: '^[0-9]+\.[0-9]+$'
    Admission:
      description: How the cluster admits a new or wiped node, whose public key it doesn't know yet
      type: object
      required: [policy, secret]
      properties:
        policy: {type: string, enum: [addresses, credentials], description: 'With the policy `addresses`, a node at a listed address needs no credential'}
        secret: {type: boolean, description: The cluster has a secret}
    Members:
      type: array
      items:
        type: object
        required: [node_id, member_id, rpc_address, api_address, reachable, is_leader, learner]
        properties:
          node_id: {type: string, description: Empty until the node has started for the first time}
          member_id: {$ref: '#/components/schemas/Id'}
          rpc_address: {type: string, description: The member's address for its peers}
          api_address: {type: string, description: The member's address for clients}
          api_tls: {type: boolean, enum: [true], description: Clients have to use TLS at this address}
          key_id: {type: string, pattern: '^[0-9a-f]{32}$', description: 'The first half of the member''s public key, by which a join token names it. Missing until it is known'}
          version: {type: string, description: Version of the member's binary. Missing until it is known}
          reachable: {type: boolean, description: The responding member is connected to this member}
          is_leader: {type: boolean, description: The responding member considers this member the leader}
          learner: {type: boolean, description: The member has no vote until it is promoted}
          serves_clients: {type: boolean, enum: [true], description: The learner was started with --serve-clients}
          priority: {type: integer, format: int64, minimum: 0, maximum: 100, description: The leader priority. The healthy voter with the highest priority should lead. Missing while the member isn't reachable}
          requires_auth: {type: boolean, description: The member was started with --root-password-file. Missing while the member isn't reachable}
          witness: {type: boolean, enum: [true], description: 'The member votes, but has no data and serves no clients'}
          joining: {type: boolean, enum: [true], description: The member gets its vote once it has caught up}
          replaces: {$ref: '#/components/schemas/Id', description: The member that leaves once this one votes}
          round_trip_us: {type: integer, format: int64, minimum: 0, description: 'The round-trip time between the leader and this voter, as the leader last reported it'}
          entries_behind: {type: integer, format: int64, minimum: 0, description: 'Committed entries that the member lacked when the leader last reported'}
          slow:
            type: object
            description: Present while the member is much slower than the others, and for ten seconds afterward
            required: [cause, what, action, lost_leadership, sheds_clients]
            properties:
              cause: {type: string, enum: [network, cpu, lag, disk], description: What is slow}
              what: {type: string, description: 'A sentence with the member''s time and that of the others. The wording may change'}
              action: {type: string, description: A sentence that says what the cluster has done about it. The wording may change}
              lost_leadership: {type: boolean, description: 'The member led when it became slow, and no longer does'}
              sheds_clients: {type: boolean, description: The member sends away the clients that have other endpoints}
          match_index: {type: integer, format: int64, minimum: 0, description: The last log entry that the member is known to have}
          log_sync_us: {type: integer, format: int64, minimum: 0, description: How long a write of the member's log took on average in the last three minutes. 0 if there was none}
          data_bytes: {type: integer, format: int64, minimum: 0, description: 'Uncompressed size of the member''s keys, values and history'}
          memory_used_bytes: {type: integer, format: int64, minimum: 0, description: 'The size of the store after compression, in whole MiB. The member is full at three quarters of `memory_limit_bytes`'}
          memory_overflow_bytes: {type: integer, format: int64, minimum: 0, description: 'Size of the data that didn''t fit into memory, and is in a scratch file, in whole MiB'}
          memory_limit_bytes: {type: integer, format: int64, minimum: 0, description: The memory that the member may use}
          disk_free_bytes: {type: integer, format: int64, minimum: 0, description: 'Free space on the member''s disk. If the log and the snapshots are on different disks, this is the disk with less headroom'}
          disk_needed_bytes: {type: integer, format: int64, minimum: 0, description: The free disk space that the log and two snapshots of the current data need}
          needs_snapshot: {type: boolean, description: The member is too far behind to catch up from the log. Only the leader reports this}
    Error:
      type: object
      required: [error]
      properties:
        error:
          type: object
          required: [code, message]
          properties:
            code: {type: string, pattern: '^[a-z_]+$'}
            message: {type: string, minLength: 1}
  responses:
    Lease:
      description: The lease lasts at least for `ttl` seconds from when you sent the request
      content:
        application/json:
          schema:
            type: object
            required: [lease, ttl]
            properties:
              lease: {$ref: '#/components/schemas/LeaseId'}
              ttl: {type: integer, format: int64, description: The granted TTL in seconds. Very short TTLs are raised to the minimum}
    Holder:
      description: The holder of the lock. To write only while you hold the lock, use a transaction with the condition that the key `k` still has this `create_revision`
      content:
        application/json:
          schema:
            type: object
            required: [create_revision]
            properties:
              k: {type: string, description: 'The holder''s key: the name, a slash, and the lease in hexadecimal'}
              k_base64: {$ref: '#/components/schemas/Base64', description: 'Instead of `k`, if that isn''t UTF-8'}
              v: {type: string, description: The holder's value; only for `GET`}
              v_base64: {$ref: '#/components/schemas/Base64'}
              lease: {$ref: '#/components/schemas/LeaseId'}
              create_revision: {type: integer, format: int64, minimum: 1, description: 'The fencing token, which is larger for each new holder'}
    QuotaChanged:
      description: The current revision. Changing a quota doesn't create a new revision, because no key changes
      content:
        application/json:
          schema:
            type: object
            required: [revision]
            properties:
              revision: {$ref: '#/components/schemas/Revision'}
    Backups:
      description: The archives and the backup that the cluster tracks. An age is null if the recorded time lies in the future
      content:
        application/json:
          schema:
            type: object
            required: [archives]
            properties:
              archives:
                type: array
                items:
                  type: object
                  required: [target, state, size_bytes]
                  properties:
                    target: {type: string, description: The archive's name}
                    state: {type: string, enum: [safe, behind, unrestorable, verifying, no_archiver]}
                    size_bytes: {type: integer, format: int64, description: Rounded up to whole MiB}
                    problem: {type: string, description: What an archiver has reported}
                    safe_age_seconds: {type: [integer, 'null'], format: int64, description: Age of the newest point in time that can be restored}
                    drill:
                      type: object
                      required: [passed, age_seconds]
                      properties:
                        passed: {type: boolean}
                        age_seconds: {type: [integer, 'null'], format: int64}
                        problem: {type: string}
              last_backup:
                type: object
                required: [age_seconds]
                properties:
                  age_seconds: {type: [integer, 'null'], format: int64}
    Unauthorized:
      description: Authentication is on, and the request has no credentials or wrong ones
      headers:
        WWW-Authenticate: {required: true, schema: {type: string}}
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Error'}
    Written:
      description: A majority has stored the change
      content:
        application/json:
          schema:
            type: object
            required: [revision]
            properties:
              revision: {$ref: '#/components/schemas/Revision'}
              ttl: {type: integer, format: int64, description: 'The granted TTL in seconds. Very short TTLs are raised to the minimum'}
              lease: {$ref: '#/components/schemas/LeaseId', description: The lease that was created for this key because the put had `ttl`}
    Members:
      description: The members
      content:
        application/json:
          schema:
            type: object
            required: [cluster_release, admission, members]
            properties:
              cluster_release: {$ref: '#/components/schemas/Release'}
              member_id: {$ref: '#/components/schemas/Id', description: The member that was changed}
              survives_removal:
                description: What the machine of a removed member can still use. `coracle member remove` says what to do about each
                type: array
                items: {enum: [address, cluster_secret, certificate, token_secret, jwt_key, password_hashes]}
              runs_as_etcd: {type: boolean, enum: [true], description: The responding node runs as `coracle etcd`}
              admission: {$ref: '#/components/schemas/Admission'}
              members: {$ref: '#/components/schemas/Members'}
    MemberConflict:
      description: |
        This membership change isn't possible. The code is `url_taken`, `name_taken`, `member_exists`, `too_many_members`, `too_many_learners`, `too_many_witnesses`, `not_a_learner`, `learner_behind` or `last_voter`.
        While too few members are connected, the response is 503 with `unhealthy_cluster`.
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Error'}
    Health:
      description: The member's health. The field `reason` says why the member can't serve, and is empty if it can
      content:
        application/json:
          schema:
            type: object
            required: [health, reason]
            properties:
              health: {enum: ['true', 'false']}
              reason: {type: string}
    Error:
      description: The error, with a code for programs and a message for people
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Error'}
