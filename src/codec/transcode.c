#include "codec/transcode.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/protobuf_wire.h"
#include "base/work.h"
#include "codec/base64.h"
#include "codec/json.h"
#include "codec/protobuf_message.h"

/* ---- JSON to protobuf ---- */

/* A submessage's length precedes its content, but is known only afterward. So headers (tag and length) are collected
   separately and merged in at the end. Each byte is then copied once, regardless of nesting depth. */
struct submessage_header {
    size_t offset; /* where the header belongs in `content` */
    uint32_t field_number;
    size_t size; /* of the submessage, including nested headers */
};

struct json_transcoder {
    struct buffer content; /* the message without submessage headers */
    struct submessage_header *headers;
    size_t header_count, header_capacity;
    size_t header_bytes;   /* encoded size of the headers of completed submessages */
    struct buffer decoded; /* scratch buffer for base64 decoding */
    bool is_strict;
    struct buffer *problem;
};

static bool reject_json_field(struct json_transcoder *encoder, const ProtobufCFieldDescriptor *field, const char *what)
{
    if (encoder->problem != NULL) buffer_append_format(encoder->problem, "the field %s %s", field->name, what);
    return false;
}

/* Parses a number, or a string that contains one. Returns false unless it fits the field's type exactly. */
static bool read_json_integer(const ProtobufCFieldDescriptor *field, const json_t *value, uint64_t *out)
{
    *out = (uint64_t)json_integer_value(value);
    bool negative = json_integer_value(value) < 0;
    uint64_t magnitude = negative ? -*out : *out;
    if (!json_is_integer(value)) {
        const char *spelling = json_number_text(value);
        struct bytes text = spelling != NULL ? bytes_of_string(spelling) : json_bytes(value);
        if (!json_integer_of_text(text, &negative, &magnitude)) return false;
        *out = negative ? -magnitude : magnitude;
    }

    uint64_t max = protobuf_value_bytes(field) == sizeof(uint64_t) ? UINT64_MAX : UINT32_MAX;
    bool is_unsigned = field->type == PROTOBUF_C_TYPE_UINT32 || field->type == PROTOBUF_C_TYPE_UINT64;
    return is_unsigned ? !negative && magnitude <= max : magnitude - negative <= max / 2;
}

static bool encode_json_object(struct json_transcoder *encoder, const ProtobufCMessageDescriptor *type, json_t *object);

static bool encode_submessage(struct json_transcoder *encoder, const ProtobufCFieldDescriptor *field, json_t *object)
{
    if (!json_is_object(object)) return reject_json_field(encoder, field, "is not an object");
    MEM_GROW(encoder->headers, encoder->header_count, encoder->header_capacity);
    size_t index = encoder->header_count++, offset = encoder->content.size, begin = offset + encoder->header_bytes;
    if (!encode_json_object(encoder, field->descriptor, object)) return false;

    size_t size = encoder->content.size + encoder->header_bytes - begin;
    encoder->headers[index] = (struct submessage_header){.offset = offset, .field_number = field->id, .size = size};
    encoder->header_bytes += protobuf_size_message(field->id, size) - size;
    return true;
}

/* Encodes a singular field, or one item of a list. */
static bool encode_json_value(struct json_transcoder *encoder, const ProtobufCFieldDescriptor *field, json_t *value)
{
    struct bytes text = json_bytes(value);
    uint64_t number = json_is_true(value);
    if (field->type == PROTOBUF_C_TYPE_MESSAGE) return encode_submessage(encoder, field, value);
    if (field->type == PROTOBUF_C_TYPE_STRING) {
        if (text.data == NULL) return reject_json_field(encoder, field, "is not a string");
    } else if (field->type == PROTOBUF_C_TYPE_BYTES) {
        if (text.data == NULL) return reject_json_field(encoder, field, "is not a base64 string");
        buffer_clear(&encoder->decoded);
        if (!base64_decode_any(text, &encoder->decoded))
            return reject_json_field(encoder, field, "is not valid base64");
        text = buffer_bytes(&encoder->decoded);
    } else if (field->type == PROTOBUF_C_TYPE_BOOL) {
        if (!json_is_boolean(value)) return reject_json_field(encoder, field, "is not a boolean");
    } else if (field->type == PROTOBUF_C_TYPE_ENUM && text.data != NULL) {
        const ProtobufCEnumValue *named =
            protobuf_c_enum_descriptor_get_value_by_name(field->descriptor, json_text(value));
        if (named == NULL || strlen(named->name) != text.size) /* an unknown name counts as absent */
            return !encoder->is_strict || reject_json_field(encoder, field, "has an unknown value");
        number = (uint64_t)(int64_t)named->value;
    } else if (!read_json_integer(field, value, &number)) {
        bool is_enum = field->type == PROTOBUF_C_TYPE_ENUM;
        return reject_json_field(encoder, field,
                                 is_enum ? "is not a valid enum name or number"
                                         : "is not an integer in the range of its type");
    }

    bool keeps_default = protobuf_is_repeated(field) || protobuf_is_oneof(field);
    if (protobuf_is_number(field)) {
        if (keeps_default || number != 0) protobuf_append_number_present(&encoder->content, field->id, number);
    } else if (keeps_default || text.size > 0) {
        protobuf_append_bytes_present(&encoder->content, field->id, text);
    }
    return true;
}

