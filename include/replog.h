/*
 * replog.h - a replicated log: several processes apply the same commands in the same order.
 *
 * Each process is a member of a cluster of one to seven members; an odd number is best. Each member keeps a copy of the
 * log on disk, and the resulting state in memory. A new cluster starts once all its members are connected. From then
 * on, commands are applied as long as a majority of the members are running and can reach each other. The other members
 * catch up when they return. The members use the Raft consensus algorithm (Ongaro and Ousterhout, "In Search of an
 * Understandable Consensus Algorithm").
 *
 * The application owns the state, and provides three callbacks: `apply` changes the state, `save` serializes it, and
 * `load` restores it. Commands are opaque to the library.
 *
 *      struct replog_node *node = replog_open(&options, &functions, &state, text);
 *      replog_propose(node, command, size, done, request);
 *      replog_run(node, text);        // until replog_stop
 *      replog_close(node);
 *
 * ---- Guarantees ----
 *
 * - Durability: when `done` gets REPLOG_OK, the command is synced to the disks of a majority, and is applied on this
 *   member. It survives a crash of all members, and the loss of the disks of any minority.
 * - All members apply the same commands in the same order, each one once, even if messages are duplicated or a member
 *   restarts.
 * - Linearizability: after a read, the state includes every command that was acknowledged on any member before the read
 *   was requested.
 * - A member detects a corrupt, wiped or rolled-back disk, and doesn't vote until it has caught up.
 *
 * ---- Threads ----
 *
 * Call all functions on the thread that runs replog_run. Only replog_wake and replog_stop may be called from other
 * threads and from signal handlers. The library invokes callbacks only on the thread of replog_run. It sets the process
 * to ignore SIGPIPE and SIGXFSZ, so that failed writes return errors. `apply` must be deterministic: the same state and
 * command must produce the same new state on every member.
 *
 * docs/reference/replog.md explains how to embed the library, and what it costs.
 */
#ifndef REPLOG_H
#define REPLOG_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#if defined(__GNUC__)
#define REPLOG_API __attribute__((visibility("default")))
#else
#define REPLOG_API
#endif

#define REPLOG_MEMBERS_MAX 7
/* The size limit of a command. */
#define REPLOG_COMMAND_BYTES_MAX (64u * 1024 * 1024)
/* The size of the buffer for an error text, which says what went wrong, where, and what to do. */
#define REPLOG_TEXT_BYTES 768

enum replog_result {
    REPLOG_OK,
    /* The outcome is unknown, for example because the request timed out or this member is stopping. The command may
       have been applied, or may be applied later: read the state to find out. */
    REPLOG_UNKNOWN,
    /* The request timed out, and there was no leader. The command isn't applied, now or later. */
    REPLOG_NO_LEADER,
    /* 8192 requests are in flight, or 16 MiB of commands are waiting for a leader. Retry later. */
    REPLOG_TOO_MANY,
    REPLOG_TOO_LARGE, /* the command has more than REPLOG_COMMAND_BYTES_MAX bytes */
    /* The disk of the leader or of this member is full. Nothing was applied. Leadership moves to a member with free
       space. */
    REPLOG_NO_SPACE,
    REPLOG_STOPPED, /* this member is stopping; nothing was applied */
    /* This member's state has diverged, so it serves no more requests; see its log messages. The command may have been
       applied. */
    REPLOG_FAILED,
};
/* Returns a static English description. */
REPLOG_API const char *replog_result_text(enum replog_result result);

struct replog_member {
    const char *name; /* at most 255 letters, digits, '-', '_' and '.'; starts with a letter or digit */
    const char *host; /* a name or an address */
    uint16_t port;
};

enum replog_level { REPLOG_DEBUG = -1, REPLOG_INFO, REPLOG_WARNING, REPLOG_ERROR };

/* A timeout of 0 selects the default. The library copies all options. The first start fixes the members and their
   addresses, and a later list changes neither. So use host names, which may resolve to other IP addresses at any time. */
