/* bolt_read.c - reads nothing outside the file, whatever it contains, and every walk ends: keys must be in ascending
   order, and no page but a root may be empty. */
#include "etcd_files/bolt_format.h"

static enum error bolt_set_corrupt(struct bolt *bolt, uint64_t page, const char *what)
{
    bolt->bad_page = page;
    bolt->corruption = what;
    return ERR_CORRUPT_FILE;
}

bool bolt_has_magic(struct bytes beginning)
{
    return beginning.size >= BOLT_PAGE_HEADER_BYTES + 8u &&
           get_u32(beginning.data + BOLT_PAGE_HEADER_BYTES) == BOLT_MAGIC;
}

/* Takes the values of one of the first two pages, if it is valid and newer than `transaction`. */
static void bolt_read_meta(struct bolt *bolt, uint64_t offset, uint64_t *transaction)
{
    if (bolt->file.size < BOLT_META_BYTES || offset > bolt->file.size - BOLT_META_BYTES) return;
    const uint8_t *meta = bolt->file.data + offset;
    bool valid = get_u32(meta + 16) == BOLT_MAGIC && get_u32(meta + 20) == BOLT_VERSION &&
                 get_u64(meta + 72) == bolt_checksum(meta);
    if (!valid || get_u64(meta + 64) + 1 <= *transaction) return;
    *transaction = get_u64(meta + 64) + 1;
    bolt->page_bytes = get_u32(meta + 24);
    bolt->root = get_u64(meta + 32);
    bolt->page_count = get_u64(meta + 56);
}

enum error bolt_open(struct bolt *bolt, struct bytes file)
{
    *bolt = (struct bolt){.file = file};
    uint64_t transaction = 0;
    if (!bolt_has_magic(file)) return bolt_set_corrupt(bolt, 0, "this isn't the database of an etcd");
    if (get_u32(file.data + 20) != BOLT_VERSION) return ERR_BAD_VERSION;
    bolt_read_meta(bolt, 0, &transaction);
    /* The place of the second page follows from the page size, which only a valid first page tells. */
    for (uint64_t size = transaction > 0 ? bolt->page_bytes : 1024; size <= 65536; size *= 2) {
        bolt_read_meta(bolt, size, &transaction);
        if (transaction > 0) break;
    }
    if (transaction == 0) return bolt_set_corrupt(bolt, 0, "neither of the first two pages is good");
    if (bolt->page_bytes < BOLT_META_BYTES || bolt->page_bytes > 65536)
        return bolt_set_corrupt(bolt, 0, "the page size is invalid");
    if (bolt->page_count > file.size / bolt->page_bytes)
        return bolt_set_corrupt(bolt, bolt->page_count - 1, "the file ends before this page: it was cut");
    if (bolt->root == 0) return bolt_set_corrupt(bolt, 0, "there is no root page");
    return ERR_OK;
}

struct bolt_bucket bolt_root(const struct bolt *bolt)
{
    return (struct bolt_bucket){.root = bolt->root};
}

/* Finds a page, with the pages that belong to it. */
static enum error bolt_get_page(struct bolt *bolt, uint64_t number, struct bytes *out)
{
    if (number < 2 || number >= bolt->page_count) return bolt_set_corrupt(bolt, number, "there is no such page");
    const uint8_t *page = bolt->file.data + number * bolt->page_bytes;
    if (get_u64(page) != number) return bolt_set_corrupt(bolt, number, "this page has the number of another one");
    uint32_t overflow = get_u32(page + 12);
    if (overflow >= bolt->page_count - number)
        return bolt_set_corrupt(bolt, number, "this page is longer than the file");
    *out = bytes_of(page, (overflow + (size_t)1) * bolt->page_bytes);
    return ERR_OK;
}

static uint16_t bolt_page_kind_of(struct bytes page)
{
    return get_u16(page.data + 8);
}

static uint16_t bolt_element_count(struct bytes page)
{
    return get_u16(page.data + 10);
}

static uint64_t bolt_page_number(struct bytes page)
{
    return get_u64(page.data);
}

