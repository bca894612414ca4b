/* ---- protobuf to JSON; the message is validated first, so writing can't fail ---- */
#include "base/check.h"
#include "base/protobuf_wire.h"
#include "base/work.h"
#include "codec/base64.h"
#include "codec/json.h"
#include "codec/protobuf_message.h"
#include "codec/transcode.h"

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

/* Writes what comes before a value: a comma within the open list, or else the field's name. */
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
        json_write_string(out, read->bytes);
    } else if (field->type == PROTOBUF_C_TYPE_BYTES) {
        buffer_append_byte(out, '"');
        base64_encode(read->bytes, out);
        buffer_append_byte(out, '"');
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
