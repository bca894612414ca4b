/*
 * archive_state.h - the keys, leases and users that an archive has for a moment: a full copy, and the changes after it.
 *
 * The same archive and moment give the same bytes, also after the archive has grown. So members that are restored one
 * by one form one cluster.
 */
#ifndef CORACLE_CLI_ARCHIVE_ARCHIVE_STATE_H
#define CORACLE_CLI_ARCHIVE_ARCHIVE_STATE_H

#include "cli/offline/snapshot_file.h"
#include "client/methods.h"

/* A revision, or a time in seconds since 1970 (cli/past/moment.h). With neither, the newest state is meant. */
struct archive_moment {
    store_revision revision;
    int64_t time_s;
    bool has_time;
};

struct archive_state;

/* Returns NULL after printing why the archive doesn't have this moment, and which one it has. Warns if the moment isn't
   exact. `key_file` may be NULL. */
struct archive_state *archive_state_load(const char *place, const char *key_file, struct archive_moment moment);
/* Accepts NULL. */
void archive_state_free(struct archive_state *state);

store_revision archive_state_revision(const struct archive_state *state);
/* Returns the time since 1970 until which the state has all changes. */
uint64_t archive_state_time_ms(const struct archive_state *state);
/* Prints a warning if users or leases of the state may not be those of the moment. */
void archive_state_warn(const struct archive_state *state);
/* Answers as a cluster would have at the moment, whatever revision the request names. The answer is valid until the next
   one. */
const Etcdserverpb__RangeResponse *archive_state_range(struct archive_state *state,
                                                       const Etcdserverpb__RangeRequest *request);
/* Passes the state to `take` as the chunks of a snapshot. Returns ERR_IO if `take` returned false. */
enum error archive_state_write(struct archive_state *state, snapshot_taker *take, void *user,
                               struct snapshot_summary *out);

#endif
