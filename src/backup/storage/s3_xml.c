#define _GNU_SOURCE 1
#include "backup/storage/s3_xml.h"

#include <stdio.h>
#include <stdlib.h>

#include "backup/storage/storage.h"
#include "base/types.h"

/* Moves `rest` behind the next tag, and returns where that begins. Returns NULL if there is none. */
static const uint8_t *pass_tag(struct bytes *rest, const char *opening, const char *name)
{
    char tag[64];
    size_t size = (size_t)snprintf(tag, sizeof tag, "%s%s>", opening, name);
    const uint8_t *found = rest->size == 0 ? NULL : memmem(rest->data, rest->size, tag, size);
    if (found != NULL) *rest = bytes_of(found + size, rest->size - (size_t)(found - rest->data) - size);
    return found;
}

static bool next_element(struct bytes *rest, const char *name, struct bytes *content)
{
    if (pass_tag(rest, "<", name) == NULL) return false;
    const uint8_t *start = rest->data, *end = pass_tag(rest, "</", name);
    if (end != NULL) *content = bytes_of(start, (size_t)(end - start));
    return end != NULL;
}

static char next_character(struct reader *reader)
{
    static const struct {
        const char *escape;
        char character;
    } escapes[] = {{"&amp;", '&'},   {"&lt;", '<'},  {"&gt;", '>'},  {"&quot;", '"'},
                   {"&apos;", '\''}, {"&#34;", '"'}, {"&#39;", '\''}};
    for (size_t i = 0; *reader->at == '&' && i < ARRAY_COUNT(escapes); i++) {
        size_t size = strlen(escapes[i].escape);
        if (reader_left(reader) < size || memcmp(reader->at, escapes[i].escape, size) != 0) continue;
        reader->at += size;
        return escapes[i].character;
    }
    uint8_t byte = reader_u8(reader);
    return byte >= ' ' && byte <= '~' ? (char)byte : '?';
}

bool s3_xml_text(struct bytes xml, const char *name, char *out, size_t size)
{
    struct bytes content = {0};
    bool found = next_element(&xml, name, &content);
    struct reader reader = reader_of(content);
    size_t count = 0;
    while (reader_left(&reader) > 0 && count + 1 < size) out[count++] = next_character(&reader);
    found = found && reader_left(&reader) == 0;
    out[found ? count : 0] = '\0';
    return found;
}

static bool read_object(struct bytes object, const char *folder, struct target_listing *out)
{
    char key[1025], size[20]; /* S3's longest key; digits that can't overflow */
    if (!s3_xml_text(object, "Size", size, sizeof size) || size[0] == '\0' ||
        size[strspn(size, "0123456789")] != '\0') {
        return false;
    }
    if (!s3_xml_text(object, "Key", key, sizeof key)) return false;
    if (strncmp(key, folder, strlen(folder)) == 0 && storage_name_matches(key + strlen(folder), "", "")) {
        storage_add_file(out, key + strlen(folder), strtoull(size, NULL, 10));
    }
    return true;
}

bool s3_xml_listing(struct bytes xml, const char *folder, struct target_listing *out, char next[static S3_TOKEN_BYTES])
{
    char truncated[sizeof "false"];
    struct bytes end = xml, object;
    next[0] = '\0';
    if (pass_tag(&end, "</", "ListBucketResult") == NULL) return false;
    s3_xml_text(xml, "IsTruncated", truncated, sizeof truncated);
    if (strcmp(truncated, "true") == 0) s3_xml_text(xml, "NextContinuationToken", next, S3_TOKEN_BYTES);
    if (next[0] == '\0' && strcmp(truncated, "false") != 0) return false;
    size_t count_before = out->count;
    while (next_element(&xml, "Contents", &object)) {
        if (read_object(object, folder, out)) continue;
        out->count = count_before;
        return false;
    }
    return true;
}
