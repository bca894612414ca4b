/*
 * compare.c - `coracle compare`: checks whether two clusters have the same data. Either may be etcd.
 *
 * A lease may expire during the comparison, which deletes its keys, and it does so at a different time in each cluster.
 * So the clusters are compared at the last revision up to which their histories agree. After that revision, only
 * deletions of keys whose lease is gone are allowed. Any other change was written to one cluster alone, and is a difference.
 *
 * A mirror (a copy that `coracle mirror` maintains) has different revisions than its source cluster. The mirror stores
 * the source revision that it has reached, and the source is read at that revision.
 */
#include "cli/call.h"
#include "cli/cli.h"

#include <inttypes.h>
#include <stdio.h>

#include "backup/mirror/position.h"
#include "base/sort.h"
#include "base/types.h"
#include "cli/progress.h"
#include "client/blocking/key_pages.h"
#include "codec/json.h"
#include "kv/users.h"
#include "os/loop.h"

/* At most this many differences are printed. */
#define PRINTED_MAX 20u
#define PROBE_LEASE_TTL_S 60
#define MIRROR_POLL_INTERVAL (50 * TIME_NS_PER_MS)

static bool values_only;

struct compared_cluster {
    const char *name;
    struct session *session;
    store_revision revision; /* the cluster's latest revision; when checking a mirror, the revision to compare */
};

struct comparison {
    struct call_run *run;
    struct compared_cluster sides[2];
    store_revision revision; /* the last revision that both histories share */
    bool is_mirror;          /* the second cluster is a mirror of the first */
    bool has_same_cluster_id;
    uint64_t keys, changes, leases, differences;
    uint64_t expired_keys, expired_leases; /* keys and leases that remain in only one of the clusters */
};

/* Counts a difference. Returns true if it should be printed. */
static bool count_difference(struct comparison *comparison)
{
    return comparison->differences++ < PRINTED_MAX && !comparison->run->remote.json;
}

static void report_difference(struct comparison *comparison, const char *kind, struct bytes name, const char *what)
{
    if (!count_difference(comparison)) return;
    struct buffer line = {0};
    buffer_append_format(&line, "%s ", kind);
    buffer_append_quoted(&line, name);
    buffer_append_format(&line, ": %s\n", what);
    fwrite(line.data, 1, line.size, stdout);
    buffer_free(&line);
}

static bool compare_fail(struct comparison *comparison, const struct compared_cluster *side)
{
    comparison->run->exit_code = remote_fail(side->session, side->name);
    return false;
}

/* ---- keys ---- */

static const char *difference_of_values(const Mvccpb__KeyValue *a, const Mvccpb__KeyValue *b)
{
    return bytes_equal(proto_bytes(a->value), proto_bytes(b->value)) ? NULL : "the values differ";
}

static const char *difference_of(const Mvccpb__KeyValue *a, const Mvccpb__KeyValue *b)
{
    const char *difference = difference_of_values(a, b);
    if (difference != NULL) return difference;
    bool same_revisions =
        a->create_revision == b->create_revision && a->mod_revision == b->mod_revision && a->version == b->version;
    if (!same_revisions && !values_only) return "the revisions differ";
    return a->lease != b->lease ? "the leases differ" : NULL;
}

static bool compare_keys(struct comparison *comparison)
{
    struct compared_cluster *sides = comparison->sides;
    bool is_mirror = comparison->is_mirror;
    struct key_pages first =
        key_pages_of(sides[0].session, bytes_of(NULL, 0), is_mirror ? sides[0].revision : comparison->revision);
    struct key_pages second =
        key_pages_of(sides[1].session, bytes_of(NULL, 0), is_mirror ? sides[1].revision : comparison->revision);
    const Mvccpb__KeyValue *a, *b;
    while (key_pages_next_pair(&first, &second, &a, &b)) {
        key_pages_report(&first, &second, cli_observer(), "comparing");
        if (is_mirror && mirror_owns_key(a != NULL ? a : b)) continue;
        const char *difference = b == NULL   ? "only in the first"
                                 : a == NULL ? "only in the second"
                                 : is_mirror ? difference_of_values(a, b)
                                             : difference_of(a, b);
        if (difference != NULL)
            report_difference(comparison, "key", proto_bytes(a != NULL ? a->key : b->key), difference);
        comparison->keys++;
    }
    observer_progress_end(cli_observer());
    if (values_only) sides[0].revision = first.revision;
    if (values_only) sides[1].revision = second.revision;
    key_pages_free(&first);
    key_pages_free(&second);
    return (!first.failed && !second.failed) || compare_fail(comparison, &sides[second.failed]);
}

