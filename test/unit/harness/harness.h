/*
 * harness.h - several members in one process, with a network, disks and clients that a test drives manually.
 *
 * Messages travel as the frames of peer_codec.h. A disk holds only completed writes of the term and vote, the log, and
 * the current snapshot. A crash loses all other writes, and the results that were not delivered yet.
 *
 * The simulator's checkers check the members after each loop iteration (sim_checker.h), and check the contents of the
 * stores and the clients' history at the end (sim_contents.h, sim_history.h). `violation` records the first violation.
 * The harness also checks that
 *
 * - no message reveals state that isn't durable (durability rules 1 and 2);
 * - a request has at most one result, and the member has applied the index that the result names (rule 4);
 * - no lease expires before its TTL has passed since it was granted, or since its last acknowledged renewal was
 *   requested;
 * - a request for a lease that was already gone neither renews it nor reports a remaining TTL.
 */
#ifndef CORACLE_TEST_HARNESS_H
#define CORACLE_TEST_HARNESS_H

#include "../commands.h"
#include "base/random.h"
#include "kv/kv.h"
#include "log_disk.h"
#include "proto/peer.pb-c.h"
#include "replog/peers/peer_codec.h"
#include "test/sim/checks/sim_checker.h"
#include "test/sim/checks/sim_history.h"

#define HARNESS_CLUSTER_ID 0xc0ac1eull
#define HARNESS_KEYS 32
#define HARNESS_LEASES 32
#define HARNESS_ELECTION_TIMEOUT (1000 * TIME_NS_PER_MS)
#define HARNESS_HEARTBEAT (100 * TIME_NS_PER_MS)
#define HARNESS_PRIORITY_PAUSE (60 * TIME_NS_PER_S)
#define HARNESS_LOG_READS_MAX 32
/* The size of a snapshot's data in one message. */
#define HARNESS_CHUNK_BYTES 1000

/* Fields that are 0 get default values. */
struct harness_options {
    uint32_t count;
    uint32_t initial_members; /* count of initial members, which have the lowest IDs; 0: all */
    uint32_t learners;        /* how many of the initial members are learners; they have the highest IDs */
    member_id witness;        /* the initial member that is a witness; 0: none */
    uint32_t release;         /* of the initial configuration */
    uint64_t seed;
    uint32_t requests_max;
    time_ns request_timeout, forward_timeout;
    uint64_t snapshot_log_bytes_min;
    uint32_t snapshot_state_percent;
    uint64_t append_bytes_max, write_bytes_max, inflight_bytes_max, cache_bytes_max, unapplied_bytes_max;
    uint64_t history_bytes_budget; /* replaces KV_HISTORY_BYTES_BUDGET */
    struct content_scrub_limits content_scrub;
    uint64_t apply_cost_max;
    size_t value_bytes;   /* values are padded to this size */
    bool make_snapshots;  /* create snapshots when due; otherwise only harness_snapshot_begin does */
    raft_index log_tail;  /* entries that the log keeps before a snapshot's index */
    bool duplicates;      /* the test duplicates messages, so a rejection may refer to a duplicate */
    bool any_commands;    /* the test uses harness_command: no history is recorded, and only agreement is checked */
    bool manual_ticks;    /* members with expired timers are ticked only by harness_run and the test */
    bool compares_health; /* pings and reports are delivered, and members act on them (core/health.h) */
};

struct harness_receive {
    member_id from; /* 0 if no snapshot is being received */
    raft_index index;
    raft_term term;
    struct buffer bytes;
    bool installing; /* replog_install_prepare accepted the snapshot */
};

struct harness_making {
    bool active;
    struct snapshot_writer writer;
    struct snapshot_header header;
    struct buffer bytes;
};

struct harness_logger {
    struct logger base; /* must be first, because the callback casts */
    struct harness *harness;
    member_id id;
};

struct harness_member {
    member_id id;
    struct harness_logger logger;
    struct kv *kv;
    struct replog *replog; /* the replicated log that drives `kv`; NULL if the member is down */
    struct replog_config config;
    struct configuration initial_members;
    struct kv_config kv_config;
    struct replog_effects effects;
    struct kv_results responses;
    struct replog_status status; /* this field and the next two are from the last flush */
    struct kv_status kv_status;
    store_revision revision;
    struct log_disk disk;
    struct raft_save save;   /* in progress; number 0: none */
    struct raft_write write; /* in progress; entry_count 0: none */
    struct raft_read_log log_reads[HARNESS_LOG_READS_MAX];
    uint32_t log_read_count;
    struct harness_receive receive;
    struct harness_making making;
    uint64_t incarnation;
    time_ns ahead; /* offset from the other members' clocks; see harness_hurry */
    /* The log's state that a restart reports to the member. */
    bool corrupt;
    struct raft_uncertainty uncertainty;
    time_ns ping_delay; /* added to each round trip that is measured on this member's links */
    bool disk_hangs;    /* harness_stabilize completes no writes of this member */
    bool touched;       /* the member was stepped since its last flush */
    bool due;           /* the last flush reported that a snapshot is due */
    bool tampered;      /* the test changed this member's state: only the other members must agree */
    bool links[MEMBERS_MAX + 1];
    bool cuts[MEMBERS_MAX + 1]; /* messages to this member are lost, and neither side notices */
    uint64_t snapshots_made, snapshots_installed;
};

