/*
 * revision_times.h - in which second each revision was made, by the leader's clock. Replicated state.
 *
 * Before the first change of a second, the leader puts this second into the log (COMMAND_CLOCK). Each member then notes a
 * mark: the second, and the revision that is the newest one so far. The revisions after it, up to that of the next mark,
 * were made in this second. Seconds never go back: if the next leader's clock is behind, its changes count for the last
 * second until its clock has passed it. A clock that was years ahead would end all times that way. So once the history is
 * compacted beyond the last mark, a clock that is far behind this mark drops it, and the times begin anew.
 *
 * The state "at" a second has all changes that were made before this second began.
 *
 * Times are only shown, and used to find a revision. Nothing is compacted by them (retention.h), so a wrong clock loses no
 * data. Marks go with the history that they describe.
 *
 * The payload of KV_CHUNK_TIMES has for each mark, in order: i64 seconds since 1970, i64 revision.
 */
#ifndef CORACLE_KV_REVISION_TIMES_H
#define CORACLE_KV_REVISION_TIMES_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"

#define REVISION_TIMES_MARK_BYTES 16u
/* Six days with a change in each second. Beyond that, the oldest eighth is dropped. */
#define REVISION_TIMES_MARKS_MAX (512u * 1024)
/* By how much clocks may differ before one of them counts as wrong. */
#define REVISION_TIMES_SLACK_S 60
#define REVISION_TIMES_UNKNOWN INT64_MAX

/* All zero means that there are no marks. */
struct revision_times {
    struct buffer marks; /* as in the chunk */
};

/* Returns true if this second would get a mark. Here and below, `compacted` and `current` are the store's revisions. */
bool revision_times_accept(const struct revision_times *times, int64_t second, store_revision compacted);
/* Notes that the revisions after `current` are made in this second, if it is accepted. */
void revision_times_note(struct revision_times *times, int64_t second, store_revision compacted,
                         store_revision current);
/* Drops the marks that only describe revisions below `compacted`. */
void revision_times_compact(struct revision_times *times, store_revision compacted);
/* Drops the marks of revisions above `current`. Only a snapshot that has lost keys can have such marks. */
void revision_times_cut(struct revision_times *times, store_revision current);
/* Appends the marks of a chunk. Returns ERR_DAMAGED if they aren't in order, or too many. */
enum error revision_times_decode(struct revision_times *times, struct bytes payload);

/* Returns the second in which the revision was made, or REVISION_TIMES_UNKNOWN. O(log n), as are the next functions. */
int64_t revision_times_of(const struct revision_times *times, store_revision revision);
/* Returns the first second at which the state is known: 0 if that is so since the store was empty, and
   REVISION_TIMES_UNKNOWN if there is no such second yet. */
int64_t revision_times_reach(const struct revision_times *times, store_revision compacted, store_revision current);
/* Returns the revision at this second, which must not be before revision_times_reach. */
store_revision revision_times_at(const struct revision_times *times, int64_t second, store_revision current);

#endif
