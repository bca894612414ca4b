#include "cli/keys/undo_quota.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>

#include "cli/remote.h"
#include "codec/base64.h"
#include "codec/json.h"
#include "kv/prefix_quota.h"

/* The net effect of some steps. */
struct undo_growth {
    int64_t keys, bytes;
    bool creates, enlarges; /* as the rules in kv/prefix_quota.h define them */
};

/* Sums up the steps from *index on while their keys have the prefix, and advances *index past them. */
static struct undo_growth undo_growth_below(const struct key_plan *plan, struct bytes prefix, size_t *index)
{
    struct undo_growth growth = {0};
    for (; *index < plan->count && bytes_has_prefix(plan->steps[*index].key, prefix); ++*index) {
        const struct key_step *step = &plan->steps[*index];
        if (!key_step_writes(step)) continue;
        growth.keys += (step->action == UNDO_RECREATE) - (step->action == UNDO_DELETE);
        growth.bytes += step->growth_bytes;
        growth.creates |= step->action == UNDO_RECREATE;
        growth.enlarges |= step->growth_bytes > PREFIX_QUOTA_FREE_GROWTH_BYTES;
    }
    return growth;
}

static void warn_of_unchecked_quota(const char *why)
{
    cli_flush();
    fprintf(stderr, "Warning: the quota can't be checked: %s.\n", why);
}

static void warn_of_failed_request(const struct call_run *run)
{
    char explanation[SESSION_EXPLANATION_BYTES];
    warn_of_unchecked_quota(session_explain_error(run->session, NULL, explanation));
}

/* Returns the response of GET /v1/usage, or NULL. */
static const json_t *read_usage(struct call_run *run, struct bytes prefix)
{
    struct buffer path = {0};
    buffer_append_string(&path, "/v1/usage?limit=1&prefix=");
    buffer_append_for_url(&path, prefix);
    const json_t *usage = session_call_json(run->session, "GET", buffer_string(&path), "", "keys", &run->arena);
    buffer_free(&path);
    return usage;
}

/* Returns true if the totals in `usage` would exceed `limit` after this change. A limit of 0 is none. */
static bool would_exceed(const json_t *usage, const char *name, int64_t change, int64_t limit)
{
    return usage != NULL && limit > 0 && (double)json_get_integer(usage, name) + (double)change > (double)limit;
}

/* Checks each prefix that `pattern` stands for, and that the plan adds to. Returns an exit code. */
static int undo_check_pattern(struct call_run *run, const struct key_plan *plan, const char *state,
                              struct bytes pattern)
{
    bool is_wildcard = pattern.size >= 2 && memcmp(pattern.data + pattern.size - 2, "*/", 2) == 0;
    struct bytes stem = bytes_of(pattern.data, pattern.size - (is_wildcard ? 2 : 0));
    for (size_t i = 0; i < plan->count;) {
        struct bytes key = plan->steps[i].key;
        const uint8_t *end = bytes_has_prefix(key, stem) ? key.data + stem.size - 1 : NULL;
        if (end != NULL && is_wildcard) end = memchr(key.data + stem.size, '/', key.size - stem.size);
        if (end == NULL) {
            i++;
            continue;
        }

        struct bytes prefix = bytes_of(key.data, (size_t)(end + 1 - key.data));
        struct undo_growth growth = undo_growth_below(plan, prefix, &i);
        if (!growth.creates && !growth.enlarges) continue;
        const json_t *usage = read_usage(run, prefix), *quota = json_object_get(usage, "quota");
        /* A user usually may not read the prefixes above their own. */
        if (usage == NULL && session_error(run->session) != ERR_DENIED) {
            warn_of_failed_request(run);
            return CLI_OK;
        }

        int64_t keys_max = json_get_integer(quota, "keys"), bytes_max = json_get_integer(quota, "bytes");
        if (!growth.creates && bytes_max < INT64_MAX / 2) bytes_max += bytes_max / PREFIX_QUOTA_OVERDRAFT_DIVISOR;
        bool lacks_keys = growth.creates && would_exceed(usage, "keys", growth.keys, keys_max);
        if (!lacks_keys && !would_exceed(usage, "bytes", growth.bytes, bytes_max)) continue;

        struct buffer name = {0};
        buffer_append_quoted(&name, prefix);
        int exit_code =
            cli_fail_with(run->remote.json, ERR_PREFIX_QUOTA,
                          "%s: afterward, %s would exceed its quota of %" PRId64
                          " %s. Delete keys there, or raise the limit with `coracle quota set`",
                          state, buffer_string(&name), json_get_integer(quota, lacks_keys ? "keys" : "bytes"),
                          lacks_keys ? "keys" : "bytes");
        buffer_free(&name);
        return exit_code;
    }
    return CLI_OK;
}

/* etcd stores this much beside a key and its value, and its pages may be filled to only a third. For example, values
   of 2,100 bytes take twice their size. */
#define ETCD_VERSION_OVERHEAD_BYTES 64
#define ETCD_PAGE_WASTE_FACTOR 3

enum store_kind { STORE_CORACLE, STORE_ETCD, STORE_UNKNOWN };

/* etcd has no method for backup reports, and an empty report changes nothing in Coracle. */
static enum store_kind identify_store(struct call_run *run)
{
    Etcdserverpb__AuthStatusRequest request = ETCDSERVERPB__AUTH_STATUS_REQUEST__INIT;
    if (session_call(run->session, ETCD_BACKUP_REPORT, &request.base, 0) != NULL) return STORE_CORACLE;

