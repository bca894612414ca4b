/*
 * debug.h - formats a storage file's contents, for `coracle debug log|snapshot|state FILE`.
 *
 * Each structure in the file becomes one line, such as
 *
 *      batch offset=4096 number=1 blocks=3 first_index=1 last_index=4 last_term=1 commit=0 records=812
 *
 * or, with --json, {"line":"batch","offset":4096,…} with the same names. Corruption is reported as a line too, and
 * printing continues if the rest is readable. A compressed batch also has `compressed`, the stored size of its records.
 */
#ifndef CORACLE_CLI_BACKUP_DEBUG_H
#define CORACLE_CLI_BACKUP_DEBUG_H

#include "base/bytes.h"
#include "replog/log/wal_format.h"

enum debug_print_kind {
    DEBUG_PRINT_LOG,      /* a WAL segment */
    DEBUG_PRINT_SNAPSHOT, /* a snapshot */
    DEBUG_PRINT_STATE,    /* a two-slot state file: the Raft state, the WAL metadata or the snapshot metadata */
};

struct debug_print_options {
    enum debug_print_kind kind;
    bool json;
    /* For a WAL segment: also print a line for each entry, with its command, the start of its key, and its sizes. */
    bool entries;
    /* For a WAL segment: if not 0, `log_id` and `file` override the values in the segment's header. That header may be
       corrupt, or left over from before the file was recycled. */
    uint64_t log_id;
    struct wal_file file;
};

/* Appends complete lines to `out`. Returns true if the entire file is valid. A torn tail counts as invalid. */
bool debug_print(const struct debug_print_options *options, struct bytes file, struct buffer *out);

#endif