/* ---- a mirror ---- */

/* Detects whether the second cluster is a mirror of the first. If so, waits until the mirror has copied every change
   that the first cluster made before the comparison began. Fails if the mirror makes no progress within the timeout. */
static bool wait_for_mirror(struct comparison *comparison)
{
    struct compared_cluster *sides = comparison->sides;
    struct session *session = sides[0].session;
    struct mirror_status status = {0};
    const struct mirror_position *position = &status.position;
    store_revision wanted = 0;
    time_ns give_up_at = 0;
    for (;;) {
        store_revision written_at = status.written_at;
        time_ns asked_at = session_now(session);
        struct session *silent = mirror_status_read(session, sides[1].session, &status);
        if (silent != NULL) return compare_fail(comparison, &sides[silent != session]);
        comparison->has_same_cluster_id = status.source_id == status.destination_id;
        if (status.written_at == 0 || position->source_id != status.source_id) return true;
        if (wanted == 0) wanted = status.source_revision;
        if (mirror_position_is_exact(position) && position->from >= wanted) break;
        if (status.written_at != written_at) {
            give_up_at = session_now(session) + session_timeout(session);
        } else if (asked_at >= give_up_at) {
            comparison->run->exit_code = cli_fail_with(
                comparison->run->remote.json, ERR_TIMEOUT,
                "the mirror is stalled at revision %" PRId64 " of %" PRId64 "; is `coracle mirror` running?",
                position->phase == MIRROR_FOLLOWING ? position->from : 0, status.source_revision);
            return false;
        }
        session_wait(session, session_now(session) + MIRROR_POLL_INTERVAL);
    }
    comparison->is_mirror = true;
    sides[0].revision = position->from;
    sides[1].revision = status.destination_revision;
    return true;
}

/* ---- leases ---- */

struct lease_ids {
    int64_t *items;
    size_t count;
};

static bool list_leases(struct comparison *comparison, struct compared_cluster *side, struct lease_ids *out)
{
    Etcdserverpb__LeaseLeasesRequest request = ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
    const Etcdserverpb__LeaseLeasesResponse *response =
        session_call(side->session, ETCD_LEASE_LEASES, &request.base, 0);
    if (response == NULL) return compare_fail(comparison, side);
    out->count = response->n_leases;
    out->items = arena_alloc(&comparison->run->arena, (out->count + 1) * sizeof out->items[0]);
    for (size_t i = 0; i < out->count; i++) out->items[i] = response->leases[i]->id;
    sort_numbers(out->items, out->count);
    return true;
}

static int compare_lease_ids(const void *a, const void *b)
{
    int64_t left = *(const int64_t *)a, right = *(const int64_t *)b;
    return (left > right) - (left < right);
}

static bool lease_ids_contain(const struct lease_ids *leases, int64_t id)
{
    return leases->count > 0 && bsearch(&id, leases->items, leases->count, sizeof id, compare_lease_ids) != NULL;
}

/* Returns true if the event deletes a key whose lease isn't among the `current` ones. */
static bool is_expiry(const Mvccpb__Event *event, const struct lease_ids *current)
{
    if (event->type != MVCCPB__EVENT__EVENT_TYPE__DELETE || event->prev_kv == NULL) return false;
    int64_t lease = event->prev_kv->lease;
    return lease != 0 && !lease_ids_contain(current, lease);
}

/* Counts the leases that both clusters have, and those that only one has. The latter aren't differences: such a lease
   may have expired in the other cluster, or been granted after the copy was made. compare_keys checks which lease each
   key has. */
