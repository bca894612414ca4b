/* rest_quotas.c - /v1/quotas: lists, sets and removes quotas by prefix (kv/prefix_quota.h). */
#include "api/rest/rest.h"

void rest_write_limit(struct key_totals limit, struct buffer *out)
{
    json_append_format(out, ",'quota':{");
    if (limit.keys != 0) json_append_format(out, "'keys':%lu", limit.keys);
    if (limit.bytes != 0) json_append_format(out, ",'bytes':%lu", limit.bytes);
    json_append_format(out, "}");
}

static void write_quota_json(const struct kv *kv, const struct prefix_quota_entry *entry, struct buffer *out)
{
    api_begin_key_object(out, entry->quota.pattern);
    rest_write_limit(entry->quota.limit, out);

    struct prefix_survey survey = {.count = 0};
    prefix_survey_add(&survey, kv_prefix_quotas(kv), entry, kv_store(kv));
    json_append_format(out, ",'fullest':[");
    for (uint32_t i = 0; i < survey.count; i++) {
        const struct prefix_use *use = &survey.uses[i];
        api_begin_key_object(out, use->prefix);
        json_append_format(out, ",'keys':%lu,'bytes':%lu}", use->used.keys, use->used.bytes);
    }
    json_append_format(out, survey.is_sampled ? "],'sampled':true}" : "]}");
}

static enum api_wait finish_quota_list(struct api_call *call, const struct kv_result *result)
{
    const struct kv *kv = call->api->kv;
    enum error error = result->error;
    if (error == ERR_OK) error = permissions_check_read_all(kv_users(kv), &call->awaited_request.caller);
    if (error != ERR_OK) return api_fail(call, error, NULL);

    const struct prefix_quotas *quotas = kv_prefix_quotas(kv);
    struct buffer body = {0};
    json_append_format(&body, "{'quotas':[");
    for (uint32_t i = 0; i < quotas->count; i++) write_quota_json(kv, &quotas->entries[i], &body);
    json_append_format(&body, "]}");
    work_add(body.size * WORK_JSON_BYTE);
    return api_reply_json(call, &body);
}

enum api_wait api_quotas(struct api_call *call, const struct http1_request *request)
{
    (void)request;
    call->finish = finish_quota_list;
    return API_READ;
}

static enum api_wait finish_quota_change(struct api_call *call, const struct kv_result *result)
{
    if (result->error != ERR_NOT_FOUND) return rest_finish_put(call, result);
    struct buffer why = {0};
    buffer_append_string(&why, "no quota has exactly this prefix; see `coracle quota list`");
    return api_fail(call, ERR_NOT_FOUND, &why);
}

enum api_wait api_quota_change(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0};
    int64_t keys = 0, bytes = 0;
    buffer_clear(&call->key);
    if (!rest_read_text(request->query, "prefix", &call->key, &why) ||
        !rest_read_number(request->query, "keys", PREFIX_QUOTA_LIMIT_MAX, &keys, &why) ||
        !rest_read_number(request->query, "bytes", PREFIX_QUOTA_LIMIT_MAX, &bytes, &why)) {
        return api_fail(call, ERR_BAD_REQUEST, &why);
    }

    struct prefix_quota quota = {buffer_bytes(&call->key), {(uint64_t)keys, (uint64_t)bytes}};
    if (!prefix_quota_is_valid(&quota)) {
        buffer_append_format(&why,
                             "the prefix must have 1 to %u bytes, and * is allowed only as its last component, with a "
                             "slash after it: %s",
                             PREFIX_QUOTA_PATTERN_BYTES_MAX, "/registry/*/");
    } else if (request->method == HTTP1_PUT && !prefix_quota_has_limit(&quota)) {
        buffer_append_string(&why, "a quota needs a limit: specify keys, bytes or both");
    }
    if (why.size > 0) return api_fail(call, ERR_BAD_REQUEST, &why);

    call->finish = finish_quota_change;
    return api_propose(&call->awaited_request, &(struct command){COMMAND_PREFIX_QUOTA, .prefix_quota = quota});
}
