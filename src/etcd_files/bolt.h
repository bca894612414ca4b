/*
 * bolt.h - reads and writes the pages of a bbolt database. etcd keeps its keys in such a file, and its backups are such
 * files.
 *
 * A file is a sequence of pages, 4096 bytes each unless the first ones say otherwise. All numbers are little-endian.
 * Pages 0 and 1 say where the rest begins. The valid one with the higher transaction number is used. A page begins with
 *
 *          0  8   its number
 *          8  2   kind: 1 branch, 2 leaf, 4 one of the first two, 16 free pages
 *         10  2   elements
 *         12  4   pages that it takes beyond the first
 *
 * Pages 0 and 1 go on with
 *
 *         16  4   magic 0xed0cdaed        20  4   version 2       24  4   bytes of a page     28  4   zero
 *         32  8   page of the root bucket 40  8   zero            48  8   page of the list of free pages, or all ones
 *         56  8   pages in use            64  8   transaction     72  8   FNV-1a (64 bits) of bytes 16 to 71
 *
 * Other pages go on with their elements, 16 bytes each. An element has the places of its key and value, counted from
 * the element's start:
 *
 *     leaf:    0  4   1: the value is a bucket     4  4  place     8  4  bytes of the key    12  4  bytes of the value
 *     branch:  0  4   place                        4  4  bytes of the key                     8  8  page
 *
 * A value follows its key. Keys are in ascending order. A branch has, for each page below it, the first key of that
 * page. The value of a bucket is the page number of its root and a counter, 8 bytes each. If that page number is 0, a
 * leaf follows in the value itself.
 *
 * A file is valid if the pages that lead from the root to the leaves are undamaged. Free pages aren't read.
 *
 * Source: go.etcd.io/bbolt.
 */
#ifndef CORACLE_ETCD_FILES_BOLT_H
#define CORACLE_ETCD_FILES_BOLT_H

#include "base/bytes.h"
#include "base/error.h"
#include "etcd_files/bolt.h"

#define BOLT_PAGE_BYTES 4096u
/* The most branches above one another. A bucket of 2^64 keys needs fewer. */
#define BOLT_DEPTH_MAX 32u

#define BOLT_MAGIC 0xed0cdaedu
#define BOLT_VERSION 2u
#define BOLT_META_BYTES 80u
#define BOLT_PAGE_HEADER_BYTES 16u
#define BOLT_ELEMENT_BYTES 16u

enum bolt_page_kind { BOLT_BRANCH = 1, BOLT_LEAF = 2, BOLT_META = 4 };
#define BOLT_IS_BUCKET 1u /* flag of a leaf's element */

/* Returns the checksum of one of the first two pages: 64-bit FNV-1a. */
static inline uint64_t bolt_checksum(const uint8_t *page)
{
    uint64_t hash = 0xcbf29ce484222325u;
    for (size_t i = BOLT_PAGE_HEADER_BYTES; i < BOLT_META_BYTES - 8; i++) hash = (hash ^ page[i]) * 0x100000001b3u;
    return hash;
}

/* ---- reading a whole file in memory ---- */

struct bolt {
    struct bytes file;
    uint32_t page_bytes;
    uint64_t page_count; /* in use */
    uint64_t root;
    uint64_t bad_page;      /* after ERR_CORRUPT_FILE, the damaged page */
    const char *corruption; /* after ERR_CORRUPT_FILE, what is wrong with it */
};

/* Returns true if the file begins like a bbolt database. 24 bytes are enough. */
bool bolt_has_magic(struct bytes beginning);
/* Returns ERR_CORRUPT_FILE or ERR_BAD_VERSION if the file can't be read. */
enum error bolt_open(struct bolt *bolt, struct bytes file);

struct bolt_bucket {
    uint64_t root;     /* its page; 0 if `leaf` is its root */
    struct bytes leaf; /* its only page, which has no number */
};
struct bolt_bucket bolt_root(const struct bolt *bolt);

/* Walks a bucket in the order of its keys. */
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
    const uint8_t *element;  /* bolt_element_get finds the key and the value with it */
    bool is_bucket;
    struct bolt_bucket bucket;
};
void bolt_cursor_open(struct bolt_cursor *cursor, struct bolt *bolt, const struct bolt_bucket *bucket);
/* Returns ERR_NOT_FOUND if there are no more items, or ERR_CORRUPT_FILE. */
enum error bolt_cursor_next(struct bolt_cursor *cursor, struct bolt_item *out);
/* Finds the key and the value of an element that a cursor returned, for callers that remember many elements. */
void bolt_element_get(const uint8_t *element, struct bytes *key, struct bytes *value);

/* ---- writing: from the first page to the last ---- */

/*
 * The first pages say where the others are. So the caller puts everything twice. The first time, without values,
 * measures the file. The second time, after bolt_writer_begin_writing, writes it. Both times need the same buckets in
 * the order of their names, with the same keys in order.
 */
struct bolt_writer {
    struct buffer *out;  /* whole pages are appended; NULL while it measures */
    uint64_t page_count; /* complete pages, without the first two */
    uint64_t measured_root, measured_pages;
    /* The page that is being filled: its elements, and the keys and values that they point to. While the writer
       measures, only the length of these is counted. */
    struct buffer elements, data;
    uint64_t data_bytes;
    struct buffer first_key;
    struct buffer pages;   /* pages of the bucket that need branches above them: first key and number */
    struct buffer buckets; /* complete buckets: name and root */
};

/* A writer that is all zero is new, and measures. */
void bolt_writer_begin_writing(struct bolt_writer *writer, struct buffer *out);
/* Returns where the caller must write the value's bytes before the next call. Returns NULL while the writer
   measures. */
uint8_t *bolt_writer_put(struct bolt_writer *writer, struct bytes key, size_t value_bytes);
/* Makes a bucket of everything that was put since the one before. */
void bolt_writer_end_bucket(struct bolt_writer *writer, const char *name);
void bolt_writer_end(struct bolt_writer *writer);
/* Returns the size of the whole file, after it was measured. */
static inline uint64_t bolt_writer_file_bytes(const struct bolt_writer *writer)
{
    return writer->measured_pages * BOLT_PAGE_BYTES;
}
void bolt_writer_free(struct bolt_writer *writer);

#endif
