/*
 * kubernetes_value.h - the layers around an object that Kubernetes' API server has stored. No I/O.
 *
 *      k8s:enc:PROVIDER:VERSION:KEY_NAME:…     encrypted, so nothing more can be read
 *      \0k8s ALGORITHM CRC32C BODY             a frame around one of the forms below; from Kubernetes 1.38 on, optionally
 *      k8s\0 ENVELOPE                          protobuf, the default for built-in kinds
 *      {…                                      JSON, the default for custom resources
 *      \xd9\xd9\xf7 …                          CBOR, optionally for custom resources; it isn't read
 *
 * Sources: pkg/runtime/serializer in k8s.io/apimachinery, and pkg/storage/value in k8s.io/apiserver.
 */
#ifndef CORACLE_PLAN_KUBERNETES_VALUE_H
#define CORACLE_PLAN_KUBERNETES_VALUE_H

#include "base/arena.h"
#include "base/bytes.h"

#define KUBERNETES_PROTOBUF_MAGIC bytes_of("k8s", sizeof "k8s") /* with the NUL */

enum kubernetes_format {
    KUBERNETES_UNKNOWN_FORMAT, /* also a corrupt frame */
    KUBERNETES_PROTOBUF,
    KUBERNETES_JSON,
    KUBERNETES_CBOR,
    KUBERNETES_ENCRYPTED,
};

/* Accepts any bytes. For protobuf, sets *content to the envelope, and for JSON to the text. That is a part of `value`, or
   is in `arena`. */
enum kubernetes_format kubernetes_unwrap(struct bytes value, struct arena *arena, struct bytes *content);

/* Returns true if the value begins in a way that only Kubernetes' values do. JSON and CBOR don't. */
bool kubernetes_value_has_magic(struct bytes value);

/* Returns the start of an encrypted value, up to and including the name of its key. Returns nothing for other values. */
struct bytes kubernetes_encryption_header(struct bytes value);

#endif