/* Returns true if `name` equals `field_name` or its camelCase form, such as "rangeEnd" for "range_end". */
static bool matches_field_name(const char *field_name, const char *name)
{
    if (strcmp(name, field_name) == 0) return true;
    for (const char *c = field_name; *c != '\0'; c++) {
        bool is_upper = c > field_name && c[-1] == '_' && *c >= 'a' && *c <= 'z';
        if (*c != '_' && *name++ != (is_upper ? *c - 'a' + 'A' : *c)) return false;
    }
    return *name == '\0';
}

static bool encode_json_object(struct json_transcoder *encoder, const ProtobufCMessageDescriptor *type, json_t *object)
{
    CHECK(type->n_fields <= 64);
    uint64_t seen = 0, excluded = 0; /* one bit for each field */
    const char *name;
    json_t *value;
    json_object_foreach (object, name, value) {
        unsigned index = 0;
        while (index < type->n_fields && !matches_field_name(type->fields[index].name, name)) index++;
        if (index == type->n_fields && encoder->is_strict)
            return buffer_fail(encoder->problem, "%s has no field \"%.100s\"", type->short_name, name);
        if (index == type->n_fields) continue;

        const ProtobufCFieldDescriptor *field = &type->fields[index];
        if (seen >> index & 1) return reject_json_field(encoder, field, "occurs twice");
        seen |= (uint64_t)1 << index;
        if (json_is_null(value)) continue;
        if (excluded >> index & 1)
            return reject_json_field(encoder, field, "conflicts with another field of the same oneof");
        excluded |= protobuf_oneof_members(type, field);

        if (!protobuf_is_repeated(field)) {
            if (!encode_json_value(encoder, field, value)) return false;
            continue;
        }
        if (!json_is_array(value)) return reject_json_field(encoder, field, "is not an array");
        for (size_t i = 0; i < json_array_size(value); i++) {
            if (!encode_json_value(encoder, field, json_array_get(value, i))) return false;
        }
    }
    return true;
}

static bool encode_json_root(struct json_transcoder *encoder, const ProtobufCMessageDescriptor *type, json_t *root,
                             struct buffer *out)
{
    if (root != NULL && !json_is_object(root) && encoder->problem != NULL)
        buffer_append_string(encoder->problem, "expected a JSON object");
    bool good = json_is_object(root) && encode_json_object(encoder, type, root);

    for (size_t i = 0, offset = 0; good && i <= encoder->header_count; i++) {
        const struct submessage_header *submessage_header = i < encoder->header_count ? &encoder->headers[i] : NULL;
        size_t end = submessage_header != NULL ? submessage_header->offset : encoder->content.size;
        if (end > offset) buffer_append(out, encoder->content.data + offset, end - offset);
        if (submessage_header != NULL)
            protobuf_append_message_header(out, submessage_header->field_number, submessage_header->size);
        offset = end;
    }
    buffer_free(&encoder->content);
    buffer_free(&encoder->decoded);
    mem_free(encoder->headers);
    return good;
}

bool transcode_from_json(const ProtobufCMessageDescriptor *type, struct bytes text, size_t *used_bytes,
                         struct buffer *out, struct buffer *problem)
{
    struct arena arena = {0};
    json_t *root = json_parse_request(text, used_bytes, &arena, problem);
    bool good = encode_json_root(&(struct json_transcoder){.problem = problem}, type, root, out);
    arena_free(&arena);
    return good;
}

bool transcode_from_json_strictly(const ProtobufCMessageDescriptor *type, json_t *root, struct buffer *out,
                                  struct buffer *problem)
{
    return encode_json_root(&(struct json_transcoder){.is_strict = true, .problem = problem}, type, root, out);
}

/* ---- protobuf to JSON; the message is validated first, so writing can't fail ---- */

#define FIELDS_MAX 32u

static void write_json_name(struct buffer *out, const char *name)
{
    buffer_append_byte(out, '"');
    buffer_append_string(out, name);
    buffer_append_byte(out, '"');
}

static void write_json_number(struct buffer *out, const ProtobufCFieldDescriptor *field, uint64_t value)
{
    bool is_64 = protobuf_value_bytes(field) == sizeof(uint64_t);
    if (!is_64) value = field->type == PROTOBUF_C_TYPE_UINT32 ? (uint32_t)value : (uint64_t)(int32_t)value;
    bool negative = field->type != PROTOBUF_C_TYPE_UINT64 && (int64_t)value < 0;
    if (is_64) buffer_append_byte(out, '"');
    if (negative) buffer_append_byte(out, '-');
    buffer_append_decimal(out, negative ? -value : value);
    if (is_64) buffer_append_byte(out, '"');
}

