/*
 * query_parameters.c - parses query parameters and conditional headers. Unknown parameters are rejected, because a typo
 * could do harm: a misspelled ttl would create a key that never expires, and a misspelled prefix would list all keys.
 */
#include "api/handlers.h"

#include <inttypes.h>

#include "api/rest/rest.h"
#include "base/options.h"
#include "codec/json.h"
#include "kv/lessor.h"

void rest_explain_name(const char *noun, struct bytes name, const char *const *names, struct buffer *why)
{
    struct nearest nearest = nearest_to((const char *)name.data, name.size);
    buffer_append_format(why, "unknown %s ", noun);
    json_append_format(why, "%.*s", JSON_BYTES(name));
    for (size_t i = 0; names[i] != NULL; i++) nearest_consider(&nearest, names[i], names[i]);
    if (nearest.best != NULL) {
        buffer_append_format(why, "; did you mean \"%s\"?", nearest.best);
    } else if (names[0] == NULL) {
        buffer_append_format(why, "; this path and method accept none");
    } else {
        buffer_append_string(why, "; valid names are ");
        for (size_t i = 0; names[i] != NULL; i++) {
            const char *before = i == 0 ? "" : names[i + 1] == NULL ? " and " : ", ";
            buffer_append_format(why, "%s\"%s\"", before, names[i]);
        }
    }
}

/* Only the parameter "exclude" may be repeated. Repeating any other is an error, because its later values would be
   silently ignored. */
static bool may_repeat(size_t name, const char *const *names)
{
    return strcmp(names[name], "exclude") == 0;
}

bool rest_check_parameters(const struct http1_request *request, const char *const *names, struct buffer *why)
{
    unsigned seen = 0;
    for (struct bytes left = request->query; left.size > 0;) {
        const uint8_t *ampersand = memchr(left.data, '&', left.size);
        size_t size = ampersand != NULL ? (size_t)(ampersand - left.data) : left.size;
        const uint8_t *equals = memchr(left.data, '=', size);
        struct bytes name = bytes_of(left.data, equals != NULL ? (size_t)(equals - left.data) : size);
        size_t skip = ampersand != NULL ? size + 1 : size;
        left = bytes_of(left.data + skip, left.size - skip);
        if (size == 0) continue;

        size_t i = 0;
        while (names[i] != NULL && !bytes_equal(name, bytes_of_string(names[i]))) i++;
        if (names[i] == NULL) {
            rest_explain_name("parameter", name, names, why);
            return false;
        }
        if ((seen & 1u << i) != 0 && !may_repeat(i, names)) {
            return buffer_fail(why, "duplicate parameter \"%s\"", names[i]);
        }
        seen |= 1u << i;
    }
    return true;
}

enum error rest_check_read_prefix(const struct api_call *call, struct bytes prefix)
{
    struct buffer end = {0};
    range_append_prefix_end(prefix, &end);
    struct bytes first = prefix.size > 0 ? prefix : bytes_of("", 1);
    enum error error =
        permissions_check_read(kv_users(call->api->kv), &call->awaited_request.caller, first, buffer_bytes(&end));
    buffer_free(&end);
    return error;
}

/* ---- the query ---- */

bool rest_read_text(struct bytes query, const char *name, struct buffer *out, struct buffer *why)
{
    struct bytes encoded = http1_query_parameter(query, name);
    if (encoded.data == NULL) return true;
    struct buffer text = {0};
    for (size_t i = 0; i < encoded.size; i++) buffer_append_byte(&text, encoded.data[i] == '+' ? ' ' : encoded.data[i]);
    bool good = http1_percent_decode(buffer_bytes(&text), out);
    if (!good) {
        buffer_append_format(why, "invalid percent-encoding in the parameter \"%s\"; write a literal '%%' as %%25",
                             name);
    }
    buffer_free(&text);
    return good;
}

bool rest_read_number(struct bytes query, const char *name, int64_t max, int64_t *out, struct buffer *why)
{
    struct bytes text = http1_query_parameter(query, name);
    int64_t number;
    if (text.data == NULL) return true;
    if (!bytes_parse_decimal(text, max, &number) || number == 0) {
        return buffer_fail(why, "the parameter \"%s\" must be a number from 1 to %" PRId64, name, max);
    }
    *out = number;
    return true;
}

bool rest_read_flag(struct bytes query, const char *name, bool *out, struct buffer *why)
{
    struct bytes text = http1_query_parameter(query, name);
    bool is_true = bytes_equal(text, bytes_of_string("true"));
    if (text.data == NULL) return true;
    if (!is_true && !bytes_equal(text, bytes_of_string("false"))) {
        return buffer_fail(why, "the parameter \"%s\" must be true or false", name);
    }
    *out = is_true;
    return true;
}

bool rest_read_lease(struct bytes query, uint64_t *out, struct buffer *why)
{
    struct bytes text = http1_query_parameter(query, "lease");
    return text.data == NULL || rest_parse_lease_id(text, out, why);
}