static bool compare_leases(struct comparison *comparison)
{
    struct lease_ids leases[2] = {{0}};
    bool good = list_leases(comparison, &comparison->sides[0], &leases[0]) &&
                list_leases(comparison, &comparison->sides[1], &leases[1]);
    for (size_t a = 0, b = 0; good && (a < leases[0].count || b < leases[1].count);) {
        bool in_first = b == leases[1].count || (a < leases[0].count && leases[0].items[a] <= leases[1].items[b]);
        bool in_second = a == leases[0].count || (b < leases[1].count && leases[1].items[b] <= leases[0].items[a]);
        comparison->leases += in_first && in_second;
        comparison->expired_leases += in_first != in_second;
        a += in_first;
        b += in_second;
    }
    return good;
}

/* ---- two clusters, or one? ---- */

/* Stores the cluster's latest revision. The read is linearizable, so the node has applied all earlier writes. */
static bool read_latest_revision(struct comparison *comparison, struct compared_cluster *side)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = (ProtobufCBinaryData){.data = (uint8_t[]){0}, .len = 1};
    const Etcdserverpb__RangeResponse *now = session_call(side->session, ETCD_RANGE, &range.base, 0);
    if (now == NULL) return compare_fail(comparison, side);
    side->revision = now->header->revision;
    return true;
}

/*
 * Fails if both endpoints lead to one cluster. It would always be equal to itself, and the operator would then switch
 * off the only copy of the data.
 *
 * Equal IDs prove nothing: copied files keep them, and so can a restore. Nor do different addresses, because of
 * proxies. So grant a lease in one cluster, and look for it in the other. A lease without keys changes no revision.
 * Its ID is random, since two copies might choose the same one next.
 */
static bool check_clusters_are_distinct(struct comparison *comparison)
{
    if (!comparison->has_same_cluster_id) return true;

    struct compared_cluster *sides = comparison->sides;
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    os_random(&grant.id, sizeof grant.id);
    grant.id = (grant.id & INT64_MAX) | 1;
    grant.ttl = PROBE_LEASE_TTL_S;
    if (session_call(sides[1].session, ETCD_LEASE_GRANT, &grant.base, 0) == NULL) {
        comparison->run->exit_code = remote_fail(
            sides[1].session, "both clusters have the same ID, and the second can't grant a lease to tell them apart");
        return false;
    }

    struct lease_ids leases = {0};
    bool good = read_latest_revision(comparison, &sides[0]) && list_leases(comparison, &sides[0], &leases);

    /* If the lease has expired meanwhile, its absence means nothing. Then this request fails. */
    Etcdserverpb__LeaseRevokeRequest revoke = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    revoke.id = grant.id;
    bool is_revoked = session_call(sides[1].session, ETCD_LEASE_REVOKE, &revoke.base, 0) != NULL;
    if (!good) return false;
    if (!lease_ids_contain(&leases, grant.id)) return is_revoked || compare_fail(comparison, &sides[1]);

    comparison->run->exit_code =
        cli_fail_with(comparison->run->remote.json, ERR_WRONG_CLUSTER,
                      "%s and %s belong to the same cluster; name one cluster with --endpoints, and the other as the "
                      "argument",
                      session_endpoint(sides[0].session), session_endpoint(sides[1].session));
    return false;
}

/* ---- history: the changes since the last compaction, one by one ---- */

struct change_stream {
    struct session_stream *stream;
    const Etcdserverpb__WatchResponse *message;
    size_t next;
    store_revision last, end; /* the revisions of the last change received, and of the last one wanted */
};

static struct change_stream open_change_stream(struct compared_cluster *side, store_revision after, store_revision end,
                                               bool needs_previous)
{
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = create.range_end = (ProtobufCBinaryData){.data = (uint8_t[]){0}, .len = 1}; /* all keys */
    create.start_revision = after + 1;
    create.prev_kv = needs_previous;
    Etcdserverpb__WatchRequest request = client_watch_request(&create);
    return (struct change_stream){
        .stream = session_stream_open(side->session, ETCD_WATCH, &request.base), .last = after, .end = end};
}

/* Prints why the server canceled a watch. Returns false. */
static bool compare_fail_watch(struct comparison *comparison, const struct compared_cluster *side,
                               const Etcdserverpb__WatchResponse *end)
{
    if (end->compact_revision != 0) {
        comparison->run->exit_code =
            cli_fail_with(comparison->run->remote.json, ERR_COMPACTED,
                          "%s: its history was compacted during the comparison; retry", side->name);
        return false;
    }
    session_record_cancellation(side->session, ETCD_WATCH, NULL, end->cancel_reason);
    return compare_fail(comparison, side);
}

