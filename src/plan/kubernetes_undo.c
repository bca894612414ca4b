#include "plan/kubernetes_undo.h"

#include <stdio.h>
#include <time.h>

#include "base/mem.h"
#include "client/blocking/key_pages.h"
#include "plan/kubernetes_rules.h"

#define OPENSHIFT_FIRST_PREFIX "/kubernetes.io/"
#define OPENSHIFT_SECOND_PREFIX "/openshift.io/"
/* An API server's prefix is looked for only among this many leading segments of PREFIX. */
#define PREFIX_SEGMENTS_MAX 8u
#define PAUSE_POLL_INTERVAL (250 * TIME_NS_PER_MS)

/* ---- reading single keys ---- */

/* One key at one revision. */
struct read_key {
    store_revision create_revision, mod_revision; /* 0 if the key doesn't exist */
    const struct kubernetes_object *object;       /* in the plan's arena; unreadable if the key doesn't exist */
};

static struct bytes join_key(struct key_plan *plan, struct bytes prefix, const char *path, const char *name)
{
    struct buffer key = {0};
    buffer_append(&key, prefix.data, prefix.size);
    buffer_append_format(&key, "%s%s", path, name);
    struct bytes joined = key_plan_copy(plan, buffer_bytes(&key));
    buffer_free(&key);
    return joined;
}

/* Reads a key at a past revision, or the current version if `revision` is 0. */
static bool read_version(struct key_plan *plan, struct session *session, struct bytes key, store_revision revision,
                         struct read_key *out)
{
    struct key_pages pages = key_pages_of_key(session, key, revision);
    if (revision != 0) pages.archived = plan->archived;
    const Mvccpb__KeyValue *found = key_pages_peek(&pages);

    struct bytes value = found != NULL ? proto_bytes(found->value) : bytes_of(NULL, 0);
    out->create_revision = found != NULL ? found->create_revision : 0;
    out->mod_revision = found != NULL ? found->mod_revision : 0;
    out->object = kubernetes_read_object(undo_kubernetes_path(plan, key).kind, value, &plan->arena);
    bool good = !pages.failed;
    key_pages_free(&pages);
    return good;
}

/* Sets *out to true if the range has a key, and frees `pages`. A user who may not read the range sees none. No value is
   read, since an archive may have been loaded without those of this range. */
static bool find_any_key(const struct key_plan *plan, struct key_pages pages, bool *out)
{
    if (pages.revision != 0) pages.archived = plan->archived;
    pages.request.keys_only = true;
    if (key_pages_peek(&pages) != NULL) *out = true;
    bool good = !pages.failed || session_error(pages.session) == ERR_DENIED;
    key_pages_free(&pages);
    return good;
}

/* Reads the namespace kube-system below `prefix`. For a user who may not read it, it doesn't exist. */
static bool read_system_namespace(struct key_plan *plan, struct session *session, struct bytes prefix,
                                  store_revision revision, struct read_key *out)
{
    struct bytes key = join_key(plan, prefix, KUBERNETES_SYSTEM_NAMESPACE, "");
    return read_version(plan, session, key, revision, out) || session_error(session) == ERR_DENIED;
}

/* Returns the last revision from `low` to plan->then at which the key had this UID and wasn't marked. Returns 0 if there
   is none, or the source's history no longer has it.

   The search goes back in doubling steps before it bisects. An object that an earlier undo has brought back was alive
   twice, and a plain bisection could end in its first life, long before this accident. */
static store_revision last_revision_alive(struct key_plan *plan, struct session *session, struct bytes key,
                                          struct bytes uid, store_revision low)
{
    store_revision found = 0;
    for (store_revision high = plan->then, step = 0; low <= high; step = 2 * step + 1) {
        if (step > (high - low) / 2) step = (high - low) / 2;
        store_revision middle = high - step;
        struct read_key version;
        bool is_read = read_version(plan, session, key, middle, &version);
        if (!is_read && plan->archived == NULL && session_error(session) != ERR_COMPACTED) break;

        bool is_alive = is_read && bytes_equal(version.object->uid, uid) && !version.object->is_marked;
        if (is_alive) found = middle;
        if (is_alive || !is_read) {
            low = middle + 1;
        } else {
            high = middle - 1;
        }
    }
    return found;
}

/* ---- recognizing Kubernetes ---- */

