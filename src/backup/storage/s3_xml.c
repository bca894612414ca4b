#include "backup/storage/s3_xml.h"

#include <ctype.h>
#include <expat.h>
#include <limits.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/types.h"

#define DEPTH_MAX 16u
#define NAMESPACE_SEPARATOR '|'

struct document {
    /* Called for each end tag. `depth` is 1 for the root. Returns false to reject the document. */
    bool (*on_element)(struct document *document, const char *name, const char *text);
    XML_Parser parser;
    unsigned depth;
    struct buffer text; /* the character data since the last tag */
};

static void XMLCALL document_on_start(void *user, const XML_Char *name, const XML_Char **attributes)
{
    (void)name, (void)attributes;
    struct document *document = user;
    buffer_clear(&document->text);
    if (++document->depth > DEPTH_MAX) XML_StopParser(document->parser, XML_FALSE);
}

static void XMLCALL document_on_text(void *user, const XML_Char *text, int size)
{
    struct buffer *out = &((struct document *)user)->text;
    buffer_reserve(out, (size_t)size);
    for (int i = 0; i < size; i++) out->data[out->size++] = text[i] >= ' ' && text[i] <= '~' ? (uint8_t)text[i] : '?';
}

static void XMLCALL document_on_end(void *user, const XML_Char *name)
{
    struct document *document = user;
    const char *separator = strrchr(name, NAMESPACE_SEPARATOR);
    if (!document->on_element(document, separator != NULL ? separator + 1 : name, buffer_string(&document->text))) {
        XML_StopParser(document->parser, XML_FALSE);
    }
    buffer_clear(&document->text);
    document->depth--;
}

static void XMLCALL document_on_doctype(void *user, const XML_Char *name, const XML_Char *system_id,
                                        const XML_Char *public_id, int has_subset)
{
    (void)name, (void)system_id, (void)public_id, (void)has_subset;
    XML_StopParser(((struct document *)user)->parser, XML_FALSE);
}

static bool document_parse(struct document *document, struct bytes xml)
{
    /* Skip leading whitespace, which a server may send to keep the connection open while it completes a multipart
       upload. */
    while (xml.size > 0 && isspace(xml.data[0])) xml = bytes_of(xml.data + 1, xml.size - 1);
    if (xml.size == 0 || xml.size > INT_MAX) return false;

    XML_Parser parser = document->parser = XML_ParserCreateNS(NULL, NAMESPACE_SEPARATOR);
    CHECK(parser != NULL);
    XML_SetUserData(parser, document);
    XML_SetElementHandler(parser, document_on_start, document_on_end);
    XML_SetCharacterDataHandler(parser, document_on_text);
    XML_SetStartDoctypeDeclHandler(parser, document_on_doctype);
    bool is_valid = XML_Parse(parser, (const char *)xml.data, (int)xml.size, XML_TRUE) == XML_STATUS_OK;
    XML_ParserFree(parser);
    buffer_free(&document->text);
    return is_valid;
}

static bool copy_if_it_fits(char *out, size_t size, const char *text)
{
    bool fits = strlen(text) < size;
    strcpy(out, fits ? text : "");
    return fits;
}

struct s3_xml_search {
    struct document document;
    const char *name;
    char *out;
    size_t size;
    bool is_found;
};

static bool search_on_element(struct document *document, const char *name, const char *text)
{
    struct s3_xml_search *search = CONTAINER_OF(document, struct s3_xml_search, document);
    if (search->is_found || strcmp(name, search->name) != 0) return true;
    search->is_found = true;
    return copy_if_it_fits(search->out, search->size, text);
}

bool s3_xml_text(struct bytes xml, const char *name, char *out, size_t size)
{
    struct s3_xml_search search = {.document.on_element = search_on_element, .name = name, .out = out, .size = size};
    bool is_found = document_parse(&search.document, xml) && search.is_found;
    if (!is_found) out[0] = '\0';
    return is_found;
}

struct s3_listing_page {
    struct document document;
    const char *key_prefix;
    struct target_listing *listing;
    bool has_encoded_keys;
    char truncated[sizeof "false"], *next;

    /* The current <Contents>. */
    char key[3 * 1024 + 1]; /* S3's longest key, percent-encoded */
    char size[20];          /* at most 19 digits, so the value can't overflow */
};

/* Percent-decodes in place. %00 becomes '?', so that a NUL can't truncate an unrelated object key to a valid file
   name. */
static void percent_decode(char *text)
{
    char *out = text;
    for (const char *at = text; *at != '\0'; at++, out++) {
        *out = *at;
        if (at[0] != '%' || !isxdigit((unsigned char)at[1]) || !isxdigit((unsigned char)at[2])) continue;
        long byte = strtol((char[]){at[1], at[2], '\0'}, NULL, 16);
        *out = byte == 0 ? '?' : (char)byte;
        at += 2;
    }
    *out = '\0';
}

static bool page_add_object(struct s3_listing_page *page)
{
    if (page->key[0] == '\0' || page->size[0] == '\0' || page->size[strspn(page->size, "0123456789")] != '\0') {
        return false;
    }
    if (page->has_encoded_keys) percent_decode(page->key);
    size_t prefix_size = strlen(page->key_prefix);
    if (strncmp(page->key, page->key_prefix, prefix_size) == 0 &&
        storage_name_matches(page->key + prefix_size, "", "")) {
        storage_add_file(page->listing, page->key + prefix_size, strtoull(page->size, NULL, 10));
    }
    return true;
}

static bool page_on_element(struct document *document, const char *name, const char *text)
{
    struct s3_listing_page *page = CONTAINER_OF(document, struct s3_listing_page, document);
    if (document->depth == 1) return strcmp(name, "ListBucketResult") == 0;
    if (document->depth == 3 && strcmp(name, "Key") == 0) return copy_if_it_fits(page->key, sizeof page->key, text);
    if (document->depth == 3 && strcmp(name, "Size") == 0) return copy_if_it_fits(page->size, sizeof page->size, text);
    if (document->depth != 2) return true;

    if (strcmp(name, "IsTruncated") == 0) return copy_if_it_fits(page->truncated, sizeof page->truncated, text);
    if (strcmp(name, "NextContinuationToken") == 0)
        return copy_if_it_fits(page->next, S3_CONTINUATION_TOKEN_BYTES, text);
    bool is_valid = strcmp(name, "Contents") != 0 || page_add_object(page);
    page->key[0] = page->size[0] = '\0';
    return is_valid;
}

bool s3_xml_listing(struct bytes xml, const char *key_prefix, struct target_listing *out,
                    char next[static S3_CONTINUATION_TOKEN_BYTES])
{
    char encoding[sizeof "url"], token[S3_CONTINUATION_TOKEN_BYTES] = "";
    /* Find EncodingType in a separate pass. It is needed to decode the object keys, but may come after them in the
       document. */
    s3_xml_text(xml, "EncodingType", encoding, sizeof encoding);
    struct s3_listing_page page = {.document.on_element = page_on_element,
                                   .key_prefix = key_prefix,
                                   .listing = out,
                                   .has_encoded_keys = strcmp(encoding, "url") == 0,
                                   .next = token};
    size_t count_before = out->count;
    bool is_valid = document_parse(&page.document, xml);

    bool is_last = strcmp(page.truncated, "false") == 0;
    is_valid = is_valid && (is_last || (strcmp(page.truncated, "true") == 0 && token[0] != '\0'));
    strcpy(next, is_valid && !is_last ? token : "");
    if (!is_valid) out->count = count_before;
    return is_valid;
}