/* Stores the next change in *out, or NULL after the last one. Returns false if it can't be read. */
static bool read_next_change(struct comparison *comparison, struct compared_cluster *side,
                             struct change_stream *changes, const Mvccpb__Event **out)
{
    *out = NULL;
    while (changes->message == NULL || changes->next == changes->message->n_events) {
        if (changes->last >= changes->end) return true;
        changes->next = 0;
        changes->message = session_stream_next_with_timeout(changes->stream);
        if (changes->message == NULL) return compare_fail(comparison, side);
        if (changes->message->canceled) return compare_fail_watch(comparison, side, changes->message);
    }
    const Mvccpb__Event *event = changes->message->events[changes->next];
    changes->last = event->kv->mod_revision;
    if (changes->last > changes->end) return true;
    changes->next++;
    *out = event;
    return true;
}

static bool is_same_change(const Mvccpb__Event *a, const Mvccpb__Event *b)
{
    return a->type == b->type && bytes_equal(proto_bytes(a->kv->key), proto_bytes(b->kv->key)) &&
           a->kv->mod_revision == b->kv->mod_revision && difference_of(a->kv, b->kv) == NULL;
}

/* Returns the lower of the two revisions. One of the events may be NULL. */
static store_revision earlier_revision(const Mvccpb__Event *a, const Mvccpb__Event *b)
{
    if (a == NULL) return b->kv->mod_revision;
    return b == NULL ? a->kv->mod_revision : MIN(a->kv->mod_revision, b->kv->mod_revision);
}

/* Finds the last revision up to which both histories agree. The search starts after revision `floor`, which neither
   cluster has compacted past. */
static bool find_common_revision(struct comparison *comparison, store_revision floor)
{
    struct compared_cluster *sides = comparison->sides;
    store_revision end = MIN(sides[0].revision, sides[1].revision);
    struct change_stream changes[2] = {open_change_stream(&sides[0], floor, end, false),
                                       open_change_stream(&sides[1], floor, end, false)};
    bool good;
    comparison->revision = end;
    for (;;) {
        const Mvccpb__Event *a, *b;
        good = read_next_change(comparison, &sides[0], &changes[0], &a) &&
               read_next_change(comparison, &sides[1], &changes[1], &b);
        if (!good || (a == NULL && b == NULL)) break;
        if (a == NULL || b == NULL || !is_same_change(a, b)) {
            comparison->revision = earlier_revision(a, b) - 1;
            break;
        }
        comparison->changes++;
        observer_progress(cli_observer(), "history", PROGRESS_REVISIONS, (uint64_t)(a->kv->mod_revision - floor),
                          (uint64_t)(end - floor));
    }
    session_stream_free(changes[0].stream);
    session_stream_free(changes[1].stream);
    return good;
}

static bool check_later_changes(struct comparison *comparison, struct compared_cluster *side)
{
    if (side->revision == comparison->revision) return true;
    struct lease_ids leases;
    if (!list_leases(comparison, side, &leases)) return false;

    struct change_stream changes = open_change_stream(side, comparison->revision, side->revision, true);
    const Mvccpb__Event *event;
    bool good;
    while ((good = read_next_change(comparison, side, &changes, &event)) && event != NULL) {
        if (is_expiry(event, &leases)) {
            comparison->expired_keys++;
        } else {
            report_difference(comparison, "key", proto_bytes(event->kv->key),
                              side == comparison->sides ? "changed in the first only" : "changed in the second only");
        }
    }
    session_stream_free(changes.stream);
    return good;
}

