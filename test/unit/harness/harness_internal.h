/*
 * harness_internal.h - functions that the parts of the harness share.
 *
 *     harness.c           members: their steps, effects, starts and crashes; the clock
 *     harness_disk.c      disks, and writes in flight
 *     harness_network.c   messages in flight, and connections
 *     harness_snapshot.c  creating, sending and installing snapshots
 *     harness_requests.c  client requests
 *     harness_checks.c    the invariant checks
 *     harness_trace.c     the trace of events as text
 */
#ifndef CORACLE_TEST_HARNESS_INTERNAL_H
#define CORACLE_TEST_HARNESS_INTERNAL_H

#include "harness.h"

struct harness_member *harness_member(struct harness *harness, member_id id);

/* ---- disks ---- */

void harness_keep_snapshot(struct log_disk *disk, const struct snapshot_header *header, struct bytes file);
/* Moves the write from the member's effects to its disk, as the write in flight. */
void harness_begin_write(struct harness_member *member);

/* ---- network ---- */

void harness_send(struct harness *harness, struct harness_member *member, const struct peer_message *message);
/* Drops all messages in transit between the two members. */
void harness_drop_between(struct harness *harness, member_id a, member_id b);
/* Notifies `id` that its connection to the peer is lost. `crashed` means that the peer's process exited. */
void harness_lose_connection(struct harness *harness, member_id id, member_id peer, bool crashed);

/* ---- snapshots ---- */

/* Handles a chunk that the replica accepted. */
void harness_receive_chunk(struct harness *harness, struct harness_member *member, const struct peer_message *message);
void harness_drop_making(struct harness_member *member);
void harness_drop_receive(struct harness_member *member);

/* ---- checks ---- */

extern const struct sim_checker_view harness_checker_view;
/* Checks durability rules 1 and 2 for a message that is about to leave. */
void harness_check_message(struct harness *harness, const struct harness_member *member,
                           const struct peer_message *message);

/* ---- the trace; these functions do nothing if there is none ---- */

void harness_log(struct logger *logger, enum logger_level level, const char *event, const char *fields);
/* `arrow` is "->" or "<-". */
void harness_print_message(struct harness *harness, const char *arrow, const struct peer_message *message,
                           const char *end);
/* Prints the disk I/O that the member's effects request. */
void harness_print_disk_work(struct harness *harness, const struct harness_member *member);
/* Prints how the member's status differs from the old one. */
void harness_print_changes(struct harness *harness, const struct harness_member *member, const struct raft_status *old);

/* ---- requests ---- */

/* Counts the request as closed. */
void harness_close_request(struct harness *harness, const struct harness_request *request);
/* Closes the requests of a member that crashed. These requests get no result. */
void harness_lose_requests(struct harness *harness, member_id id);

#endif
