/*
 * recover_mailbox.h - the file through which `coracle recover` talks to a node. host/recover_request.c acts on it.
 *
 * A node without a leader knows only outdated passwords, so write access to its files authorizes a request. The file is
 * STATE.mailbox, beside the Raft state file. The node empties both slots once it has started, and both sides overwrite
 * them in place, so it works on a full disk. Nothing in it needs to be durable. A command locks the file while it runs.
 *
 * A request acts only while its command runs. Each response has a new random *challenge*, and the node takes its next
 * step only once the request repeats that. So whatever a killed command leaves behind, or a copy of the files carries
 * along, has no effect. Repeating the challenge of RECOVER_CONFIRMING is the point of no return.
 *
 * The file has a slot of RECOVER_SLOT_BYTES for the request, and then one for the response. Each is:
 *
 *      offset  size
 *           0    18  u64 id, u64 challenge, u8 state, u8 is_dry_run
 *          18     2  length of the text, which follows
 *           …     4  CRC-32C of everything before it; zeros fill the slot
 */
#ifndef CORACLE_REPLOG_RECOVERY_RECOVER_MAILBOX_H
#define CORACLE_REPLOG_RECOVERY_RECOVER_MAILBOX_H

#include "base/bytes.h"
#include "port/disk.h"

#define RECOVER_MAILBOX_SUFFIX ".mailbox"
#define RECOVER_SLOT_BYTES 4096u
/* How often both sides look at the file while there is a request. */
#define RECOVER_POLL_INTERVAL_MS 100

enum recover_slot { RECOVER_REQUEST, RECOVER_RESPONSE };

enum recover_state {
    RECOVER_CHECKING,
    RECOVER_CONFIRMING,
    /* The other states are final. */
    RECOVER_FORKING,      /* the node restarts as a fork */
    RECOVER_POSSIBLE,     /* only for a dry run: this is the member that should fork */
    RECOVER_HAS_QUORUM,   /* there is nothing to recover */
    RECOVER_UNACCOUNTED,  /* a member that may have newer data isn't accounted for, or --gone has an unknown name */
    RECOVER_NEWER_DATA,   /* another member should fork */
    RECOVER_ELSEWHERE,    /* another fork runs, or the cluster continues without this member */
    RECOVER_NEEDS_SPACE,  /* the disk is so full that the log's newest entries are only in memory */
    RECOVER_NEEDS_RESTORE /* no connected member can fork */
};

static inline bool recover_state_is_final(enum recover_state state)
{
    return state >= RECOVER_FORKING;
}

/* Returns the static word for a state in the log, and in the output of --json. */
const char *recover_state_name(enum recover_state state);

/* How a response's text begins the line with the member that should fork, each line with a member for --gone, and the
   line with the members to ask before a restore. */
#define RECOVER_SURVIVOR_TEXT "The survivor to use is "
#define RECOVER_GONE_TEXT "  - "
#define RECOVER_UNCONNECTED_TEXT "These members aren't connected, and may still have all data: "

struct recover_message {
    uint64_t id; /* random, and repeated by the response; 0 in an empty slot */
    uint64_t challenge;
    enum recover_state state; /* only in a response */
    bool is_dry_run;          /* only in a request: report, and change nothing */
    /* A request has the members in --gone, separated by commas: names, or IDs of 16 hex digits. A response has
       newline-terminated lines for the operator. There are no other control characters. */
    char text[RECOVER_SLOT_BYTES - 32];
};

/* Appends a slot without its padding. */
void recover_message_encode(const struct recover_message *message, struct buffer *out);
/* Accepts any bytes. Returns false, and leaves `out` unchanged, if they are malformed. */
bool recover_message_decode(struct bytes slot, struct recover_message *out);

/* The errors of these are those of the disk, described in disk->error_text. Writing creates a missing file, and empties
   the slot if `message` is NULL. A read that overlaps a write may fail with ERR_CORRUPT_FILE. */
enum error recover_mailbox_write(struct disk *disk, const char *raft_state_file, enum recover_slot slot,
                                 const struct recover_message *message);
enum error recover_mailbox_read(struct disk *disk, const char *raft_state_file, enum recover_slot slot,
                                struct recover_message *out);

/* The command's side: updates *response from the file, and writes `request` with the latest challenge. The response is
   to this request only if their IDs are equal. */
enum error recover_mailbox_exchange(struct disk *disk, const char *raft_state_file, struct recover_message *request,
                                    struct recover_message *response);

#endif