struct harness_frame {
    member_id from, to;
    enum peer_message_type type;
    bool rejected;
    size_t size;
    uint8_t *bytes;
};

enum harness_kind {
    HARNESS_READ,
    HARNESS_PUT,
    HARNESS_DELETE,
    HARNESS_SNAPSHOT,
    HARNESS_GRANT,
    HARNESS_REVOKE,
    HARNESS_RENEW,
    HARNESS_TIME,
    HARNESS_MOVE,
    HARNESS_COMMAND
};

struct harness_request {
    enum harness_kind kind;
    member_id member;
    uint32_t key;
    store_revision floor; /* the highest revision in any response before this request was sent */
    raft_index applied;   /* the highest index that any member had applied by then */
    bool done;
    bool lost; /* the member crashed before it responded */
    enum error error;
    store_revision revision;
    bool existed;
    uint64_t value;     /* for a read: the request that wrote the value; 0: no such key */
    uint32_t operation; /* index in the history */
    uint64_t lease;
    int64_t ttl_s, granted_ttl_s;
    bool lease_was_there; /* the lease existed when the request was made */
    time_ns lease_safe_until;
    uint64_t count;             /* for a command */
    struct kv_outcome *outcome; /* for a command; owned by the harness */
    time_ns sent_at, responded_at;
};

struct harness_lease {
    bool known; /* a request named this lease */
    int64_t ttl_s;
    bool there;
    raft_index granted_at;
    bool client_revokes; /* a client has requested a revoke, so any lease with this ID may disappear early */
    time_ns safe_until;  /* the lease may not expire before this time, according to acknowledged requests */
};

struct harness {
    struct harness_options options;
    time_ns now;
    struct harness_member members[MEMBERS_MAX + 1]; /* indexed by member ID, from 1 */
    struct harness_frame *network;                  /* in the order of sending */
    uint32_t network_count, network_capacity;
    char violation[512];
    struct buffer *trace; /* borrowed; NULL: none */
    bool quiet;           /* suspends the trace */
    struct sim_world world;
    struct sim_checker checker;

    struct harness_request *requests; /* indexed by request number */
    uint64_t request_count, request_capacity;
    uint64_t open_reads, open_writes;
    uint64_t owner, work, requester; /* of the next requests; see struct replog_event */
    store_revision floor;

    raft_index applied; /* the highest applied index of any member */
    store_revision revision;
    struct sim_history history;
    struct harness_lease leases[HARNESS_LEASES];
    uint64_t expired; /* count of leases that expired, rather than being revoked by a client */
};

