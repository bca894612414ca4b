/*
 * restored_users.h - decides which users a restored cluster starts with.
 *
 * Data that was protected never comes back open, unless the operator says so. A backup without users has an empty
 * KV_CHUNK_USERS (kv/kv_snapshot.h), and is restored only with a root password or with --without-users.
 *
 * A root password has the effect that it has on a running node: if authentication would be off, root is created, and
 * authentication is enabled. That is part of the restored data, so it doesn't depend on how the node is started.
 */
#ifndef CORACLE_BACKUP_RESTORE_RESTORED_USERS_H
#define CORACLE_BACKUP_RESTORE_RESTORED_USERS_H

#include "backup/archive/point_in_time.h"
#include "node/config.h"

/* The pointers are those of struct restore_request. */
struct restored_users_request {
    const char *source;
    struct archive_state *archived;
    const struct config *config; /* names the root password file, if there is one */
    bool drops_users;
    bool accepts_missing_users;
};

struct restored_users {
    bool replaces_chunks;  /* if false, the source's users are restored as they are */
    struct buffer payload; /* replaces the source's KV_CHUNK_USERS; may be empty */
    bool creates_root;
    /* 0 unless creates_root. It is the same on members that were given the same password, and should otherwise make
       them different clusters. */
    uint64_t password_tag;
};

/* Reads the beginning of the source. The caller frees out->payload, also after an error. Returns ERR_DENIED if the
   restore would disable authentication unasked, ERR_CONFIG if the password file is unusable, or an error of
   snapshot_file_read, with a message in `text`. */
enum error restored_users_choose(const struct restored_users_request *request, struct restored_users *out,
                                 char text[static ERROR_TEXT_BYTES]);

#endif
