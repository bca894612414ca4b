/*
 * bolt.h - reads and writes bbolt databases, the format of etcd's backend and of its snapshots.
 *
 * A file is a sequence of pages, usually of 4096 bytes. All numbers are little-endian. The tables below give the offset
 * and size of each field. Every page begins with this header:
 *
 *           0  8   page id
 *           8  2   type: 1 branch, 2 leaf, 4 meta, 16 freelist
 *          10  2   number of elements
 *          12  4   number of overflow pages that follow
 *
 * Pages 0 and 1 are meta pages. The valid one with the higher transaction id is used. After the header, they have:
 *
 *          16  4   magic 0xed0cdaed       20  4   version 2      24  4   page size      28  4   zero
 *          32  8   root bucket's page     40  8   zero           48  8   freelist page, or all ones
 *          56  8   pages in use           64  8   transaction    72  8   64-bit FNV-1a of bytes 16 to 71
 *
 * Branch and leaf pages continue with their elements, 16 bytes each. A key's offset is relative to the start of its
 * element:
 *
 *      leaf:    0  4   flags (1: the value is a bucket)    4  4   key offset    8  4   key size    12  4   value size
 *      branch:  0  4   key offset                          4  4   key size      8  8   child page
 *
 * A value immediately follows its key. Keys are in ascending order, and a branch element holds the first key of its
 * child page. A bucket's value is its root page id and a sequence counter, 8 bytes each. If that page id is 0, the
 * bucket is inline: its only leaf follows in the value itself.
 *
 * A file is valid if all pages reachable from the root are intact. Free pages are never read.
 *
 * Source: go.etcd.io/bbolt.
 */
#ifndef CORACLE_ETCD_FILES_BOLT_H
#define CORACLE_ETCD_FILES_BOLT_H

#include "base/bytes.h"
#include "base/error.h"

#define BOLT_PAGE_BYTES 4096u
/* The maximum depth of a tree. Real databases are much shallower. */
#define BOLT_DEPTH_MAX 32u

#define BOLT_MAGIC 0xed0cdaedu
#define BOLT_VERSION 2u
#define BOLT_META_BYTES 80u
#define BOLT_PAGE_HEADER_BYTES 16u
#define BOLT_ELEMENT_BYTES 16u

enum bolt_page_kind { BOLT_BRANCH = 1, BOLT_LEAF = 2, BOLT_META = 4 };
#define BOLT_IS_BUCKET 1u /* flag of a leaf element */

/* Returns a meta page's checksum (64-bit FNV-1a). */
static inline uint64_t bolt_checksum(const uint8_t *page)
{
    uint64_t hash = 0xcbf29ce484222325u;
    for (size_t i = BOLT_PAGE_HEADER_BYTES; i < BOLT_META_BYTES - 8; i++) hash = (hash ^ page[i]) * 0x100000001b3u;
    return hash;
}

/* ---- reading a file that is completely in memory ---- */

struct bolt {
    struct bytes file;
    uint32_t page_bytes;
    uint64_t page_count; /* the number of pages in use */
    uint64_t root;
    uint64_t bad_page;      /* after ERR_CORRUPT_FILE, the corrupt page */
    const char *corruption; /* after ERR_CORRUPT_FILE, what is wrong with bad_page */
};

/* Returns true if the file starts with bbolt's magic number. Needs the first 24 bytes. */
bool bolt_has_magic(struct bytes beginning);
/* `file` is borrowed for as long as `bolt` is used. Errors: ERR_CORRUPT_FILE, ERR_BAD_VERSION. */
enum error bolt_open(struct bolt *bolt, struct bytes file);

struct bolt_bucket {
    uint64_t root;     /* the root page; 0 for an inline bucket */
    struct bytes leaf; /* the only page of an inline bucket */
};
struct bolt_bucket bolt_root(const struct bolt *bolt);

/* Iterates over a bucket in key order. */
struct bolt_cursor {
    struct bolt *bolt;
    struct bolt_bucket bucket;
    bool began;
    struct {
        struct bytes page;
        uint32_t next; /* the next element */
    } path[BOLT_DEPTH_MAX];
    uint32_t depth;
    struct bytes last_key;
};
struct bolt_item {
    struct bytes key, value; /* views into the file */
    const uint8_t *element;  /* the item's element in its page; pass it to bolt_element_get */
    bool is_bucket;
    struct bolt_bucket bucket;
};
void bolt_cursor_open(struct bolt_cursor *cursor, struct bolt *bolt, const struct bolt_bucket *bucket);
/* Reads the next item into *out. Errors: ERR_NOT_FOUND if there are no more items; ERR_CORRUPT_FILE. */
enum error bolt_cursor_next(struct bolt_cursor *cursor, struct bolt_item *out);
/* Reads a bucket's last item, and only the pages above it. The cursor must be newly opened, and is used up. The errors
   are those of bolt_cursor_next. */
enum error bolt_cursor_last(struct bolt_cursor *cursor, struct bolt_item *out);
/* Returns the key and value of a bolt_item.element that bolt_cursor_next has returned. A caller that remembers many
   items can therefore store just that one pointer for each. */
void bolt_element_get(const uint8_t *element, struct bytes *key, struct bytes *value);

/* ---- writing sequentially ---- */

/*
 * Writing takes two passes, because the meta pages come first but point to the root, which comes last. The first pass
 * only computes the layout. The second, after bolt_writer_begin_writing, produces the pages. Both passes must put the
 * same buckets and keys, in ascending order.
 */
struct bolt_writer {
    struct buffer *out;  /* receives complete pages; NULL during the first pass */
    uint64_t page_count; /* complete pages, excluding the meta pages */
    uint64_t measured_root, measured_pages;
    /* The page that is being filled: its elements, and the keys and values that they point to. During the first pass,
       keys and values are only counted in data_bytes. */
    struct buffer elements, data;
    uint64_t data_bytes;
    struct buffer first_key;
    struct buffer pages; /* The first key and page id of each page of the current bucket that has no parent page yet. */
    struct buffer buckets; /* finished buckets: name and root page */
};

/* Starts the second pass. A zero-initialized writer is in the first pass. */
void bolt_writer_begin_writing(struct bolt_writer *writer, struct buffer *out);
/* Adds a key to the current bucket. Returns the address at which the caller must write the value before using the
   writer again, or NULL during the first pass. */
uint8_t *bolt_writer_put(struct bolt_writer *writer, struct bytes key, size_t value_bytes);
/* Finishes the current bucket under the name `name`. The bucket holds all keys that were put since the previous bucket
   was finished. */
void bolt_writer_end_bucket(struct bolt_writer *writer, const char *name);
void bolt_writer_end(struct bolt_writer *writer);
/* Returns the size of the file. Valid after the first pass. */
static inline uint64_t bolt_writer_file_bytes(const struct bolt_writer *writer)
{
    return writer->measured_pages * BOLT_PAGE_BYTES;
}
void bolt_writer_free(struct bolt_writer *writer);

#endif
