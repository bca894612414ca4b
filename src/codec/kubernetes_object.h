/*
 * kubernetes_object.h - reads the UID of a stored Kubernetes object, and whether it is marked for deletion. It reads
 * nothing else of an object, so it depends on no kind's schema.
 *
 * The API server stores built-in kinds as protobuf, after the four bytes "k8s\0", and custom resources as JSON. An
 * encrypted value begins with "k8s:enc:PROVIDER:VERSION:KEY_NAME:". Source: k8s.io/apimachinery/pkg/runtime/serializer,
 * and k8s.io/apiserver/pkg/storage/value.
 */
#ifndef CORACLE_CODEC_KUBERNETES_OBJECT_H
#define CORACLE_CODEC_KUBERNETES_OBJECT_H

#include "base/bytes.h"

/* Kubernetes' UIDs are UUIDs, which have 36 characters. */
#define KUBERNETES_UID_BYTES 64u

struct kubernetes_metadata {
    /* False if the value is encrypted, is in another format, or has no UID. The other fields are then zero. */
    bool is_readable;
    char uid[KUBERNETES_UID_BYTES];
    /* The object has a deletionTimestamp: its deletion has begun, and waits for finalizers. */
    bool is_marked;
    int64_t deletion_s; /* that timestamp, as a Unix time */
};

/* Accepts any bytes. */
struct kubernetes_metadata kubernetes_read_metadata(struct bytes value);

/* Returns the start of an encrypted value, up to and including the name of its key. Returns nothing for other values. */
struct bytes kubernetes_encryption_header(struct bytes value);

#endif
