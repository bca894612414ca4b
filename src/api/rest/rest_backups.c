/* rest_backups.c - /v1/backups: lists or forgets the archives and the last backup in the registry. Also POST
   /v1/snapshot. */
#include "api/status/cluster_status.h"

#include <inttypes.h>

#include "api/handlers.h"
#include "api/rest/rest.h"
#include "codec/json.h"

static void backups_append_age(struct buffer *out, const char *name, uint64_t age_s)
{
    json_append_format(out, ",%s:", name);
    if (age_s == BACKUP_AGE_UNKNOWN) {
        buffer_append_string(out, "null");
    } else {
        json_append_format(out, "%lu", age_s);
    }
}

static const char *state_name(const struct archive_status *archive)
{
    static const char *const names[] = {[ARCHIVE_ONLY_DRILLED] = "no_archiver",
                                        [ARCHIVE_UNVERIFIED] = "verifying",
                                        [ARCHIVE_SAFE] = "safe",
                                        [ARCHIVE_UNRESTORABLE] = "unrestorable"};
    return archive->is_behind ? "behind" : names[archive->record->state];
}

static void backups_append_archive(struct buffer *out, const struct archive_status *archive)
{
    const struct archive_record *record = archive->record;
    json_append_format(out, ",{'target':%s,'state':%s,'size_bytes':%lu", record->target, state_name(archive),
                       record->size_bytes);
    if (archive->problem[0] != '\0') json_append_format(out, ",'problem':%s", archive->problem);
    if (record->state == ARCHIVE_SAFE) backups_append_age(out, "safe_age_seconds", archive->safe_age_s);
    if (record->drill_s != 0) {
        json_append_format(out, ",'drill':{'passed':%hhd", (bool)!record->drill_failed);
        backups_append_age(out, "age_seconds", archive->drill_age_s);
        if (record->drill_problem[0] != '\0') json_append_format(out, ",'problem':%s", record->drill_problem);
        json_append_format(out, "}");
    }
    json_append_format(out, "}");
}

static enum api_wait reply_list(struct api_call *call, const struct kv_result *result)
{
    struct api *api = call->api;
    enum error error = result->error;
    if (error == ERR_OK) error = permissions_identify(kv_users(api->kv), &call->awaited_request.caller);
    if (error != ERR_OK) return api_fail(call, error, NULL);

    struct backup_status status;
    api->refresh_member(api->user);
    api_backup_status(api, &status);

    struct buffer body = {0};
    json_append_format(&body, "{'archives':[");
    for (uint32_t i = 0; i < status.registry->count; i++) backups_append_archive(&body, &status.archives[i]);
    json_append_format(&body, "]");
    if (status.registry->backup_s != 0) {
        json_append_format(&body, ",'last_backup':{");
        backups_append_age(&body, "age_seconds", status.backup_age_s);
        json_append_format(&body, "}");
    }
    json_append_format(&body, "}");
    return api_reply_json(call, &body);
}

enum api_wait api_backups(struct api_call *call, const struct http1_request *request)
{
    (void)request;
    call->finish = reply_list;
    return API_READ;
}

static enum api_wait finish_forget(struct api_call *call, const struct kv_result *result)
{
    if (result->error != ERR_NOT_FOUND) return reply_list(call, result);
    struct buffer why = {0};
    buffer_append_string(&why, "no such archive or backup is registered; see `coracle archive list`");
    return api_fail(call, ERR_NOT_FOUND, &why);
}

enum api_wait api_backups_forget(struct api_call *call, const struct http1_request *request)
{
    struct buffer given = {0}, why = {0};
    bool is_last_backup = false;
    bool is_valid = rest_read_text(request->query, "target", &given, &why) &&
                    rest_read_flag(request->query, "last_backup", &is_last_backup, &why);
    char target[BACKUP_TARGET_BYTES];
    backup_report_escape(buffer_bytes(&given), target);
    buffer_free(&given);
    if (is_valid && (target[0] != '\0') == is_last_backup) {
        buffer_append_string(&why, "specify either target=NAME or last_backup=true");
        is_valid = false;
    }
    if (!is_valid) return api_fail(call, ERR_BAD_REQUEST, &why);

    struct backup_event event = {.kind = is_last_backup ? BACKUP_EVENT_FORGET_BACKUP : BACKUP_EVENT_FORGET_TARGET,
                                 .target = bytes_of_string(target),
                                 .time_s = api_backup_time_s(call->api)};
    call->finish = finish_forget;
    return api_propose(&call->awaited_request, &(struct command){COMMAND_BACKUP_EVENT, .backup_event = event});
}

/* ---- POST /v1/snapshot: creates a snapshot on this node ---- */

static enum api_wait finish_snapshot_request(struct api_call *call, const struct kv_result *result)
{
    struct buffer why = {0}, body = {0};
    if (result->error == ERR_NOT_READY) {
        buffer_append_string(&why, "the snapshot could not be completed; retry shortly");
    }
    if (result->error != ERR_OK) return api_fail(call, result->error, &why);
    json_append_format(&body, "{'index':%" PRIu64 ",'revision':%" PRId64 "}", result->index, result->revision);
    return api_reply_json(call, &body);
}

enum api_wait api_snapshot(struct api_call *call, const struct http1_request *request)
{
    (void)request;
    call->finish = finish_snapshot_request;
    return API_SNAPSHOT;
}
