#include "etcd_files/bolt.h"

/* bolt.c - the reader treats the file as untrusted. It never reads out of bounds, and every traversal terminates,
   because keys must be strictly ascending and only a root page may be empty. */
#include "base/check.h"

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

/* Loads the meta page at `offset`, if it is valid and newer than the meta page loaded so far. *transaction tracks the
   newest loaded page: it holds that page's transaction id plus 1, or 0 if no page has been loaded. */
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
    if (!bolt_has_magic(file)) return bolt_set_corrupt(bolt, 0, "not an etcd database");
    if (get_u32(file.data + 20) != BOLT_VERSION) return ERR_BAD_VERSION;
    bolt_read_meta(bolt, 0, &transaction);
    /* The second meta page starts at an offset equal to the page size. If the first meta page is invalid, the page size
       is unknown, so try all plausible sizes. */
    for (uint64_t size = transaction > 0 ? bolt->page_bytes : 1024; size <= 65536; size *= 2) {
        bolt_read_meta(bolt, size, &transaction);
        if (transaction > 0) break;
    }
    if (transaction == 0) return bolt_set_corrupt(bolt, 0, "both meta pages are invalid");
    if (bolt->page_bytes < BOLT_META_BYTES || bolt->page_bytes > 65536)
        return bolt_set_corrupt(bolt, 0, "invalid page size");
    if (bolt->page_count > file.size / bolt->page_bytes)
        return bolt_set_corrupt(bolt, bolt->page_count - 1, "the file is truncated before this page");
    if (bolt->root == 0) return bolt_set_corrupt(bolt, 0, "the root page is missing");
    return ERR_OK;
}

struct bolt_bucket bolt_root(const struct bolt *bolt)
{
    return (struct bolt_bucket){.root = bolt->root};
}

/* Returns a page, including its overflow pages. */
static enum error bolt_get_page(struct bolt *bolt, uint64_t number, struct bytes *out)
{
    if (number < 2 || number >= bolt->page_count) return bolt_set_corrupt(bolt, number, "page id out of range");
    const uint8_t *page = bolt->file.data + number * bolt->page_bytes;
    if (get_u64(page) != number) return bolt_set_corrupt(bolt, number, "the page header has the wrong page id");
    uint32_t overflow = get_u32(page + 12);
    if (overflow >= bolt->page_count - number)
        return bolt_set_corrupt(bolt, number, "the page extends beyond the end of the file");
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
    if (!known) return bolt_set_corrupt(bolt, bolt_page_number(page), "the page is neither a branch nor a leaf");
    if (bolt_element_count(page) == 0 && (cursor->depth > 0 || bolt_page_kind_of(page) == BOLT_BRANCH))
        return bolt_set_corrupt(bolt, bolt_page_number(page), "the page is empty");
    if (bolt_element_count(page) > (page.size - BOLT_PAGE_HEADER_BYTES) / BOLT_ELEMENT_BYTES)
        return bolt_set_corrupt(bolt, bolt_page_number(page), "the element count exceeds the page size");
    if (cursor->depth == BOLT_DEPTH_MAX) return bolt_set_corrupt(bolt, bolt_page_number(page), "the tree is too deep");
    cursor->path[cursor->depth].page = page;
    cursor->path[cursor->depth++].next = 0;
    return ERR_OK;
}

void bolt_cursor_open(struct bolt_cursor *cursor, struct bolt *bolt, const struct bolt_bucket *bucket)
{
    *cursor = (struct bolt_cursor){.bolt = bolt, .bucket = *bucket};
}

/* Sets *out to the `size` bytes that start at position `element` + `offset` in the page. Returns false if that range
   extends beyond the page. */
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
        return bolt_set_corrupt(cursor->bolt, bolt_page_number(page), "truncated bucket");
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
    if (!fits) return bolt_set_corrupt(cursor->bolt, bolt_page_number(page), "truncated key or value");
    if (cursor->last_key.data != NULL && bytes_compare(cursor->last_key, out->key) >= 0)
        return bolt_set_corrupt(cursor->bolt, bolt_page_number(page), "the keys aren't in ascending order");
    cursor->last_key = out->key;
    return (get_u32(header) & BOLT_IS_BUCKET) != 0 ? bolt_read_bucket(cursor, page, out) : ERR_OK;
}

static enum error bolt_cursor_begin(struct bolt_cursor *cursor)
{
    cursor->began = true;
    struct bytes page = cursor->bucket.leaf;
    enum error error = cursor->bucket.root == 0 ? ERR_OK : bolt_get_page(cursor->bolt, cursor->bucket.root, &page);
    return error == ERR_OK ? bolt_cursor_descend(cursor, page) : error;
}

static enum error bolt_cursor_enter_child(struct bolt_cursor *cursor, struct bytes branch, size_t element)
{
    struct bytes child;
    enum error error = bolt_get_page(cursor->bolt, get_u64(branch.data + element + 8), &child);
    return error == ERR_OK ? bolt_cursor_descend(cursor, child) : error;
}

