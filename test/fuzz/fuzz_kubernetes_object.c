/* Reads any bytes as the value of a Kubernetes object, and as its key. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "codec/kubernetes_object.h"
#include "undo/kubernetes_keys.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes input = bytes_of(data, size);
    struct kubernetes_metadata metadata = kubernetes_read_metadata(input);
    CHECK(metadata.is_readable == (metadata.uid[0] != '\0') && metadata.uid[KUBERNETES_UID_BYTES - 1] == '\0');
    CHECK(metadata.is_readable || !metadata.is_marked);

    struct bytes header = kubernetes_encryption_header(input);
    CHECK(bytes_has_prefix(input, header) && !(header.size > 0 && metadata.is_readable));
    if (size == 0) return 0;

    struct kubernetes_path path = kubernetes_split_path(input);
    CHECK(size - (path.kind.size + path.namespace.size + path.name.size) <= 1); /* only a slash may be left over */
    if (kubernetes_is_defined_by(&path, path.name)) CHECK(path.kind.size == path.name.size + 1);
    return 0;
}