/* Sets *out to true if the namespace kube-system exists below `prefix`. If the archive was loaded without that value, the
   key alone counts. */
static bool find_api_server(struct key_plan *plan, struct session *session, struct bytes prefix,
                            store_revision revision, bool *out)
{
    struct bytes key = join_key(plan, prefix, KUBERNETES_SYSTEM_NAMESPACE, "");
    struct key_pages pages = key_pages_of_key(session, key, revision);
    if (revision != 0) pages.archived = plan->archived;
    if (pages.archived != NULL && !pages.archived->has_values(pages.archived, key))
        return find_any_key(plan, pages, out);

    const Mvccpb__KeyValue *found = key_pages_peek(&pages);
    *out = found != NULL && kubernetes_may_be_namespace(proto_bytes(found->value));
    bool good = !pages.failed || session_error(session) == ERR_DENIED;
    key_pages_free(&pages);
    return good;
}

bool undo_kubernetes_find(struct key_plan *plan, struct session *session, store_revision revision)
{
    struct bytes prefix = plan->prefix;
    if (plan->namespace_name != NULL) plan->api_prefix = prefix;
    if (plan->api_prefix.size > 0 || !bytes_has_prefix(prefix, bytes_of_string("/"))) return true;

    for (size_t i = 0, segment_count = 0; i < prefix.size && segment_count < PREFIX_SEGMENTS_MAX; i++) {
        if (prefix.data[i] != '/') continue;
        segment_count++;

        bool exists = false;
        if (!find_api_server(plan, session, bytes_of(prefix.data, i + 1), revision, &exists)) return false;
        if (exists) {
            plan->api_prefix = bytes_of(prefix.data, i + 1);
            break;
        }
    }
    return true;
}

struct bytes undo_kubernetes_read_prefix(const struct key_plan *plan)
{
    return plan->api_prefix.size > 0 && plan->api_prefix.size < plan->prefix.size ? plan->api_prefix : plan->prefix;
}

/* `is_missing` says that kube-system doesn't exist below the prefix that --namespace was given. */
static bool inspect_for_openshift(struct key_plan *plan, struct session *session, bool is_missing, bool *out)
{
    struct bytes first = bytes_of_string(OPENSHIFT_FIRST_PREFIX), second = bytes_of_string(OPENSHIFT_SECOND_PREFIX);
    if (!is_missing && !bytes_equal(plan->api_prefix, first) && !bytes_has_prefix(plan->prefix, second)) return true;

    struct read_key now;
    if (!read_system_namespace(plan, session, first, 0, &now)) return false;
    if (now.mod_revision == 0) return true;

    return find_any_key(plan, key_pages_of(session, second, 0), out) &&
           find_any_key(plan, key_pages_of(session, second, plan->then), out);
}

static bool inspect_namespace(struct key_plan *plan, struct session *session, struct undo_kubernetes_facts *out)
{
    struct bytes key = join_key(plan, plan->api_prefix, KUBERNETES_NAMESPACES, plan->namespace_name);
    struct read_key then;
    if (!read_version(plan, session, key, plan->then, &then)) return false;
    if (then.mod_revision == 0) out->namespace_state = NAMESPACE_DID_NOT_EXIST;
    if (!then.object->is_marked) return true;

    out->namespace_state = NAMESPACE_WAS_TERMINATING;
    out->deletion_s = then.object->deletion_s;
    out->last_good_revision = last_revision_alive(plan, session, key, then.object->uid, then.create_revision);
    return true;
}

bool undo_kubernetes_inspect(struct key_plan *plan, struct session *session, struct undo_kubernetes_facts *out)
{
    *out = (struct undo_kubernetes_facts){.namespace_state = NAMESPACE_EXISTED};
    if (plan->api_prefix.size == 0) return inspect_for_openshift(plan, session, false, &out->is_openshift);

    struct read_key then, now;
    if (!read_system_namespace(plan, session, plan->api_prefix, 0, &now) ||
        !read_system_namespace(plan, session, plan->api_prefix, plan->then, &then))
        return false;
    bool existed = then.mod_revision != 0, exists = now.mod_revision != 0;
    bool has_uids = then.object->is_readable && now.object->is_readable;
    out->is_other_cluster = existed != exists || (has_uids && !bytes_equal(then.object->uid, now.object->uid));
    out->is_before_cluster = exists && !existed;

    if (!inspect_for_openshift(plan, session, !exists, &out->is_openshift)) return false;
    return plan->namespace_name == NULL || inspect_namespace(plan, session, out);
}

