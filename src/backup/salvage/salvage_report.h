/*
 * salvage_report.h - what a salvage (salvage.h) has read, and what it has found missing.
 */
#ifndef CORACLE_BACKUP_SALVAGE_SALVAGE_REPORT_H
#define CORACLE_BACKUP_SALVAGE_SALVAGE_REPORT_H

#include "base/bytes.h"
#include "replog/entry/entry.h"

struct salvage_report {
    uint64_t cluster_id;       /* 0 if the member's identity can't be read */
    raft_index snapshot_index; /* the index of the snapshot that was loaded; 0 if there was none */
    raft_index first_index;    /* first WAL entry after the snapshot; above last_index if there is none */
    raft_index last_index;
    raft_index commit_index; /* entries after this one might never have been acknowledged */
    int64_t revision;        /* the store's revision after the last entry */
    /* The files are a copy of a member that was running or had crashed. They have what it had acknowledged when the
       copying began, and can't tell whether it went on. */
    bool is_live_copy;
    bool may_lack_auth; /* authentication is off, but what was lost may have enabled it */
    uint64_t entries_lost;
    struct buffer missing; /* one newline-terminated line for each known loss */
};

#endif
