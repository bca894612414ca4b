/*
 * offline_member.h - runs a removed member inside `coracle recover --run`, because its node would only exit again.
 *
 * It holds the directory's lock, and responds to the mailbox as a node does (replog/recovery/recover_mailbox.h). It
 * dials the other members to see whether they still run, but listens on no port, and loads no data.
 */
#ifndef CORACLE_NODE_OFFLINE_MEMBER_H
#define CORACLE_NODE_OFFLINE_MEMBER_H

#include "node/config.h"
#include "os/loop.h"
#include "replog/files/raft_state.h"

struct offline_member;

/* Starts the member whose files `config` names, and whose Raft state is `state`. It becomes the handler of `loop`.
   `config` and `loop` are borrowed until offline_member_stop. On failure, returns NULL with the reason in `text`. */
struct offline_member *offline_member_start(const struct config *config, const struct raft_state *state,
                                            const char *version, struct os_loop *loop,
                                            char text[static ERROR_TEXT_BYTES]);
/* Returns the description of a fatal error, or NULL. */
const char *offline_member_failure(const struct offline_member *offline);
/* Runs the loop, which must be stopped, until the member has shut down, and frees the member. Accepts NULL. */
void offline_member_stop(struct offline_member *offline);

#endif