/* ---- the pause ---- */

/* Returns true if a manager may still work under this Lease after it has been unchanged for UNDO_PAUSE_S from now. */
static bool is_held_by_manager(const struct kubernetes_lease *lease)
{
    if (lease->holder.size == 0 || bytes_equal(lease->holder, bytes_of_string(UNDO_PAUSE_HOLDER))) return false;
    return lease->duration_s > UNDO_PAUSE_S && lease->renewed_s > time(NULL) + UNDO_PAUSE_S - lease->duration_s;
}

bool undo_kubernetes_await_pause(struct key_plan *plan, struct session *session, enum undo_pause *out)
{
    struct read_key lease;
    plan->guard_key = join_key(plan, plan->api_prefix, KUBERNETES_CONTROLLERS_LEASE, "");
    if (!read_version(plan, session, plan->guard_key, 0, &lease)) return false;
    plan->guard_revision = lease.mod_revision;
    *out = lease.mod_revision == 0                    ? UNDO_PAUSE_UNKNOWN
           : is_held_by_manager(&lease.object->lease) ? UNDO_PAUSE_LACKING
                                                      : UNDO_PAUSE_HOLDS;
    if (*out != UNDO_PAUSE_HOLDS) return true;

    fprintf(stderr, "Checking for %d s that Kubernetes' controllers are paused.\n", UNDO_PAUSE_S);
    time_ns end = session_now(session) + UNDO_PAUSE_S * TIME_NS_PER_S;
    while (*out == UNDO_PAUSE_HOLDS && session_now(session) < end) {
        session_wait(session, session_now(session) + PAUSE_POLL_INTERVAL);
        if (!read_version(plan, session, plan->guard_key, 0, &lease)) return false;
        if (lease.mod_revision != plan->guard_revision) *out = UNDO_PAUSE_LACKING;
    }
    return true;
}

/* ---- revisions that would help ---- */

/* Searches for the last revision at which a missing owner was alive. It was when it created or adopted its dependent. */
static store_revision last_revision_of_owner(struct key_plan *plan, struct session *session,
                                             const struct undo_problem *problem)
{
    const struct undo_object *dependent = problem->dependent;
    if (dependent->then.stored == NULL) return 0;
    /* A pod becomes the owner of a StatefulSet's claim only for the claim's deletion. */
    if (bytes_equal(problem->owner->kind, bytes_of_string("Pod"))) return dependent->then.stored->mod_revision - 1;

    store_revision found = 0;
    struct buffer key = {0};
    for (unsigned i = 0; found == 0 && i < KUBERNETES_OWNER_KEY_COUNT; i++) {
        buffer_clear(&key);
        kubernetes_append_owner_key(&key, plan->api_prefix, dependent->path.namespace, problem->owner, i);
        struct bytes uid = problem->owner->uid;
        found = last_revision_alive(plan, session, buffer_bytes(&key), uid, dependent->then.stored->create_revision);
        if (found == 0)
            found = last_revision_alive(plan, session, buffer_bytes(&key), uid, dependent->then.stored->mod_revision);
    }
    buffer_free(&key);
    return found;
}

static store_revision find_better_revision(struct key_plan *plan, struct session *session,
                                           const struct undo_problem *problem)
{
    const struct undo_object *other = problem->other;
    if (problem->type == PROBLEM_NEWER_CLAIM) return other->now.stored != NULL ? other->now.stored->create_revision : 0;
    if (problem->type == PROBLEM_NO_OWNER) {
        bool was_alive = other != NULL && other->then.object != NULL && !other->then.object->is_marked &&
                         bytes_equal(other->then.object->uid, problem->owner->uid);
        bool is_pod = bytes_equal(problem->owner->kind, bytes_of_string("Pod"));
        return was_alive && !is_pod ? 0 : last_revision_of_owner(plan, session, problem);
    }

    if (other == NULL || other->then.object == NULL || !other->then.object->is_marked) return 0;
    return last_revision_alive(plan, session, other->key, other->then.object->uid, other->then.stored->create_revision);
}

