#ifndef CORACLE_BACKUP_STORAGE_TARGET_LISTING_H
#define CORACLE_BACKUP_STORAGE_TARGET_LISTING_H

#include <stddef.h>
#include <stdint.h>

#define TARGET_NAME_BYTES 128u

struct target_file {
    char name[TARGET_NAME_BYTES];
    uint64_t size_bytes; /* plaintext size; with a key, this assumes that the file is encrypted */
};

/* The caller frees `files` with mem_free. */
struct target_listing {
    struct target_file *files;
    size_t count, capacity;
};

#endif
