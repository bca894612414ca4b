/*
 * key_value.h - decodes etcd's mvccpb.KeyValue without copying. Its database and its watch events have one for each
 * version of a key.
 */
#ifndef CORACLE_ETCD_FILES_KEY_VALUE_H
#define CORACLE_ETCD_FILES_KEY_VALUE_H

#include "base/bytes.h"

struct etcd_key_value {
    struct bytes key, value; /* views into the message */
    uint64_t create_revision, mod_revision, version, lease;
    bool has_wrong_wire_type; /* one of these fields had it, and was skipped; etcd rejects such a message */
};

/* Returns false if the message is malformed. */
bool etcd_key_value_read(struct bytes message, struct etcd_key_value *out);

#endif