static void judge_and_advise(struct key_plan *plan, struct session *session, const struct object_table *table,
                             struct undo_verdict *verdict)
{
    judge_result(table, plan->archived != NULL, verdict);
    for (size_t i = 0; i < verdict->count && i < UNDO_ADVISED_PROBLEMS_MAX; i++) {
        struct undo_problem *problem = &verdict->problems[i];
        if (problem_weight_of(problem->type) == PROBLEM_REJECTION || problem->type == PROBLEM_TOO_LATE)
            problem->better_revision = find_better_revision(plan, session, problem);
    }
}

/* ---- the plan ---- */

/* The beginnings of the encrypted values that the cluster has now. There is one for each of a few keys. */
struct encryption_headers {
    struct bytes *items;
    size_t count, capacity;
};

static bool encryption_headers_contain(const struct encryption_headers *headers, struct bytes wanted)
{
    for (size_t i = 0; i < headers->count; i++) {
        if (bytes_equal(headers->items[i], wanted)) return true;
    }
    return false;
}

static void encryption_headers_add(struct encryption_headers *headers, struct key_plan *plan, struct bytes value)
{
    struct bytes header = kubernetes_encryption_header(value);
    if (header.size == 0 || encryption_headers_contain(headers, header)) return;
    header = key_plan_copy(plan, header);
    MEM_APPEND(headers->items, headers->count, headers->capacity, header);
}

static void flag_unknown_encryption_keys(struct key_plan *plan, const struct encryption_headers *current)
{
    for (size_t i = 0; i < plan->count; i++) {
        struct key_step *step = &plan->steps[i];
        struct bytes header = kubernetes_encryption_header(step->value);
        step->has_unknown_encryption_key = header.size > 0 && !encryption_headers_contain(current, header);
    }
}

/* Fills the table. Chosen keys that aren't Kubernetes' are planned at once. */
static bool read_objects(struct key_plan *plan, struct session *session, struct object_table *table,
                         struct encryption_headers *headers)
{
    struct bytes wider = undo_kubernetes_read_prefix(plan);
    struct key_pages then = key_pages_of(session, wider, plan->then), now = key_pages_of(session, wider, 0);
    then.archived = plan->archived;
    const Mvccpb__KeyValue *old, *present;
    while (key_pages_next_pair(&then, &now, &old, &present)) {
        key_pages_report(&then, &now, plan->observer, "planning");
        key_plan_compare_histories(plan, old, present);
        if (!bytes_has_prefix(proto_bytes(old != NULL ? old->key : present->key), plan->api_prefix)) {
            key_plan_ordinary_key(plan, old, present);
            continue;
        }
        if (present != NULL) encryption_headers_add(headers, plan, proto_bytes(present->value));
        object_table_add(table, old, present);
    }
    observer_progress_end(plan->observer);

    plan->cluster_id = now.cluster_id;
    plan->now = now.revision;
    bool good = !then.failed && !now.failed;
    key_pages_free(&then);
    key_pages_free(&now);
    return good;
}

bool undo_kubernetes_build(struct key_plan *plan, struct session *session, struct object_table *table,
                           struct undo_verdict *verdict)
{
    struct encryption_headers headers = {0};
    bool good = read_objects(plan, session, table, &headers);
    if (good) {
        object_table_finish(table);
        kubernetes_plan_objects(plan, table);
        key_plan_sort_by_key(plan);
        flag_unknown_encryption_keys(plan, &headers);
    }
    mem_free(headers.items);
    if (!good || !key_plan_check_leases(plan, session)) return false;

    object_table_apply_plan(table);
    judge_and_advise(plan, session, table, verdict);
    return true;
}

bool undo_kubernetes_recheck(struct key_plan *plan, struct session *session, struct object_table *table,
                             struct undo_verdict *verdict)
{
    verdict->count = 0; /* its pointers don't survive a change of the table */
    size_t old_count = table->count;
    object_table_forget_finals(table);
    struct key_pages pages = key_pages_of(session, plan->api_prefix, 0);
    for (const Mvccpb__KeyValue *version; (version = key_pages_peek(&pages)) != NULL; key_pages_advance(&pages)) {
        observer_progress(plan->observer, "checking", PROGRESS_KEYS, pages.consumed_count, pages.count);
        object_table_add_final(table, old_count, version);
    }
    observer_progress_end(plan->observer);
    object_table_finish_finals(table);

    bool good = !pages.failed;
    key_pages_free(&pages);
    if (good) judge_and_advise(plan, session, table, verdict);
    return good;
}