enum api_wait rest_begin_read(struct api_call *call, struct bytes query)
{
    const struct api *api = call->api;
    struct buffer why = {0};
    bool serializable = false;
    if (!rest_read_flag(query, "serializable", &serializable, &why)) return api_fail(call, ERR_BAD_REQUEST, &why);
    /* Even a serializable read needs a read barrier if this member hasn't applied the requested revision, because the
       client may have seen that revision on another member. A diverged member always uses the barrier: the barrier then
       fails, so no wrong data is returned. */
    bool is_local = serializable && call->past.revision <= store_current_revision(kv_store(api->kv)) &&
                    !replog_current(api->replog)->diverged;
    return is_local ? call->finish(call, &(struct kv_result){.error = ERR_OK}) : API_READ;
}

/* ---- conditions ---- */

static bool parse_etag(struct bytes text, const char *name, struct api_etag *tag, struct buffer *why)
{
    bool is_second = tag->given;
    tag->given = true;
    tag->any = text.size == 1 && text.data[0] == '*';
    if (tag->any && !is_second) return true;
    /* Accept a weak ETag (W/"7"). A compressing proxy adds that prefix, but the ETag still identifies the same
       revision. */
    if (text.size >= 2 && memcmp(text.data, "W/", 2) == 0) text = bytes_of(text.data + 2, text.size - 2);
    bool is_quoted = text.size >= 2 && text.data[0] == '"' && text.data[text.size - 1] == '"';
    if (is_quoted) text = bytes_of(text.data + 1, text.size - 2);
    bool is_plain = text.size > 0 && text.data[0] != '0';
    if (is_plain && !is_second && bytes_parse_decimal(text, INT64_MAX, &tag->revision)) return true;
    return buffer_fail(why, "%s must be * or one ETag, which is a key's revision in quotes", name);
}

static void keep_newest_etag(struct bytes text, struct api_etag *tag)
{
    store_revision revision;
    if (bytes_parse_decimal(text, INT64_MAX, &revision) && revision > tag->revision) tag->revision = revision;
}

/*
 * Parses the ETag list of a GET request. An ETag that this server didn't issue matches nothing (RFC 9110 §13.1.2).
 * Keeps only the highest revision in the list. That is enough: no client can have an ETag above the key's current
 * revision, so if any ETag in the list matches, the highest one does.
 */
static void parse_etag_list(struct bytes text, struct api_etag *tag)
{
    tag->given = true;
    if (text.size == 1 && text.data[0] == '*') tag->any = true;
    keep_newest_etag(text, tag); /* for a tag without quotes */
    const uint8_t *at = text.data, *end = at + text.size;
    while (at < end && (at = memchr(at, '"', (size_t)(end - at))) != NULL) {
        const uint8_t *first = at + 1, *last = memchr(first, '"', (size_t)(end - first));
        if (last == NULL) break;
        keep_newest_etag(bytes_of(first, (size_t)(last - first)), tag);
        at = last + 1;
    }
}

static bool read_condition(const struct http1_request *request, struct bytes text, const char *name,
                           struct api_etag *tag, struct buffer *why)
{
    if (request->method != HTTP1_GET && request->method != HTTP1_HEAD) return parse_etag(text, name, tag, why);
    parse_etag_list(text, tag);
    return true;
}

/* Finds If-Match and If-None-Match in a single pass over the headers. Speed matters, because every put and get calls
   this function. */
bool rest_read_condition(const struct http1_request *request, struct api_condition *out, struct buffer *why)
{
    static const char match[] = "if-match", none_match[] = "if-none-match";
    *out = (struct api_condition){.match = {.given = false}};
    for (size_t i = 0; i < request->header_count; i++) {
        const struct http1_header *header = &request->headers[i];
        bool good = true;
        if (header->name.size == strlen(match) && http1_equals(header->name, match)) {
            good = read_condition(request, header->value, "If-Match", &out->match, why);
        } else if (header->name.size == strlen(none_match) && http1_equals(header->name, none_match)) {
            good = read_condition(request, header->value, "If-None-Match", &out->none_match, why);
        }
        if (!good) return false;
    }
    return true;
}

bool rest_read_put_options(const struct http1_request *request, struct api_condition *condition,
                           struct api_lease *lease, struct buffer *why)
{
    *lease = (struct api_lease){.id = 0};
    if (!rest_read_condition(request, condition, why)) return false;
    if (request->query.size == 0) return true;

    if (!rest_read_number(request->query, "ttl", LESSOR_TTL_MAX_S, &lease->ttl_s, why)) return false;
    if (!rest_read_lease(request->query, &lease->id, why)) return false;
    return lease->id == 0 || lease->ttl_s == 0 ||
           buffer_fail(why, "\"ttl\" and \"lease\" are mutually exclusive; a key with a lease expires with that lease");
}

/* ---- short responses ---- */

enum api_wait rest_finish_put(struct api_call *call, const struct kv_result *result)
{
    if (result->error != ERR_OK) return api_fail_write(call, result);
    struct buffer body = {0};
    json_append_format(&body, "{'revision':%lu}", (uint64_t)result->revision);
    return api_reply_json(call, &body);
}

enum api_wait rest_reply_deleted(const struct api_call *call, bool deleted, store_revision revision)
{
    struct buffer body = {0};
    json_append_format(&body, "{'deleted':%hhd,'revision':%lu}", deleted, (uint64_t)revision);
    return api_reply_json(call, &body);
}
