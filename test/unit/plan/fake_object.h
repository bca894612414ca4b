/*
 * fake_object.h - encodes objects as Kubernetes' API server stores them, and finds fields in such values. It shares no
 * code with src/undo, and has its own copy of the field numbers of k8s.io/api.
 */
#ifndef CORACLE_TEST_FAKE_OBJECT_H
#define CORACLE_TEST_FAKE_OBJECT_H

#include "base/bytes.h"

#define FAKE_DELETION_S 1798117337 /* 2026-12-24T13:02:17Z; also when a Lease was renewed */
#define FAKE_OWNERS_MAX 2u

enum fake_encoding { AS_PROTOBUF, AS_JSON, AS_COMPRESSED_PROTOBUF, AS_COMPRESSED_JSON, AS_ENCRYPTED, AS_CBOR };

struct fake_owner {
    const char *api_version, *kind, *name, *uid;
};

/* A field that is NULL or 0 is left out. The strings are borrowed. */
struct fake_object {
    const char *path; /* such as "secrets/shop/db" */
    const char *uid;
    enum fake_encoding encoding;
    bool is_marked;
    int generation; /* stands for all fields that an undo doesn't read */
    struct fake_owner owners[FAKE_OWNERS_MAX];

    const char *policy, *old_policy, *claim_namespace, *claim_name, *claim_uid; /* of a volume */
    const char *volume_name;                                                    /* of a claim */
    const char *address, *second_address;                                       /* of a Service */
    int node_port, health_port;
    int replicas, first_ordinal; /* of a StatefulSet; 0 replicas are written, and -1 are left out */
    const char *when_scaled, *claim_template;
    const char *holder; /* of a Lease */
    int duration_s;
};

bool fake_is_readable(const struct fake_object *object);
bool fake_has_kind(const struct fake_object *object, const char *kind);
void fake_encode(const struct fake_object *object, struct buffer *out);

/* Append one protobuf field. fake_put_message empties `message`. */
void fake_put_number(struct buffer *out, unsigned field, uint64_t number);
void fake_put_text(struct buffer *out, unsigned field, const char *text);
void fake_put_message(struct buffer *out, unsigned field, struct buffer *message);

/* Append a frame of Kubernetes 1.38 with a correct checksum, and the body of a compressed one. */
void fake_put_frame(struct buffer *out, uint8_t algorithm, struct bytes body);
void fake_put_deflated(struct buffer *out, struct bytes plain);

struct fake_field {
    unsigned number;
    struct bytes encoded, content; /* with and without its tag and length */
};
/* Returns false at the end of the message. */
bool fake_next_field(struct reader *message, struct fake_field *out);
/* Returns the content of the last field with this number. Its `data` is NULL if there is none. */
struct bytes fake_find_field(struct bytes message, unsigned number);

/* Returns true if a readable volume has this policy and this annotation. `old_policy` is NULL for none. */
bool fake_volume_has(struct bytes value, const char *policy, const char *old_policy);

#endif
