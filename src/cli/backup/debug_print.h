/*
 * debug_print.h - a storage file's contents as text, for `coracle debug log|snapshot|state FILE`.
 *
 * Each finding is one line, such as
 *
 *     batch offset=4096 number=1 blocks=3 first_index=1 last_index=4 last_term=1 commit=0 records=812
 *
 * or, as JSON lines, {"line":"batch","offset":4096,…} with the same names. Damage is printed too, and printing
 * continues if the rest can still be read.
 */
#ifndef CORACLE_CLI_BACKUP_DEBUG_PRINT_H
#define CORACLE_CLI_BACKUP_DEBUG_PRINT_H

#include "base/bytes.h"
#include "replog/log/wal_format.h"

enum debug_print_kind {
    DEBUG_PRINT_LOG,      /* a log segment */
    DEBUG_PRINT_SNAPSHOT, /* a snapshot */
    DEBUG_PRINT_STATE,    /* a file of two slots: raft state, log metadata, snapshot metadata */
};

struct debug_print_options {
    enum debug_print_kind kind;
    bool json;
    bool entries; /* for a log: also print a line for each entry, with its command, the beginning of its key, and its
                     sizes */
    /* For a log: values that replace those of its header if they aren't 0, for a header that is damaged or belongs to
       an earlier use of the file. */
    uint64_t log_id;
    struct wal_file file;
};

/* Appends whole lines to `out`. Returns true if all of the file is good. A torn end isn't good. */
bool debug_print(const struct debug_print_options *options, struct bytes file, struct buffer *out);

#endif
