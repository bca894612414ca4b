/*
 * recover_request.h - the two files through which `coracle recover --run` talks to a node. host/quorum_recovery.c acts
 * on them.
 *
 * A node without a leader knows only outdated passwords, so write access to its files authorizes a request. Both files lie
 * beside the Raft state file, and are replaced atomically.
 *
 *      STATE.recover      the request. The command creates it. The node removes it before it acts, so it acts once.
 *                         Removing it earlier withdraws the request.
 *      STATE.recovered    the node's response to the last request: its progress, and then its result.
 *
 * A request is:
 *
 *      offset  size
 *           0     4  "CRRQ"
 *           4    32  id, cluster ID, incarnation and expiry, as in struct recover_request
 *          36     2  length of `gone`, which follows
 *           …     4  CRC-32C of everything before it
 *
 * A response is text. Its first line has the request's ID in 16 hex digits, a space, and the code of its state. The
 * other lines are for the operator.
 */
#ifndef CORACLE_REPLOG_RECOVERY_RECOVER_REQUEST_H
#define CORACLE_REPLOG_RECOVERY_RECOVER_REQUEST_H

#include "base/bytes.h"
#include "port/disk.h"

#define RECOVER_GONE_BYTES_MAX 2048u
/* The maximum size of either file. */
#define RECOVER_FILE_BYTES_MAX 4096u

struct recover_request {
    uint64_t id; /* random; the response repeats it */
    /* From the Raft state file. The request is valid for that incarnation, and for the start that follows it. */
    uint64_t cluster_id, incarnation;
    uint64_t expires_s; /* Unix time; 0 if it doesn't expire */
    /* The members that are lost permanently, separated by commas: names, or IDs of 16 hex digits. Printable ASCII. */
    char gone[RECOVER_GONE_BYTES_MAX + 1];
};

enum recover_state {
    RECOVER_CHECKING, /* the only state that isn't final */
    RECOVER_DONE,
    RECOVER_INVALID,      /* the request is malformed, outdated or withdrawn, or names no member */
    RECOVER_HAS_QUORUM,   /* there is nothing to recover */
    RECOVER_RESPONDS,     /* a member in `gone` responds with its data */
    RECOVER_UNACCOUNTED,  /* another member's data is unknown */
    RECOVER_NEWER_DATA,   /* another member has newer data */
    RECOVER_ELSEWHERE,    /* another member was recovered, or is being recovered */
    RECOVER_NEEDS_RESTORE /* this node's files can't be used as they are */
};

struct recover_response {
    uint64_t id;
    enum recover_state state;
    char text[RECOVER_FILE_BYTES_MAX - 64]; /* newline-terminated lines */
};

/* These return the paths for a Raft state file. The caller owns them (mem_free). */
char *recover_request_path(const char *raft_state_file);
char *recover_response_path(const char *raft_state_file);

/* The decoders accept any bytes, and return false if they are malformed. */
void recover_request_encode(const struct recover_request *request, struct buffer *out);
bool recover_request_decode(struct bytes file, struct recover_request *out);
void recover_response_encode(const struct recover_response *response, struct buffer *out);
bool recover_response_decode(struct bytes file, struct recover_response *out);

/* These replace the file durably. Errors are those of the disk, described in disk->error_text. */
enum error recover_request_write(struct disk *disk, const char *raft_state_file, const struct recover_request *request);
enum error recover_response_write(struct disk *disk, const char *raft_state_file,
                                  const struct recover_response *response);
/* Errors: ERR_NO_FILE, ERR_CORRUPT_FILE if the file is malformed, and those of the disk. */
enum error recover_request_read(struct disk *disk, const char *raft_state_file, struct recover_request *out);
enum error recover_response_read(struct disk *disk, const char *raft_state_file, struct recover_response *out);
/* Removes the request durably. Errors: ERR_NO_FILE, and those of the disk. */
enum error recover_request_remove(struct disk *disk, const char *raft_state_file);
/* Returns true if there is a request, valid or not. */
bool recover_request_exists(struct disk *disk, const char *raft_state_file);

#endif