struct harness *harness_new(const struct harness_options *options);
void harness_free(struct harness *harness);
void harness_breach(struct harness *harness, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* ---- starts, crashes and connections ---- */

/* Creates another state machine with this member's settings. */
struct kv *harness_kv(const struct harness_member *member);
void harness_start(struct harness *harness, member_id id);
void harness_start_all(struct harness *harness);
/* If `reset` is true, the member's peers see their connections break. */
void harness_crash(struct harness *harness, member_id id, bool reset);
void harness_connect(struct harness *harness, member_id a, member_id b);
void harness_disconnect(struct harness *harness, member_id a, member_id b);
/* harness_isolate drops all messages from and to the member. harness_heal lets them through again, over new
   connections. */
void harness_isolate(struct harness *harness, member_id id);
void harness_heal(struct harness *harness);

/* ---- single events; effects accumulate until the flush ---- */

void harness_step(struct harness *harness, member_id id, struct replog_event *event);
void harness_tick(struct harness *harness, member_id id);
/* Ends the member's loop iteration and executes its effects. */
void harness_flush(struct harness *harness, member_id id);
void harness_flush_all(struct harness *harness); /* the members that were stepped */

/* Advances the clock. The members keep running idle loop iterations, so that none of them appears to have been
   paused. */
void harness_pass(struct harness *harness, time_ns duration);
/* Does the same for one member only. Its clock stays ahead, which harness_run and the lease checks don't support. */
void harness_hurry(struct harness *harness, member_id id, time_ns duration);

/* These functions return the request's number. */
uint64_t harness_put(struct harness *harness, member_id id, uint32_t key);
uint64_t harness_put_leased(struct harness *harness, member_id id, uint32_t key, uint64_t lease);
uint64_t harness_delete(struct harness *harness, member_id id, uint32_t key);
/* Lease IDs are 1 to HARNESS_LEASES. */
uint64_t harness_grant(struct harness *harness, member_id id, uint64_t lease, int64_t ttl_s);
uint64_t harness_revoke(struct harness *harness, member_id id, uint64_t lease);
uint64_t harness_renew(struct harness *harness, member_id id, uint64_t lease);
uint64_t harness_time(struct harness *harness, member_id id, uint64_t lease);
/* Proposes any command (moved). Needs the option any_commands. */
uint64_t harness_command(struct harness *harness, member_id id, struct entry *entry);
uint64_t harness_read(struct harness *harness, member_id id, uint32_t key);
uint64_t harness_want_snapshot(struct harness *harness, member_id id);
/* Asks the member to transfer leadership to `target`. */
uint64_t harness_move_leader(struct harness *harness, member_id id, member_id target);
const struct harness_request *harness_request(const struct harness *harness, uint64_t number);

/* Completes the save or write in flight. If `report` is true, notifies the replog. Returns false if none was in
   flight. */
bool harness_complete_save(struct harness *harness, member_id id, bool report);
bool harness_complete_write(struct harness *harness, member_id id, bool report);
/* If `gone` is true, the log no longer has the entries. */
bool harness_complete_log_read(struct harness *harness, member_id id, bool gone);
bool harness_complete_install(struct harness *harness, member_id id);

/* ---- disks of members that are down ---- */

/* Loses the entries from `index` on. If `extent_known` is true, the member will know the last index that its log
   had. */
void harness_disk_corruption(struct harness *harness, member_id id, raft_index index, bool extent_known);
void harness_disk_wipe(struct harness *harness, member_id id);
/* Replaces a stopped member's files by a complete copy, which the member can't tell from an incomplete one. */
void harness_disk_suspect(struct harness *harness, member_id id);

/* Changes the state of a running member: its store gets `revisions` revisions more than the others have. */
void harness_tamper(struct harness *harness, member_id id, unsigned revisions);

/* ---- snapshots ---- */

enum error harness_snapshot_begin(struct harness *harness, member_id id);
/* Writes one step of the snapshot. Returns true after the last step, when the snapshot is saved and the log
   compacted. */
bool harness_snapshot_step(struct harness *harness, member_id id);
void harness_snapshot_fail(struct harness *harness, member_id id);
/* Copies a snapshot's file. Each chunk of type `type` appears `times` times in the copy, with `payload` if that isn't
   NULL. */
void harness_copy_snapshot(struct bytes file, uint8_t type, const struct bytes *payload, unsigned times,
                           struct buffer *out);
/* Sends the whole file at once, in chunks. Does nothing while another transfer is in progress. */
void harness_send_snapshot(struct harness *harness, struct harness_member *member, member_id to);
/* Loads the file into the replog, but doesn't call replog_load_finish. */
enum error harness_load(struct replog *replog, struct bytes file);

/* ---- network ---- */

void harness_deliver(struct harness *harness, uint32_t position);
void harness_drop(struct harness *harness, uint32_t position);
void harness_duplicate(struct harness *harness, uint32_t position);
/* harness_take removes a message from the network. harness_add puts it back later. */
struct harness_frame harness_take(struct harness *harness, uint32_t position);
void harness_add(struct harness *harness, const struct harness_frame *frame);
/* Returns the position of the first message of this type, or network_count if there is none. Member 0 stands for any
   member. */
uint32_t harness_find(const struct harness *harness, enum peer_message_type type, member_id from, member_id to);
/* Drops all messages of this type, and returns their number. */
uint32_t harness_drop_all(struct harness *harness, enum peer_message_type type, member_id from, member_id to);
/* Delivers a message that the test built. */
void harness_receive(struct harness *harness, const struct peer_message *message);
/* The same for a valid message in its wire form, where all types have the same fields. `trailer` has its entries. */
void harness_receive_wire(struct harness *harness, const Coracle__Peer__Message *wire, struct bytes trailer);

/* ---- longer runs ---- */

/* harness_stabilize delivers and completes everything until nothing is left to do, without letting time pass. */
void harness_stabilize(struct harness *harness);
void harness_run(struct harness *harness, time_ns duration);
/* Returns the running leader with the highest term, or 0 if there is none. */
member_id harness_leader(const struct harness *harness);
/* Starts all members, runs until a leader may serve requests, and returns it. */
member_id harness_elect(struct harness *harness);
/* Returns a running member that isn't the leader. */
member_id harness_follower(const struct harness *harness);

/* ---- the trace (harness_trace.c) ---- */

void harness_print(struct harness *harness, const char *format, ...) __attribute__((format(printf, 2, 3)));
void harness_print_status(struct harness *harness, member_id id);

/* ---- the checks (harness_checks.c) ---- */

/* Checks the member after a flush. */
void harness_check_member(struct harness *harness, struct harness_member *member);
void harness_check_result(struct harness *harness, struct harness_member *member, const struct kv_result *result);
/* Checks that all running members hold the same state, and that it agrees with the responses that clients received. */
void harness_check_end(struct harness *harness);
/* Returns true if a running member has applied the put and its change hasn't been lost. */
bool harness_is_applied(const struct harness *harness, uint64_t number);
void harness_key_text(uint32_t key, char *out);
struct harness_lease *harness_lease(struct harness *harness, uint64_t id);

#endif
