/* bolt_format.h - numbers of the format that bolt.h describes, for the code that reads and writes it. */
#ifndef CORACLE_ETCD_FILES_BOLT_FORMAT_H
#define CORACLE_ETCD_FILES_BOLT_FORMAT_H

#include "etcd_files/bolt.h"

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

#endif
