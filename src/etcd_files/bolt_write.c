#include "base/check.h"
#include "etcd_files/bolt_format.h"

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
    buffer_append_u64(out, UINT64_MAX); /* no list of free pages */
    buffer_append_u64(out, page_count);
    buffer_append_u64(out, number); /* as if each page had been a transaction */
    buffer_append_u64(out, bolt_checksum(out->data + begin));
}

/* Appends zeros up to the end of the page that began at `begin`, and of the pages that belong to it. */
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

/* Returns where an element has the distance to its key. */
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

/* Makes room for an element, its key and its value. Begins another page if this one is full. */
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

/* Ends the tree that is being made, and returns its root. */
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
