/*
 * stale_disk.h - remembers a member's lives, and finds out what an old disk has forgotten.
 *
 * A disk may be older than what its member has told others, for example after a virtual machine was rolled back, a
 * volume was restored, or the data directory was copied. Then votes and acknowledged entries are missing, as on a wiped
 * disk, but nothing on the disk shows that. The other members know about it:
 *
 *   - Each member durably notes the newest life (replog/cluster/incarnation.h) of every other member before it works
 *     with that member. Its History message tells the other member what it knows (replog/peers/handshake.h).
 *   - The other member compares this knowledge with its own files. If its files lack a life, a term or an entry, it
 *     begins anew like a member whose disk was wiped: it neither votes nor counts until it has caught up (raft.h,
 *     'Recovering'). The member answers only once that is durable, and only then the first member replaces its note.
 *
 * So no member counts another member's votes and acknowledgements before this comparison. RECOVERY.md, 'An old disk',
 * describes the remaining risk if no member with this knowledge can be reached.
 */
#ifndef CORACLE_REPLOG_RECOVERY_STALE_DISK_H
#define CORACLE_REPLOG_RECOVERY_STALE_DISK_H

#include "replog/files/raft_state.h"

/* Begins a new life at a start, and remembers the last one. `random` can be any number. */
void stale_disk_begin_incarnation(struct raft_state *state, uint64_t wall_clock_s, uint64_t random);
/* Continues with a later life in the same process. */
void stale_disk_switch_incarnation(struct raft_state *state, uint64_t incarnation);
/* Notes that this member has begun anew since the life `incarnation`. The other members' knowledge of this life and of
   earlier ones doesn't matter any more. */
void stale_disk_mark_handled(struct raft_state *state, uint64_t incarnation);
bool stale_disk_knows_incarnation(const struct raft_state *state, uint64_t incarnation);

/* Compares this member's files with what another member knows of it. Returns a text that says what the files lack, or
   NULL if they lack nothing. `files` is the first life of this process, with term and last entry as the files had them
   at its start. If the files have a later term than the other member knows, they are newer than that knowledge, and
   lack nothing: a later leader may have replaced the last entry that it names. */
const char *stale_disk_detect(const struct raft_state *state, const struct incarnation_record *files,
                              const struct incarnation_record *known);

#endif
