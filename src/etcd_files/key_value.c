#include "etcd_files/key_value.h"

#include "base/protobuf_wire.h"

enum key_value_field { KEY = 1, CREATE_REVISION, MOD_REVISION, VERSION, VALUE, LEASE };

bool etcd_key_value_read(struct bytes message, struct etcd_key_value *out)
{
    *out = (struct etcd_key_value){0};
    struct protobuf_reader reader = protobuf_reader_of(message);
    struct protobuf_field field;
    while (protobuf_next(&reader, &field)) {
        switch (field.tag) {
        case PROTOBUF_TAG(KEY, PROTOBUF_BYTES):
            out->key = field.bytes;
            break;
        case PROTOBUF_TAG(CREATE_REVISION, PROTOBUF_VARINT):
            out->create_revision = field.value;
            break;
        case PROTOBUF_TAG(MOD_REVISION, PROTOBUF_VARINT):
            out->mod_revision = field.value;
            break;
        case PROTOBUF_TAG(VERSION, PROTOBUF_VARINT):
            out->version = field.value;
            break;
        case PROTOBUF_TAG(VALUE, PROTOBUF_BYTES):
            out->value = field.bytes;
            break;
        case PROTOBUF_TAG(LEASE, PROTOBUF_VARINT):
            out->lease = field.value;
            break;
        default:
            if (protobuf_field_number(&field) <= LEASE) out->has_wrong_wire_type = true;
        }
    }
    return !reader.failed;
}