static enum error bolt_cursor_descend(struct bolt_cursor *cursor, struct bytes page)
{
    struct bolt *bolt = cursor->bolt;
    bool known = bolt_page_kind_of(page) == BOLT_LEAF || bolt_page_kind_of(page) == BOLT_BRANCH;
    if (!known) return bolt_set_corrupt(bolt, bolt_page_number(page), "this page has no keys");
    if (bolt_element_count(page) == 0 && (cursor->depth > 0 || bolt_page_kind_of(page) == BOLT_BRANCH))
        return bolt_set_corrupt(bolt, bolt_page_number(page), "this page is empty");
    if (bolt_element_count(page) > (page.size - BOLT_PAGE_HEADER_BYTES) / BOLT_ELEMENT_BYTES)
        return bolt_set_corrupt(bolt, bolt_page_number(page), "this page has more keys than room");
    if (cursor->depth == BOLT_DEPTH_MAX)
        return bolt_set_corrupt(bolt, bolt_page_number(page), "there are too many pages above this one");
    cursor->path[cursor->depth].page = page;
    cursor->path[cursor->depth++].next = 0;
    return ERR_OK;
}

void bolt_cursor_open(struct bolt_cursor *cursor, struct bolt *bolt, const struct bolt_bucket *bucket)
{
    *cursor = (struct bolt_cursor){.bolt = bolt, .bucket = *bucket};
}

/* Returns a view of a part of a page. An element names the part's place, counted from the element itself. */
static bool bolt_page_range(struct bytes page, size_t element, uint32_t offset, uint32_t size, struct bytes *out)
{
    if (offset > page.size - element || size > page.size - element - offset) return false;
    *out = bytes_of(page.data + element + offset, size);
    return true;
}

static enum error bolt_read_bucket(struct bolt_cursor *cursor, struct bytes page, struct bolt_item *item)
{
    struct bytes value = item->value;
    bool has_leaf = value.size >= 2 * BOLT_PAGE_HEADER_BYTES && get_u64(value.data) == 0;
    if (value.size < BOLT_PAGE_HEADER_BYTES || (get_u64(value.data) == 0 && !has_leaf))
        return bolt_set_corrupt(cursor->bolt, bolt_page_number(page), "a bucket is cut off");
    item->is_bucket = true;
    item->bucket.root = get_u64(value.data);
    if (has_leaf)
        item->bucket.leaf = bytes_of(value.data + BOLT_PAGE_HEADER_BYTES, value.size - BOLT_PAGE_HEADER_BYTES);
    return ERR_OK;
}

static enum error bolt_read_leaf(struct bolt_cursor *cursor, struct bytes page, size_t element, struct bolt_item *out)
{
    const uint8_t *header = page.data + element;
    uint32_t offset = get_u32(header + 4), key_bytes = get_u32(header + 8), value_bytes = get_u32(header + 12);
    *out = (struct bolt_item){.element = header};
    bool fits = bolt_page_range(page, element, offset, key_bytes, &out->key) &&
                bolt_page_range(page, element + offset, key_bytes, value_bytes, &out->value);
    if (!fits) return bolt_set_corrupt(cursor->bolt, bolt_page_number(page), "a key or value is cut off");
    if (cursor->last_key.data != NULL && bytes_compare(cursor->last_key, out->key) >= 0)
        return bolt_set_corrupt(cursor->bolt, bolt_page_number(page), "the keys aren't in ascending order");
    cursor->last_key = out->key;
    return (get_u32(header) & BOLT_IS_BUCKET) != 0 ? bolt_read_bucket(cursor, page, out) : ERR_OK;
}

enum error bolt_cursor_next(struct bolt_cursor *cursor, struct bolt_item *out)
{
    if (!cursor->began) {
        cursor->began = true;
        struct bytes page = cursor->bucket.leaf;
        enum error error = cursor->bucket.root == 0 ? ERR_OK : bolt_get_page(cursor->bolt, cursor->bucket.root, &page);
        if (error == ERR_OK) error = bolt_cursor_descend(cursor, page);
        if (error != ERR_OK) return error;
    }
    while (cursor->depth > 0) {
        struct bytes page = cursor->path[cursor->depth - 1].page;
        uint32_t next = cursor->path[cursor->depth - 1].next++;
        size_t element = BOLT_PAGE_HEADER_BYTES + (size_t)next * BOLT_ELEMENT_BYTES;
        if (next == bolt_element_count(page)) {
            cursor->depth--;
        } else if (bolt_page_kind_of(page) == BOLT_LEAF) {
            return bolt_read_leaf(cursor, page, element, out);
        } else {
            struct bytes below;
            enum error error = bolt_get_page(cursor->bolt, get_u64(page.data + element + 8), &below);
            if (error == ERR_OK) error = bolt_cursor_descend(cursor, below);
            if (error != ERR_OK) return error;
        }
    }
    return ERR_NOT_FOUND;
}

void bolt_element_get(const uint8_t *element, struct bytes *key, struct bytes *value)
{
    const uint8_t *data = element + get_u32(element + 4);
    *key = bytes_of(data, get_u32(element + 8));
    *value = bytes_of(data + key->size, get_u32(element + 12));
}
