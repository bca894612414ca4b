#include "client/response_text.h"

#include <inttypes.h>

#include "base/types.h"
#include "base/utf8.h"
#include "codec/json.h"
#include "codec/protobuf_message.h"

/* ---- fields of any message ---- */

/* Returns the number of values in a field, and points *at to the array of them. An absent submessage has no values. An
   absent number has the single value 0. */
static size_t field_values(const ProtobufCMessage *message, const ProtobufCFieldDescriptor *field, const uint8_t **at)
{
    const uint8_t *base = (const uint8_t *)message;
    *at = base + field->offset;
    if (protobuf_is_repeated(field)) {
        size_t count;
        memcpy(&count, base + field->quantifier_offset, sizeof count);
        memcpy(at, base + field->offset, sizeof *at);
        return count;
    }
    if ((field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0) {
        uint32_t chosen;
        memcpy(&chosen, base + field->quantifier_offset, sizeof chosen);
        if (chosen != field->id) return 0;
    }
    const void *pointer = *at;
    if (field->type == PROTOBUF_C_TYPE_MESSAGE) memcpy(&pointer, *at, sizeof pointer);
    return pointer != NULL;
}

static const ProtobufCMessage *message_at(const uint8_t *at)
{
    const ProtobufCMessage *message;
    memcpy(&message, at, sizeof message);
    return message;
}

static struct bytes text_at(const ProtobufCFieldDescriptor *field, const uint8_t *at)
{
    ProtobufCBinaryData binary;
    const char *string;
    if (field->type == PROTOBUF_C_TYPE_STRING) {
        memcpy(&string, at, sizeof string);
        return bytes_of_string(string);
    }
    memcpy(&binary, at, sizeof binary);
    return proto_bytes(binary);
}

static bool is_text_field(const ProtobufCFieldDescriptor *field)
{
    return field->type == PROTOBUF_C_TYPE_STRING || field->type == PROTOBUF_C_TYPE_BYTES;
}

static int64_t number_at(const ProtobufCFieldDescriptor *field, const uint8_t *at)
{
    int64_t large;
    int32_t small;
    if (protobuf_value_bytes(field) == sizeof large) {
        memcpy(&large, at, sizeof large);
        return large;
    }
    memcpy(&small, at, sizeof small);
    return field->type == PROTOBUF_C_TYPE_UINT32 ? (int64_t)(uint32_t)small : small;
}

static void append_field_number(const ProtobufCFieldDescriptor *field, int64_t number, struct buffer *out)
{
    if (field->type == PROTOBUF_C_TYPE_BOOL) {
        buffer_append_string(out, number != 0 ? "true" : "false");
    } else {
        buffer_append_format(out, field->type == PROTOBUF_C_TYPE_UINT64 ? "%" PRIu64 : "%" PRId64, number);
    }
}

static bool is_zero_field(const ProtobufCFieldDescriptor *field, const uint8_t *at)
{
    if (field->type == PROTOBUF_C_TYPE_MESSAGE) return false;
    return is_text_field(field) ? text_at(field, at).size == 0 : number_at(field, at) == 0;
}

/* Returns true if the field is a member or cluster id. Lease ids may also be named "ID", but they are signed, so the
   type check excludes them. */
static bool is_id_field(const ProtobufCFieldDescriptor *field)
{
    static const char *const names[] = {"cluster_id", "member_id", "ID", "memberID"};
    return field->type == PROTOBUF_C_TYPE_UINT64 &&
           text_find(field->name, names, ARRAY_COUNT(names)) < ARRAY_COUNT(names);
}

/* ---- JSON ---- */

static void json_value(const ProtobufCFieldDescriptor *field, const uint8_t *at, bool hex_ids, struct buffer *out)
{
    if (field->type == PROTOBUF_C_TYPE_MESSAGE) {
        response_text_json(message_at(at), hex_ids, out);
    } else if (field->type == PROTOBUF_C_TYPE_STRING) {
        json_append_format(out, "%.*s", JSON_BYTES(text_at(field, at)));
    } else if (field->type == PROTOBUF_C_TYPE_BYTES) {
        json_append_base64(out, text_at(field, at));
    } else if (hex_ids && is_id_field(field)) {
        json_append_format(out, "'%" PRIx64 "'", number_at(field, at));
    } else {
        append_field_number(field, number_at(field, at), out);
    }
}

static void json_list(const ProtobufCFieldDescriptor *field, const uint8_t *at, size_t count, bool hex_ids,
                      struct buffer *out)
{
    json_append_format(out, "[");
    for (size_t i = 0; i < count; i++) {
        json_append_format(out, ",");
        json_value(field, at + i * protobuf_value_bytes(field), hex_ids, out);
    }
    json_append_format(out, "]");
}

static void json_fields(const ProtobufCMessage *message, bool hex_ids, struct buffer *out)
{
    const ProtobufCMessageDescriptor *type = message->descriptor;
    for (unsigned i = 0; i < type->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &type->fields[i];
        const uint8_t *at;
        size_t count = field_values(message, field, &at);
        if (count == 0 || (!protobuf_is_repeated(field) && is_zero_field(field, at))) continue;
        json_append_format(out, ",%s:", field->name);
        if (protobuf_is_repeated(field)) {
            json_list(field, at, count, hex_ids, out);
        } else {
            json_value(field, at, hex_ids, out);
        }
    }
}

/* Appends the response header's fields inline, without an enclosing "header" object. */
static void json_header(const Etcdserverpb__ResponseHeader *header, struct buffer *out)
{
    if (header != NULL) json_fields(&header->base, false, out);
    json_append_format(out, ",");
}

static void json_keys(const Etcdserverpb__LeaseTimeToLiveResponse *lease, struct buffer *out)
{
    for (size_t i = 0; i < lease->n_keys; i++) {
        json_append_format(out, i == 0 ? "[" : ",");
        json_append_base64(out, proto_bytes(lease->keys[i]));
    }
    buffer_append_string(out, lease->n_keys > 0 ? "]" : "null");
}

/* Appends the JSON fields of a lease or watch response. etcdctl prints these from its Go client's own structs, whose
   fields differ from the protobuf message's. Returns false for all other responses. */
static bool json_of_library(const ProtobufCMessage *response, struct buffer *out)
{
    const ProtobufCMessageDescriptor *type = response->descriptor;
    if (type == &etcdserverpb__lease_grant_response__descriptor) {
        const Etcdserverpb__LeaseGrantResponse *lease = (const Etcdserverpb__LeaseGrantResponse *)response;
        json_header(lease->header, out);
        json_append_format(out, "'ID':%" PRId64 ",'TTL':%" PRId64 ",'Error':%s", lease->id, lease->ttl, lease->error);
    } else if (type == &etcdserverpb__lease_keep_alive_response__descriptor) {
        const Etcdserverpb__LeaseKeepAliveResponse *lease = (const Etcdserverpb__LeaseKeepAliveResponse *)response;
        json_header(lease->header, out);
        json_append_format(out, "'ID':%" PRId64 ",'TTL':%" PRId64, lease->id, lease->ttl);
    } else if (type == &etcdserverpb__lease_time_to_live_response__descriptor) {
        const Etcdserverpb__LeaseTimeToLiveResponse *lease = (const Etcdserverpb__LeaseTimeToLiveResponse *)response;
        json_header(lease->header, out);
        json_append_format(out, "'id':%" PRId64 ",'ttl':%" PRId64 ",'granted-ttl':%" PRId64 ",'keys':", lease->id,
                           lease->ttl, lease->grantedttl);
        json_keys(lease, out);
    } else if (type == &etcdserverpb__lease_leases_response__descriptor) {
        const Etcdserverpb__LeaseLeasesResponse *leases = (const Etcdserverpb__LeaseLeasesResponse *)response;
        json_header(leases->header, out);
        json_append_format(out, "'leases':[");
        for (size_t i = 0; i < leases->n_leases; i++)
            json_append_format(out, ",{'id':%" PRId64 "}", leases->leases[i]->id);
        json_append_format(out, "]");
    } else if (type == &etcdserverpb__watch_response__descriptor) {
        const Etcdserverpb__WatchResponse *watch = (const Etcdserverpb__WatchResponse *)response;
        json_append_format(out, "'Header':");
        static const Etcdserverpb__ResponseHeader none = ETCDSERVERPB__RESPONSE_HEADER__INIT;
        response_text_json(watch->header != NULL ? &watch->header->base : &none.base, false, out);
        json_append_format(out, ",'Events':[");
        for (size_t i = 0; i < watch->n_events; i++) {
            json_append_format(out, ",");
            response_text_json(&watch->events[i]->base, false, out);
        }
        json_append_format(out, "],'CompactRevision':%" PRId64 ",'Canceled':%hhd,'Created':%hhd,'CancelReason':%s",
                           watch->compact_revision, (bool)watch->canceled, (bool)watch->created, watch->cancel_reason);
    } else {
        return false;
    }
    return true;
}

void response_text_json(const ProtobufCMessage *response, bool hex_ids, struct buffer *out)
{
    bool wrapped = response->descriptor == &etcdserverpb__response_op__descriptor;
    json_append_format(out, wrapped ? "{'Response':{" : "{");
    if (!json_of_library(response, out)) json_fields(response, hex_ids, out);
    json_append_format(out, wrapped ? "}}" : "}");
}

/* ---- fields ---- */

enum field_form {
    FORM_LINE,     /* one line for each value */
    FORM_POSITIVE, /* no line if the value is 0 */
    FORM_LIST,     /* all values in one line, as [a b] */
    FORM_ROW,      /* all values in one line, as "a" "b" */
    FORM_PART,     /* a submessage; `text` prefixes the names of its fields */
    FORM_ENDPOINT, /* not a field: the endpoint that responded */
};

/* The fields in output order. Fields that aren't listed aren't printed. */
static const struct {
    const char *name, *text;
    enum field_form form;
} field_rows[] = {
    {"header", "", FORM_PART},
    {"cluster_id", "ClusterID", FORM_LINE},
    {"member_id", "MemberID", FORM_LINE},
    {"revision", "Revision", FORM_POSITIVE},
    {"raft_term", "RaftTerm", FORM_LINE},
    {"succeeded", "Succeeded", FORM_LINE},
    {"responses", "", FORM_PART},
    {"response_range", "", FORM_PART},
    {"response_put", "", FORM_PART},
    {"response_delete_range", "", FORM_PART},
    {"deleted", "Deleted", FORM_LINE},
    {"events", "", FORM_PART},
    {"type", "Type", FORM_LINE},
    {"prev_kv", "Prev", FORM_PART},
    {"prev_kvs", "Prev", FORM_PART},
    {"kv", "", FORM_PART},
    {"kvs", "", FORM_PART},
    {"more", "More", FORM_LINE},
    {"count", "Count", FORM_LINE},
    {"perm", "", FORM_PART},
    {"permType", "PermType", FORM_LINE},
    {"key", "Key", FORM_LINE},
    {"range_end", "RangeEnd", FORM_LINE},
    {"create_revision", "CreateRevision", FORM_LINE},
    {"mod_revision", "ModRevision", FORM_LINE},
    {"version", "Version", FORM_LINE},
    {"value", "Value", FORM_LINE},
    {"lease", "Lease", FORM_LINE},
    {"leases", "", FORM_PART},
    {"members", "", FORM_PART},
    {"alarms", "", FORM_PART},
    {"ID", "ID", FORM_LINE},
    {"TTL", "TTL", FORM_LINE},
    {"grantedTTL", "GrantedTTL", FORM_LINE},
    {"keys", "Key", FORM_LINE},
    {"name", "Name", FORM_LINE},
    {"peerURLs", "PeerURL", FORM_LINE},
    {"clientURLs", "ClientURL", FORM_LINE},
    {"memberID", "MemberID", FORM_LINE},
    {"alarm", "AlarmType", FORM_LINE},
    {"roles", "Roles", FORM_ROW},
    {"storageVersion", "StorageVersion", FORM_LINE},
    {"dbSize", "DBSize", FORM_LINE},
    {"dbSizeInUse", "DBSizeInUse", FORM_LINE},
    {"dbSizeQuota", "DBSizeQuota", FORM_LINE},
    {"leader", "Leader", FORM_LINE},
    {"isLearner", "IsLearner", FORM_LINE},
    {"raftIndex", "RaftIndex", FORM_LINE},
    {"raftAppliedIndex", "RaftAppliedIndex", FORM_LINE},
    {"errors", "Errors", FORM_LIST},
    {NULL, "Endpoint", FORM_ENDPOINT},
    {"hash", "Hash", FORM_LINE},
    {"hash_revision", "HashRevision", FORM_LINE},
    {"downgradeInfo", "Downgrade", FORM_PART},
    {"targetVersion", "TargetVersion", FORM_LINE},
    {"enabled", "Enabled", FORM_LINE},
};

static void fields_value(const ProtobufCFieldDescriptor *field, const uint8_t *at, bool hex_ids, struct buffer *out)
{
    if (is_text_field(field)) {
        response_text_quote(text_at(field, at), out);
        return;
    }
    int64_t number = number_at(field, at);
    bool is_lease =
        field->type == PROTOBUF_C_TYPE_INT64 && (strcmp(field->name, "ID") == 0 || strcmp(field->name, "lease") == 0);
    if (field->type == PROTOBUF_C_TYPE_ENUM) {
        const ProtobufCEnumValue *value = protobuf_c_enum_descriptor_get_value(field->descriptor, (int)number);
        buffer_append_string(out, value != NULL ? value->name : "UNKNOWN");
    } else if (hex_ids && (is_lease || is_id_field(field))) {
        buffer_append_format(out, is_lease ? "%016" PRIx64 : "%" PRIx64, number);
    } else {
        append_field_number(field, number, out);
    }
}

static void fields_line(const char *prefix, const char *text, const ProtobufCFieldDescriptor *field, const uint8_t *at,
                        bool hex_ids, struct buffer *out)
{
    /* Etcdctl prints two spaces before a permission type. */
    const char *gap = field->type == PROTOBUF_C_TYPE_ENUM && strcmp(text, "PermType") == 0 ? "  " : " ";
    buffer_append_format(out, "\"%s%s\" :%s", prefix, text, gap);
    fields_value(field, at, hex_ids, out);
    buffer_append_byte(out, '\n');
}

/* Appends all values of a field as one line. */
static void fields_list(const char *text, const ProtobufCFieldDescriptor *field, const uint8_t *at, size_t count,
                        bool quoted, struct buffer *out)
{
    buffer_append_format(out, quoted ? "\"%s\" :" : "\"%s\" : [", text);
    for (size_t i = 0; i < count; i++, at += protobuf_value_bytes(field)) {
        struct bytes item = text_at(field, at);
        if (quoted || i > 0) buffer_append_byte(out, ' ');
        if (quoted) {
            response_text_quote(item, out);
        } else {
            buffer_append(out, item.data, item.size);
        }
    }
    buffer_append_string(out, quoted ? "\n" : "]\n");
}

/* A message type's field for each of field_rows, or NULL. It is looked up once for all messages of a list. */
struct row_fields {
    const ProtobufCFieldDescriptor *of_row[ARRAY_COUNT(field_rows)];
};

static void find_row_fields(const ProtobufCMessageDescriptor *type, struct row_fields *out)
{
    for (size_t i = 0; i < ARRAY_COUNT(field_rows); i++) {
        const char *name = field_rows[i].name;
        out->of_row[i] = name != NULL ? protobuf_c_message_descriptor_get_field_by_name(type, name) : NULL;
    }
}

static void append_message_fields(const ProtobufCMessage *message, const struct row_fields *fields, const char *prefix,
                                  const char *endpoint, bool hex_ids, struct buffer *out)
{
    for (size_t i = 0; i < ARRAY_COUNT(field_rows); i++) {
        const char *text = field_rows[i].text;
        enum field_form form = field_rows[i].form;
        if (form == FORM_ENDPOINT) {
            if (endpoint != NULL) buffer_append_format(out, "\"%s\" : \"%s\"\n", text, endpoint);
            continue;
        }
        const ProtobufCFieldDescriptor *field = fields->of_row[i];
        if (field == NULL) continue;
        const uint8_t *at;
        size_t count = field_values(message, field, &at);
        if (form == FORM_LIST || form == FORM_ROW) {
            fields_list(text, field, at, count, form == FORM_ROW, out);
            continue;
        }
        struct row_fields parts;
        if (form == FORM_PART) find_row_fields(field->descriptor, &parts);
        for (size_t j = 0; j < count; j++, at += protobuf_value_bytes(field)) {
            if (form == FORM_PART) {
                append_message_fields(message_at(at), &parts, text, NULL, hex_ids, out);
            } else if (form != FORM_POSITIVE || number_at(field, at) > 0) {
                fields_line(prefix, text, field, at, hex_ids, out);
            }
        }
    }
    bool ends_empty = message->descriptor == &etcdserverpb__member__descriptor ||
                      message->descriptor == &etcdserverpb__alarm_member__descriptor;
    if (ends_empty || endpoint != NULL) buffer_append_byte(out, '\n');
}

void response_text_fields(const ProtobufCMessage *response, const char *endpoint, bool hex_ids, struct buffer *out)
{
    struct row_fields fields;
    find_row_fields(response->descriptor, &fields);
    append_message_fields(response, &fields, "", endpoint, hex_ids, out);
}

/* ---- quoted text ---- */

static bool is_plain_ascii(uint8_t byte)
{
    return byte >= ' ' && byte < 0x7f && byte != '"' && byte != '\\';
}

void response_text_quote(struct bytes text, struct buffer *out)
{
    static const char letters[] = "abtnvfr\"\\", meanings[] = "\a\b\t\n\v\f\r\"\\";
    buffer_append_byte(out, '"');
    while (text.size > 0) {
        size_t plain = 0;
        while (plain < text.size && is_plain_ascii(text.data[plain])) plain++;
        buffer_append(out, text.data, plain);
        text = bytes_of(text.data + plain, text.size - plain);
        if (text.size == 0) break;

        uint8_t byte = text.data[0];
        size_t size = utf8_character_bytes(text);
        const char *known = byte != 0 ? strchr(meanings, byte) : NULL;
        if (known != NULL) {
            buffer_append_byte(out, '\\');
            buffer_append_byte(out, (uint8_t)letters[known - meanings]);
        } else if (size == 0 || byte < ' ' || byte == 0x7f) {
            buffer_append_format(out, "\\x%02x", byte);
        } else {
            buffer_append(out, text.data, size);
        }
        size = size == 0 ? 1 : size;
        text = bytes_of(text.data + size, text.size - size);
    }
    buffer_append_byte(out, '"');
}
