#include "api/credentials.h"

#include "codec/base64.h"

struct credentials credentials_of(struct bytes header)
{
    if (header.size == 0) return (struct credentials){.kind = CREDENTIALS_NONE};
    enum credentials_kind kind = bytes_skip_ignoring_case(&header, "basic ") ? CREDENTIALS_PASSWORD : CREDENTIALS_TOKEN;
    if (kind == CREDENTIALS_TOKEN) bytes_skip_ignoring_case(&header, "bearer ");
    return (struct credentials){.kind = kind, .text = header};
}

bool credentials_decode(struct bytes text, struct buffer *out, struct bytes *name, struct bytes *password)
{
    if (!base64_decode_any(text, out)) return false;
    const uint8_t *colon = out->size > 0 ? memchr(out->data, ':', out->size) : NULL;
    if (colon == NULL) return false;
    *name = bytes_of(out->data, (size_t)(colon - out->data));
    *password = bytes_of(colon + 1, out->size - name->size - 1);
    return true;
}