static bool compare_history(struct comparison *comparison)
{
    struct compared_cluster *sides = comparison->sides;
    store_revision floor = 1; /* an empty store is at revision 1, so changes start at 2 */
    for (unsigned i = 0; i < 2; i++) {
        Etcdserverpb__HashKVRequest hash = ETCDSERVERPB__HASH_KVREQUEST__INIT;
        if (!read_latest_revision(comparison, &sides[i])) return false;
        const Etcdserverpb__HashKVResponse *hashed = session_call(sides[i].session, ETCD_HASH_KV, &hash.base, 0);
        if (hashed == NULL) return compare_fail(comparison, &sides[i]);
        if (hashed->compact_revision > floor) floor = hashed->compact_revision;
    }
    for (unsigned i = 0; i < 2; i++) {
        if (sides[i].revision >= floor) continue;
        comparison->run->exit_code =
            cli_fail_with(comparison->run->remote.json, ERR_COMPACTED,
                          "%s is at revision %" PRId64 ", but the other was compacted at %" PRId64
                          ": there is no common revision to compare",
                          sides[i].name, sides[i].revision, floor);
        return false;
    }
    return find_common_revision(comparison, floor) && check_later_changes(comparison, &sides[0]) &&
           check_later_changes(comparison, &sides[1]);
}

/* ---- users and roles ---- */

/* describe_user and describe_role serialize a user's roles or a role's permissions, for comparison. */
static bool describe_user(struct compared_cluster *side, const char *name, struct buffer *out)
{
    Etcdserverpb__AuthUserGetRequest request = ETCDSERVERPB__AUTH_USER_GET_REQUEST__INIT;
    request.name = (char *)name;
    const Etcdserverpb__AuthUserGetResponse *response = session_call(side->session, ETCD_USER_GET, &request.base, 0);
    for (size_t i = 0; response != NULL && i < response->n_roles; i++)
        buffer_append_format(out, "%s,", response->roles[i]);
    return response != NULL;
}

static bool describe_role(struct compared_cluster *side, const char *name, struct buffer *out)
{
    Etcdserverpb__AuthRoleGetRequest request = ETCDSERVERPB__AUTH_ROLE_GET_REQUEST__INIT;
    request.role = (char *)name;
    const Etcdserverpb__AuthRoleGetResponse *response = session_call(side->session, ETCD_ROLE_GET, &request.base, 0);
    for (size_t i = 0; response != NULL && i < response->n_perm; i++) {
        const Authpb__Permission *permission = response->perm[i];
        buffer_append_format(out, "%d", (int)permission->permtype);
        buffer_append_quoted(out, proto_bytes(permission->key));
        buffer_append_quoted(out, proto_bytes(permission->range_end));
    }
    return response != NULL;
}

struct sorted_names {
    char **items;
    size_t count;
};