    enum error error = session_error(run->session);
    if (error == ERR_UNSUPPORTED) return STORE_ETCD;
    return error == ERR_DENIED ? STORE_CORACLE : STORE_UNKNOWN;
}

/* An etcd that exceeds its quota rejects the writes of all clients, until an operator clears the alarm. So this check
   errs on the safe side. Every put counts in full, since etcd keeps the old versions. Returns an exit code. */
static int undo_check_etcd_quota(const struct call_run *run, const struct key_plan *plan, const char *state,
                                 const Etcdserverpb__StatusResponse *status)
{
    int64_t written_bytes = 0;
    for (size_t i = 0; i < plan->count; i++) {
        const struct key_step *step = &plan->steps[i];
        if (step->action == UNDO_RECREATE || step->action == UNDO_OVERWRITE)
            written_bytes += (int64_t)(step->key.size + step->value.size) + ETCD_VERSION_OVERHEAD_BYTES;
    }
    if (written_bytes == 0) return CLI_OK; /* even a full etcd accepts deletes */

    /* etcd reuses the free pages of its file. But it admits a transaction only if that fits beside the whole file. */
    int64_t used_bytes = MIN(status->dbsizeinuse, INT64_MAX / 2), file_bytes = MIN(status->dbsize, INT64_MAX / 2);
    int64_t needed_bytes =
        MAX(used_bytes + ETCD_PAGE_WASTE_FACTOR * written_bytes, file_bytes + MIN(written_bytes, UNDO_TXN_BYTES_MAX));
    if (status->dbsizequota > 0 && needed_bytes > status->dbsizequota) {
        return cli_fail_with(run->remote.json, ERR_QUOTA,
                             "%s: etcd's database could grow to %" PRId64 " bytes, but its quota is %" PRId64
                             ". A full etcd rejects the writes of all clients. Write fewer keys, or raise its "
                             "--quota-backend-bytes. Don't compact it to make space, unless you have a backup or an "
                             "archive: that would discard the old values",
                             state, needed_bytes, status->dbsizequota);
    }
    if (status->dbsizequota == 0) {
        char why[256], size[CLI_SIZE_TEXT_BYTES];
        snprintf(why, sizeof why,
                 "this etcd doesn't report it.\nIts database could grow to %s, and the default of "
                 "--quota-backend-bytes is 2 GiB. A full etcd rejects the writes of all clients",
                 cli_size(needed_bytes, size));
        warn_of_unchecked_quota(why);
    }
    return CLI_OK;
}

int undo_check_quotas(struct call_run *run, const struct key_plan *plan, const char *state)
{
    if (key_plan_change_count(plan) == 0) return CLI_OK;
    enum store_kind store = identify_store(run);
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    const Etcdserverpb__StatusResponse *status =
        store != STORE_UNKNOWN ? session_call(run->session, ETCD_STATUS, &request.base, 0) : NULL;
    if (status == NULL) warn_of_failed_request(run);
    if (store != STORE_CORACLE) return status != NULL ? undo_check_etcd_quota(run, plan, state, status) : CLI_OK;

    struct undo_growth growth = undo_growth_below(plan, bytes_of(NULL, 0), &(size_t){0});
    if (!growth.creates && !growth.enlarges) return CLI_OK;

    /* `used` includes history, which Coracle would compact to make space. */
    int64_t capacity = status != NULL ? status->dbsizequota : 0, used = status != NULL ? status->dbsizeinuse : 0;
    bool may_not_fit = capacity > 0 && growth.bytes > MAX(capacity - used, 0);
    const json_t *usage = may_not_fit ? read_usage(run, bytes_of(NULL, 0)) : NULL;
    if (may_not_fit && usage == NULL) warn_of_failed_request(run);
    if (would_exceed(usage, "bytes", growth.bytes, capacity)) {
        return cli_fail_with(run->remote.json, ERR_QUOTA,
                             "%s: afterward, the keys would exceed the cluster's capacity of %" PRId64
                             " bytes. Raise its quota or memory, delete keys, or write fewer",
                             state, capacity);
    }
    if (capacity > 0 && plan->archived == NULL && !plan->is_import && growth.bytes > capacity / 4 * 3 - used) {
        cli_flush();
        fprintf(stderr,
                "Warning: space is short, so this undo may cause revision %" PRId64 " to be compacted. If it is then\n"
                "interrupted, it can't be finished. To be safe, take a backup first.\n",
                plan->then);
    }

    int exit_code = CLI_OK;
    const json_t *list = session_call_json(run->session, "GET", "/v1/quotas", "", "quotas", &run->arena);
    const json_t *quotas = json_object_get(list, "quotas");
    for (size_t i = 0; exit_code == CLI_OK && i < json_array_size(quotas); i++) {
        struct buffer pattern = {0};
        buffer_append_string(&pattern, json_get_text(json_array_get(quotas, i), "k"));
        base64_decode_any(bytes_of_string(json_get_text(json_array_get(quotas, i), "k_base64")), &pattern);
        if (pattern.size > 0) exit_code = undo_check_pattern(run, plan, state, buffer_bytes(&pattern));
        buffer_free(&pattern);
    }

    /* A user who may not list the quotas can still see those of the prefix and its parents. */
    for (size_t size = plan->prefix.size; list == NULL && exit_code == CLI_OK && size > 0; size--) {
        if (size == plan->prefix.size || plan->prefix.data[size - 1] == '/')
            exit_code = undo_check_pattern(run, plan, state, bytes_of(plan->prefix.data, size));
    }
    return exit_code;
}