struct replog_options {
    const char *name;                    /* the name of this member */
    const struct replog_member *members; /* must be identical on all members at their first start */
    size_t member_count;
    const char *directory; /* for this member's exclusive use; created if it doesn't exist */
    /* After a crash of the leader, the cluster has a new one within two or three of these timeouts; default 1000 */
    uint32_t election_timeout_ms;
    uint32_t request_timeout_ms; /* for a command or a read; default 7000 */
    enum replog_level level;     /* the lowest level that is logged; 0 is REPLOG_INFO */
    /* Receives each log message, with its details as "name=value name=value". If NULL, the library logs to standard
       error. */
    void (*log)(void *user, enum replog_level level, const char *event, const char *details);
};

struct replog_snapshot;

struct replog_functions {
    /* Applies a command to the state. `request` is the pointer that was passed to replog_propose, so that `apply` can
       store the result there. It is NULL if the command was proposed on another member or before this process started,
       or if `done` was already called. `command` is borrowed until the function returns. */
    void (*apply)(void *user, const void *command, size_t size, void *request);
    /* Serializes the entire state by calling replog_save. */
    void (*save)(void *user, struct replog_snapshot *snapshot);
    /* Replaces the state by one that `save` wrote, perhaps on another member. `state` is borrowed until the function
       returns. */
    void (*load)(void *user, const void *state, size_t size);
    /* Called once after one or more calls of replog_wake. May be NULL. */
    void (*woken)(void *user);
};

struct replog_node;

/*
 * Opens the member's directory and loads its state. A new cluster applies nothing until all its members are connected.
 * `functions` and `user` are borrowed until replog_close. On failure, returns NULL with an explanation in `text`, a
 * buffer of REPLOG_TEXT_BYTES.
 */
REPLOG_API struct replog_node *replog_open(const struct replog_options *options,
                                           const struct replog_functions *functions, void *user, char *text);

/* Runs the member until replog_stop is called, and then returns 0. After a fatal error, returns -1 with an explanation
   in `text` (REPLOG_TEXT_BYTES). */
REPLOG_API int replog_run(struct replog_node *node, char *text);

/* Transfers leadership, completes the requests in flight, and makes replog_run return. `woken` is no longer called. */
REPLOG_API void replog_stop(struct replog_node *node);
/* Makes replog_run call `woken`. */
REPLOG_API void replog_wake(struct replog_node *node);
/* Frees the node. Call it after replog_run has returned; from then on, no thread or signal handler may use `node`.
   `done` is called for all pending requests, but not for requests that these callbacks submit. */
REPLOG_API void replog_close(struct replog_node *node);

/*
 * Proposes a command. This works on any member. The command is copied. `done` (may be NULL) is called once, later; if
 * the result is REPLOG_OK, it is called after `apply`. A command that has to wait for a leader may be applied after
 * later ones, so a caller that needs an order must wait for `done`. May be called before replog_run.
 */
REPLOG_API void replog_propose(struct replog_node *node, const void *command, size_t size,
                               void (*done)(void *request, enum replog_result result), void *request);
/* Performs a linearizable read: calls `done` once this member's state includes every command acknowledged before this
   call. The state may be read until `done` returns. */
REPLOG_API void replog_read(struct replog_node *node, void (*done)(void *request, enum replog_result result),
                            void *request);

/* For `save` only: appends bytes to the snapshot. */
REPLOG_API void replog_save(struct replog_snapshot *snapshot, const void *data, size_t size);

struct replog_report {
    const char *leader; /* the leader's name, valid until the next loop iteration; NULL if unknown */
    uint64_t term;
    uint64_t applied; /* index of the last entry that was applied here */
    int leads;        /* 1 if this member is the leader */
    int recovering;   /* 1 if this member lost data, and must catch up before it votes again */
};
REPLOG_API void replog_look(const struct replog_node *node, struct replog_report *out);

#ifdef __cplusplus
}
#endif

#endif