static bool is_default_value(const ProtobufCFieldDescriptor *field, const struct protobuf_field *read)
{
    if (field->type == PROTOBUF_C_TYPE_MESSAGE || protobuf_is_oneof(field)) return false;
    if (!protobuf_is_number(field)) return read->bytes.size == 0;
    bool is_truncated = protobuf_value_bytes(field) == sizeof(uint32_t) && field->type != PROTOBUF_C_TYPE_BOOL;
    return (is_truncated ? (uint32_t)read->value : read->value) == 0;
}

/* Writes what precedes a value: only a comma if the field's array is already open, otherwise also the field's name. */
static void begin_json_value(struct buffer *out, struct transcode_parts *object, const ProtobufCFieldDescriptor *field)
{
    if (object->list != NULL && object->list != field) buffer_append_byte(out, ']');
    buffer_append_byte(out, object->begun ? ',' : '{');
    if (object->list == field) return;

    write_json_name(out, field->name);
    buffer_append_string(out, protobuf_is_repeated(field) ? ":[" : ":");
    *object = (struct transcode_parts){.begun = true, .list = protobuf_is_repeated(field) ? field : NULL};
}

static void write_json_fields(struct buffer *out, struct transcode_parts *object,
                              const ProtobufCMessageDescriptor *type, struct bytes message);

static void write_json_value(struct buffer *out, struct transcode_parts *object, const ProtobufCFieldDescriptor *field,
                             const struct protobuf_field *read)
{
    const ProtobufCEnumValue *named = NULL;
    if (field->type == PROTOBUF_C_TYPE_ENUM) {
        named = protobuf_c_enum_descriptor_get_value(field->descriptor, (int32_t)read->value);
    }
    begin_json_value(out, object, field);
    if (field->type == PROTOBUF_C_TYPE_MESSAGE) {
        struct transcode_parts inner = {0};
        write_json_fields(out, &inner, field->descriptor, read->bytes);
        transcode_parts_end(&inner, out);
    } else if (field->type == PROTOBUF_C_TYPE_STRING) {
        json_append_format(out, "%.*s", JSON_BYTES(read->bytes));
    } else if (field->type == PROTOBUF_C_TYPE_BYTES) {
        json_append_base64(out, read->bytes);
    } else if (field->type == PROTOBUF_C_TYPE_BOOL) {
        buffer_append_string(out, read->value != 0 ? "true" : "false");
    } else if (named != NULL) {
        write_json_name(out, named->name);
    } else {
        write_json_number(out, field, read->value);
    }
}

static void write_json_array(struct buffer *out, struct transcode_parts *object, const ProtobufCFieldDescriptor *field,
                             struct bytes message)
{
    struct protobuf_field read;
    for (struct protobuf_reader reader = protobuf_reader_of(message); protobuf_next(&reader, &read);) {
        if (protobuf_field_number(&read) != field->id) continue;
        struct protobuf_reader packed = protobuf_reader_of(read.bytes);
        bool is_packed = protobuf_is_number(field) && protobuf_field_type(&read) == PROTOBUF_BYTES;
        while (is_packed && protobuf_next_packed(&packed, &read.value)) write_json_value(out, object, field, &read);
        if (!is_packed) write_json_value(out, object, field, &read);
    }
}

/* Writes the fields in field number order, regardless of their order in the message. For a singular field or a oneof,
   the last value wins. */
static void write_json_fields(struct buffer *out, struct transcode_parts *object,
                              const ProtobufCMessageDescriptor *type, struct bytes message)
{
    CHECK(type->n_fields <= FIELDS_MAX);
    struct protobuf_field read, last[FIELDS_MAX];
    uint64_t present = 0; /* one bit for each field */
    for (struct protobuf_reader reader = protobuf_reader_of(message); protobuf_next(&reader, &read);) {
        const ProtobufCFieldDescriptor *field =
            protobuf_c_message_descriptor_get_field(type, protobuf_field_number(&read));
        if (field == NULL) continue;
        present = (present & ~protobuf_oneof_members(type, field)) | (uint64_t)1 << (field - type->fields);
        last[field - type->fields] = read;
    }

    for (unsigned i = 0; i < type->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &type->fields[i];
        if ((present >> i & 1) == 0) continue;
        if (protobuf_is_repeated(field)) {
            write_json_array(out, object, field, message);
        } else if (!is_default_value(field, &last[i])) {
            write_json_value(out, object, field, &last[i]);
        }
    }
}

bool transcode_part_to_json(const ProtobufCMessageDescriptor *type, struct transcode_parts *parts, struct bytes part,
                            struct buffer *out, struct buffer *problem)
{
    work_add(part.size * WORK_JSON_BYTE);
    if (!protobuf_is_well_formed(type, part, problem)) return false;
    write_json_fields(out, parts, type, part);
    return true;
}

void transcode_parts_end(struct transcode_parts *parts, struct buffer *out)
{
    if (parts->list != NULL) buffer_append_byte(out, ']');
    buffer_append_string(out, parts->begun ? "}" : "{}");
}

bool transcode_to_json(const ProtobufCMessageDescriptor *type, struct bytes message, struct buffer *out,
                       struct buffer *problem)
{
    struct transcode_parts parts = {0};
    if (!transcode_part_to_json(type, &parts, message, out, problem)) return false;
    transcode_parts_end(&parts, out);
    return true;
}