enum error bolt_cursor_last(struct bolt_cursor *cursor, struct bolt_item *out)
{
    CHECK(!cursor->began);
    enum error error = bolt_cursor_begin(cursor);
    while (error == ERR_OK) {
        struct bytes page = cursor->path[cursor->depth - 1].page;
        if (bolt_element_count(page) == 0) return ERR_NOT_FOUND;

        size_t element = BOLT_PAGE_HEADER_BYTES + (bolt_element_count(page) - (size_t)1) * BOLT_ELEMENT_BYTES;
        if (bolt_page_kind_of(page) == BOLT_LEAF) return bolt_read_leaf(cursor, page, element, out);
        error = bolt_cursor_enter_child(cursor, page, element);
    }
    return error;
}

enum error bolt_cursor_next(struct bolt_cursor *cursor, struct bolt_item *out)
{
    if (!cursor->began) {
        enum error error = bolt_cursor_begin(cursor);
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
            enum error error = bolt_cursor_enter_child(cursor, page, element);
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

/* ---- writing ---- */

#define META_PAGE_COUNT 2u

static void bolt_write_meta(struct buffer *out, uint64_t number, uint64_t root, uint64_t page_count)
{
    size_t begin = out->size;
    buffer_append_u64(out, number);
    buffer_append_u16(out, BOLT_META);
    buffer_append_u16(out, 0);
    buffer_append_u32(out, 0);
    buffer_append_u32(out, BOLT_MAGIC);
    buffer_append_u32(out, BOLT_VERSION);
    buffer_append_u32(out, BOLT_PAGE_BYTES);
    buffer_append_u32(out, 0);
    buffer_append_u64(out, root);
    buffer_append_u64(out, 0);
    buffer_append_u64(out, UINT64_MAX); /* no freelist */
    buffer_append_u64(out, page_count);
    buffer_append_u64(out, number); /* use the page id as the transaction id */
    buffer_append_u64(out, bolt_checksum(out->data + begin));
}

/* Pads the page that starts at `begin` with zeros, up to a multiple of the page size. */
static void bolt_pad_page(struct buffer *out, size_t begin)
{
    size_t over = (out->size - begin) % BOLT_PAGE_BYTES, zeros = over == 0 ? 0 : BOLT_PAGE_BYTES - over;
    buffer_reserve(out, zeros);
    memset(out->data + out->size, 0, zeros);
    out->size += zeros;
}

void bolt_writer_begin_writing(struct bolt_writer *writer, struct buffer *out)
{
    CHECK(writer->out == NULL && writer->measured_pages > 0);
    writer->out = out;
    writer->page_count = 0;
    for (unsigned i = 0; i < META_PAGE_COUNT; i++) {
        size_t begin = out->size;
        bolt_write_meta(out, i, writer->measured_root, writer->measured_pages);
        bolt_pad_page(out, begin);
    }
}

static void bolt_append_page_ref(struct buffer *pages, struct bytes first_key, uint64_t number)
{
    buffer_append_u32(pages, (uint32_t)first_key.size);
    buffer_append(pages, first_key.data, first_key.size);
    buffer_append_u64(pages, number);
}

static bool bolt_next_page_ref(struct reader *pages, struct bytes *first_key, uint64_t *number)
{
    if (reader_left(pages) == 0) return false;
    *first_key = reader_bytes(pages, reader_u32(pages));
    *number = reader_u64(pages);
    return true;
}

/* Returns the position, within a page element, of the field that holds the key's offset (see the layout in bolt.h). */
static size_t bolt_key_offset_field(enum bolt_page_kind kind)
{
    return kind == BOLT_LEAF ? 4 : 0;
}

static void bolt_finish_page(struct bolt_writer *writer, enum bolt_page_kind kind)
{
    uint64_t bytes = BOLT_PAGE_HEADER_BYTES + writer->elements.size + writer->data_bytes;
    uint64_t pages = (bytes + BOLT_PAGE_BYTES - 1) / BOLT_PAGE_BYTES, number = META_PAGE_COUNT + writer->page_count;
    bolt_append_page_ref(&writer->pages, buffer_bytes(&writer->first_key), number);
    writer->page_count += pages;
    if (writer->out != NULL) {
        size_t begin = writer->out->size;
        buffer_append_u64(writer->out, number);
        buffer_append_u16(writer->out, (uint16_t)kind);
        buffer_append_u16(writer->out, (uint16_t)(writer->elements.size / BOLT_ELEMENT_BYTES));
        buffer_append_u32(writer->out, (uint32_t)(pages - 1));
        for (size_t at = 0; at < writer->elements.size; at += BOLT_ELEMENT_BYTES) {
            uint8_t *field = writer->elements.data + at + bolt_key_offset_field(kind);
            put_u32(field, get_u32(field) + (uint32_t)(writer->elements.size - at));
        }
        buffer_append(writer->out, writer->elements.data, writer->elements.size);
        buffer_append(writer->out, writer->data.data, writer->data.size);
        bolt_pad_page(writer->out, begin);
    }
    buffer_clear(&writer->elements);
    buffer_clear(&writer->data);
    buffer_clear(&writer->first_key);
    writer->data_bytes = 0;
}

/* Starts a new page if the current one can't hold another element with this key and value. */
static void bolt_begin_element(struct bolt_writer *writer, enum bolt_page_kind kind, struct bytes key,
                               size_t value_bytes)
{
    uint64_t bytes = BOLT_PAGE_HEADER_BYTES + writer->elements.size + BOLT_ELEMENT_BYTES + writer->data_bytes +
                     key.size + value_bytes;
    if (writer->elements.size > 0 && bytes > BOLT_PAGE_BYTES) bolt_finish_page(writer, kind);
    if (writer->elements.size == 0) buffer_append(&writer->first_key, key.data, key.size);
}

static void bolt_append_data(struct bolt_writer *writer, struct bytes key, size_t value_bytes)
{
    writer->data_bytes += key.size + value_bytes;
    if (writer->out == NULL) return;
    buffer_reserve(&writer->data, key.size + value_bytes);
    buffer_append(&writer->data, key.data, key.size);
    writer->data.size += value_bytes;
}

static void bolt_put_leaf_element(struct bolt_writer *writer, uint32_t flags, struct bytes key, size_t value_bytes)
{
    bolt_begin_element(writer, BOLT_LEAF, key, value_bytes);
    buffer_append_u32(&writer->elements, flags);
    buffer_append_u32(&writer->elements, (uint32_t)writer->data_bytes);
    buffer_append_u32(&writer->elements, (uint32_t)key.size);
    buffer_append_u32(&writer->elements, (uint32_t)value_bytes);
    bolt_append_data(writer, key, value_bytes);
}

static void bolt_put_branch_element(struct bolt_writer *writer, struct bytes key, uint64_t page)
{
    bolt_begin_element(writer, BOLT_BRANCH, key, 0);
    buffer_append_u32(&writer->elements, (uint32_t)writer->data_bytes);
    buffer_append_u32(&writer->elements, (uint32_t)key.size);
    buffer_append_u64(&writer->elements, page);
    bolt_append_data(writer, key, 0);
}

uint8_t *bolt_writer_put(struct bolt_writer *writer, struct bytes key, size_t value_bytes)
{
    bolt_put_leaf_element(writer, 0, key, value_bytes);
    return writer->out == NULL ? NULL : writer->data.data + writer->data.size - value_bytes;
}

/* Builds the branch pages above the current leaves, and returns the root's page id. */
static uint64_t bolt_finish_tree(struct bolt_writer *writer)
{
    if (writer->elements.size > 0 || writer->pages.size == 0) bolt_finish_page(writer, BOLT_LEAF);
    for (;;) {
        struct buffer below = writer->pages;
        struct reader pages = reader_of(buffer_bytes(&below));
        struct bytes key = {0};
        uint64_t number = 0;
        writer->pages = (struct buffer){0};
        bolt_next_page_ref(&pages, &key, &number);
        bool is_root = reader_left(&pages) == 0;
        for (bool more = !is_root; more; more = bolt_next_page_ref(&pages, &key, &number))
            bolt_put_branch_element(writer, key, number);
        buffer_free(&below);
        if (is_root) return number;
        bolt_finish_page(writer, BOLT_BRANCH);
    }
}

void bolt_writer_end_bucket(struct bolt_writer *writer, const char *name)
{
    bolt_append_page_ref(&writer->buckets, bytes_of_string(name), bolt_finish_tree(writer));
}

void bolt_writer_end(struct bolt_writer *writer)
{
    struct reader buckets = reader_of(buffer_bytes(&writer->buckets));
    struct bytes name;
    uint64_t root;
    while (bolt_next_page_ref(&buckets, &name, &root)) {
        bolt_put_leaf_element(writer, BOLT_IS_BUCKET, name, 16);
        if (writer->out == NULL) continue;
        put_u64(writer->data.data + writer->data.size - 16, root);
        put_u64(writer->data.data + writer->data.size - 8, 0);
    }
    buffer_clear(&writer->buckets);
    root = bolt_finish_tree(writer);
    uint64_t page_count = META_PAGE_COUNT + writer->page_count;
    CHECK(writer->out == NULL || (root == writer->measured_root && page_count == writer->measured_pages));
    writer->measured_root = root;
    writer->measured_pages = page_count;
}

void bolt_writer_free(struct bolt_writer *writer)
{
    struct buffer *buffers[] = {&writer->elements, &writer->data, &writer->first_key, &writer->pages, &writer->buckets};
    for (size_t i = 0; i < sizeof buffers / sizeof buffers[0]; i++) buffer_free(buffers[i]);
}