static int compare_name_pointers(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

static struct sorted_names copy_names(struct arena *arena, char **items, size_t count)
{
    struct sorted_names names = {.items = arena_alloc(arena, (count + 1) * sizeof names.items[0]), .count = count};
    for (size_t i = 0; i < count; i++) names.items[i] = arena_copy(arena, items[i], strlen(items[i]) + 1);
    qsort(names.items, count, sizeof names.items[0], compare_name_pointers);
    return names;
}

static bool list_users_or_roles(struct comparison *comparison, struct compared_cluster *side, bool users,
                                struct sorted_names *out)
{
    Etcdserverpb__AuthUserListRequest user_request = ETCDSERVERPB__AUTH_USER_LIST_REQUEST__INIT;
    Etcdserverpb__AuthRoleListRequest role_request = ETCDSERVERPB__AUTH_ROLE_LIST_REQUEST__INIT;
    if (users) {
        const Etcdserverpb__AuthUserListResponse *response =
            session_call(side->session, ETCD_USER_LIST, &user_request.base, 0);
        if (response == NULL) return compare_fail(comparison, side);
        *out = copy_names(&comparison->run->arena, response->users, response->n_users);
    } else {
        const Etcdserverpb__AuthRoleListResponse *response =
            session_call(side->session, ETCD_ROLE_LIST, &role_request.base, 0);
        if (response == NULL) return compare_fail(comparison, side);
        *out = copy_names(&comparison->run->arena, response->roles, response->n_roles);
    }
    return true;
}

/* Compares the roles of a user, or the permissions of a role, that exists in both clusters. */
static bool compare_permissions(struct comparison *comparison, bool users, const char *name)
{
    /* The role root always has all permissions, but etcd 3.4 doesn't list them. */
    if (!users && strcmp(name, USERS_ROOT) == 0) return true;

    struct buffer texts[2] = {{0}};
    bool good = true;
    for (unsigned i = 0; i < 2 && good; i++) {
        struct compared_cluster *side = &comparison->sides[i];
        good = users ? describe_user(side, name, &texts[i]) : describe_role(side, name, &texts[i]);
        if (!good) compare_fail(comparison, side);
    }
    bool same = bytes_equal(buffer_bytes(&texts[0]), buffer_bytes(&texts[1]));
    if (good && !same)
        report_difference(comparison, users ? "user" : "role", bytes_of_string(name), "the permissions differ");
    buffer_free(&texts[0]);
    buffer_free(&texts[1]);
    return good;
}

/* Compares all users, or all roles. */
static bool compare_users_or_roles(struct comparison *comparison, bool users)
{
    struct sorted_names names[2] = {{0}};
    bool good = list_users_or_roles(comparison, &comparison->sides[0], users, &names[0]) &&
                list_users_or_roles(comparison, &comparison->sides[1], users, &names[1]);
    for (size_t a = 0, b = 0; good && (a < names[0].count || b < names[1].count);) {
        int order = a == names[0].count ? 1 : b == names[1].count ? -1 : strcmp(names[0].items[a], names[1].items[b]);
        const char *name = order <= 0 ? names[0].items[a] : names[1].items[b];
        if (order == 0) {
            good = compare_permissions(comparison, users, name);
        } else {
            report_difference(comparison, users ? "user" : "role", bytes_of_string(name),
                              order < 0 ? "only in the first" : "only in the second");
        }
        a += order <= 0;
        b += order >= 0;
    }
    return good;
}

static bool read_authentication(struct comparison *comparison, struct compared_cluster *side, bool *is_enabled)
{
    Etcdserverpb__AuthStatusRequest request = ETCDSERVERPB__AUTH_STATUS_REQUEST__INIT;
    const Etcdserverpb__AuthStatusResponse *status = session_call(side->session, ETCD_AUTH_STATUS, &request.base, 0);
    *is_enabled = status != NULL && status->enabled;
    if (status != NULL) return true;
    if (session_error(side->session) != ERR_UNSUPPORTED) return compare_fail(comparison, side);

    /* etcd 3.4 lacks that request, but it tells why it rejects a login without a name. */
    Etcdserverpb__AuthenticateRequest login = ETCDSERVERPB__AUTHENTICATE_REQUEST__INIT;
    session_call(side->session, ETCD_AUTHENTICATE, &login.base, 0);
    *is_enabled = session_error(side->session) == ERR_BAD_PASSWORD;
    return *is_enabled || session_error(side->session) == ERR_AUTH_DISABLED || compare_fail(comparison, side);
}

static bool compare_authentication(struct comparison *comparison)
{
    bool first, second;
    if (!read_authentication(comparison, &comparison->sides[0], &first) ||
        !read_authentication(comparison, &comparison->sides[1], &second)) {
        return false;
    }
    if (first != second && count_difference(comparison))
        printf("authentication: enabled in the %s only\n", first ? "first" : "second");
    return true;
}

/* ---- the command ---- */

static void print_comparison(struct comparison *comparison)
{
    const struct compared_cluster *sides = comparison->sides;
    if (comparison->run->remote.json) {
        struct buffer out = {0};
        json_append_format(&out,
                           "{'equal': %hhd, 'differences': %lu, 'keys': %lu, 'leases': %lu, 'revisions': [%ld, %ld]}\n",
                           (bool)(comparison->differences == 0), comparison->differences, comparison->keys,
                           comparison->leases, sides[0].revision, sides[1].revision);
        cli_print_and_free(&out);
    } else if (comparison->is_mirror && comparison->differences == 0) {
        printf("equal: %" PRIu64 " key%s with their values, at revision %" PRId64 " of the source\n", comparison->keys,
               cli_plural(comparison->keys), sides[0].revision);
    } else if (values_only && comparison->differences == 0) {
        printf("equal: %" PRIu64 " key%s with their values, users and roles\n", comparison->keys,
               cli_plural(comparison->keys));
    } else if (values_only || comparison->is_mirror) {
        printf("%" PRIu64 " difference%s\n", comparison->differences, cli_plural(comparison->differences));
    } else if (comparison->differences == 0) {
        printf("equal: %" PRIu64 " key%s, %" PRIu64 " change%s since the last compaction, %" PRIu64
               " lease%s, users and roles, at revision %" PRId64 "\n",
               comparison->keys, cli_plural(comparison->keys), comparison->changes, cli_plural(comparison->changes),
               comparison->leases, cli_plural(comparison->leases), comparison->revision);
    } else {
        printf("%" PRIu64 " difference%s; the histories are the same up to revision %" PRId64
               ", and the clusters are at %" PRId64 " and %" PRId64 "\n",
               comparison->differences, cli_plural(comparison->differences), comparison->revision, sides[0].revision,
               sides[1].revision);
    }
    if (!comparison->run->remote.json && comparison->expired_keys + comparison->expired_leases > 0) {
        printf("leases in one cluster only: %" PRIu64 "; keys deleted with them: %" PRIu64 "; "
               "these don't count as differences, because each cluster expires leases independently\n",
               comparison->expired_leases, comparison->expired_keys);
    }
}

static bool compare_all(struct comparison *comparison)
{
    if (!wait_for_mirror(comparison)) return false;
    if (comparison->is_mirror) return compare_keys(comparison);
    if (!check_clusters_are_distinct(comparison)) return false;
    if (!values_only && !(compare_authentication(comparison) && compare_history(comparison))) return false;
    return compare_keys(comparison) && compare_leases(comparison) && compare_users_or_roles(comparison, true) &&
           compare_users_or_roles(comparison, false);
}

static int run_compare(struct call_run *run)
{
    struct comparison all = {.run = run}, *comparison = &all;
    struct remote_options remotes[2] = {run->remote, remote_for_second_cluster(&run->remote, run->arguments[0])};
    bool good = true;
    for (unsigned i = 0; i < 2 && good; i++) {
        comparison->sides[i].name = i == 0 ? "the first cluster" : "the second cluster";
        comparison->sides[i].session = remote_connect(&remotes[i], false);
        good = comparison->sides[i].session != NULL;
    }
    if (!good) {
        run->exit_code = CLI_USAGE;
    } else if (compare_all(comparison)) {
        print_comparison(comparison);
        if (comparison->differences > 0) run->exit_code = CLI_FAILED;
    }
    observer_progress_end(cli_observer());
    for (unsigned i = 0; i < 2; i++) session_free(comparison->sides[i].session);
    return run->exit_code;
}

static const struct option_row compare_flags[] = {
    OPT_SWITCH(
        "values-only", &values_only,
        "Compare the current keys and values, ignoring revisions, history and whether authentication is "
        "enabled. Users and roles are still compared. Use it after an undo, or for a copy from `etcdctl make-mirror`."),
};

const struct call compare_calls[] = {
    {.usage = "compare ENDPOINTS",
     .summary = "check whether two clusters have the same data",
     .description =
         "Compares the cluster at --endpoints (the first) with the cluster at ENDPOINTS (the second): keys,\n"
         "values, revisions, history, leases, users, roles, and whether authentication is enabled. Either may\n"
         "be etcd. Use it after `coracle restore --keep-revisions`, before clients change anything. It doesn't\n"
         "compare passwords, alarms or quotas.\n\n"
         "The command fails if both addresses lead to the same cluster. Equal cluster IDs don't prove that\n"
         "they do, because a copy can have the ID of its original. So if the IDs are equal, the command grants\n"
         "a lease in the second cluster, checks whether the first cluster has that lease too, and then revokes\n"
         "it.\n\n"
         "Each cluster expires leases independently, so a key that was deleted with its lease isn't a\n"
         "difference.\n\n" REMOTE_SECOND_CLUSTER_TEXT "\n"
         "Normally, neither cluster may change during the comparison. The exception is when `coracle mirror`\n"
         "copies the first cluster to the second. In that case, only keys and values are compared, once the\n"
         "mirror has caught up. The comparison fails if the mirror makes no progress within --timeout.\n"
         "Exit code 0: they are equal; 1: they differ, or one can't be read.\n",
     .examples = "  coracle compare 10.0.0.4:7777 --endpoints=10.0.0.1:2379\n",
     .flags = CALL_FLAGS(compare_flags),
     .own_json = true,
     .run = run_compare},
    {0},
};
