/* harness_checks.c - the checks of members and results. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "harness_internal.h"
#include "test/sim/checks/sim_check_store.h"
#include "test/sim/checks/sim_contents.h"

void harness_key_text(uint32_t key, char *out)
{
    snprintf(out, 12, "key-%02u", key);
}

static bool read_key(struct bytes key, uint32_t *out)
{
    char text[12] = "";
    if (key.size < sizeof text) memcpy(text, key.data, key.size);
    return sscanf(text, "key-%u", out) == 1;
}

static bool is_foreign(struct bytes key)
{
    return key.size > 0 && key.data[0] != 'k';
}

/* Reads the number of the request that wrote the value. Returns false if there is none. */
static bool read_value(struct bytes value, uint64_t *out)
{
    *out = 0;
    for (size_t i = 0; i < value.size && value.data[i] >= '0' && value.data[i] <= '9'; i++) {
        *out = *out * 10 + (uint64_t)(value.data[i] - '0');
    }
    return *out != 0;
}

/* ---- consensus: see sim_checker.h ---- */

static const struct replog *replog_of(void *user, unsigned node)
{
    return ((struct harness *)user)->members[node + 1].replog;
}

static bool status_of(void *user, unsigned node, struct replog_status *out)
{
    const struct replog *replog = replog_of(user, node);
    if (replog != NULL) *out = replog_status(replog);
    return replog != NULL;
}

static bool entry_of(void *user, unsigned node, raft_index index, raft_term *term, uint32_t *chain)
{
    return replog_entry_at(replog_of(user, node), index, term, chain);
}

static uint32_t applied_chain_of(void *user, unsigned node)
{
    return replog_applied_chain(replog_of(user, node));
}

static const struct configuration *members_of(void *user, unsigned node)
{
    return replog_members(replog_of(user, node));
}

const struct sim_checker_view harness_checker_view = {
    .status = status_of, .entry = entry_of, .applied_chain = applied_chain_of, .members = members_of};

void harness_check_message(struct harness *harness, const struct harness_member *member,
                           const struct peer_message *message)
{
    const struct log_disk *disk = &member->disk;
    if (message->type == PEER_PREVOTE || (message->type == PEER_PREVOTE_REPLY && !message->vote_reply.denied)) return;
    if (message->type == PEER_FORWARD || message->type == PEER_MACHINE_REQUEST)
        return;                                       /* the reply has the leader's term */
    if (message->type == PEER_SNAPSHOT_REPLY) return; /* its receiver ignores the term (raft_handle_term) */
    if (message->term > disk->term && !message->unsaved) {
        harness_breach(harness, "durability rule 1: %" PRIu64 " reveals term %" PRIu64 " before it is durable",
                       member->id, message->term);
    }
    if (message->term != disk->term) return;
    bool grants = message->type == PEER_VOTE_REPLY && !message->vote_reply.denied;
    if ((grants && disk->vote != message->to) || (message->type == PEER_VOTE && disk->vote != member->id)) {
        harness_breach(harness, "durability rule 1: %" PRIu64 " reveals a vote before it is durable", member->id);
    }
    if (message->type != PEER_APPEND_REPLY || message->append_reply.rejected) return;
    raft_index acknowledged = message->append_reply.match_index;
    const struct harness_member *leader = &harness->members[message->to];
    const struct raft_status *theirs = &leader->status.raft;
    raft_term term;
    uint32_t chain;
    if (acknowledged > disk->last_index) {
        harness_breach(harness, "durability rule 2: %" PRIu64 " acknowledges %" PRIu64 ", and has only %" PRIu64,
                       member->id, acknowledged, disk->last_index);
    } else if (acknowledged >= disk->base_index && leader->replog != NULL && theirs->role == RAFT_LEADER &&
               theirs->term == message->term && replog_entry_at(leader->replog, acknowledged, &term, &chain) &&
               chain != log_disk_chain_at(disk, acknowledged)) {
        harness_breach(harness,
                       "durability rule 2: %" PRIu64 " acknowledges %" PRIu64 ", which differs from the leader's entry",
                       member->id, acknowledged);
    }
}

static bool any_tampered(const struct harness *harness)
{
    for (member_id id = 1; id <= harness->options.count; id++) {
        if (harness->members[id].tampered) return true;
    }
    return false;
}

/* ---- leases ---- */

struct harness_lease *harness_lease(struct harness *harness, uint64_t id)
{
    CHECK(id >= 1 && id <= HARNESS_LEASES);
    return &harness->leases[id - 1];
}

/* Records which leases appeared or disappeared. The member has applied at least as much as any other. */
static void observe_leases(struct harness *harness, const struct store *store)
{
    for (uint64_t id = 1; id <= HARNESS_LEASES; id++) {
        struct harness_lease *lease = harness_lease(harness, id);
        const struct lease *found = lease->known ? store_lease_find(store, id) : NULL;
        if (lease->there == (found != NULL)) continue;
        if (found != NULL) {
            lease->granted_at = harness->applied;
        } else if (!lease->client_revokes) {
            harness->expired++;
            if (harness->now < lease->safe_until) {
                harness_breach(harness, "lease %" PRIu64 " expired %" PRId64 " ms early", id,
                               (lease->safe_until - harness->now) / TIME_NS_PER_MS);
            }
        }
        lease->there = found != NULL;
        lease->ttl_s = found != NULL ? found->ttl_s : 0;
        lease->safe_until = 0;
    }
}

static bool is_of_lease(enum harness_kind kind)
{
    return kind == HARNESS_GRANT || kind == HARNESS_REVOKE || kind == HARNESS_RENEW || kind == HARNESS_TIME;
}

static void check_lease_result(struct harness *harness, struct harness_request *request, uint64_t number)
{
    struct harness_lease *lease = harness_lease(harness, request->lease);
    if (request->kind == HARNESS_REVOKE) return;
    bool granted_since = lease->granted_at > request->applied;
    if (request->kind != HARNESS_GRANT && !request->lease_was_there && !granted_since) {
        harness_breach(harness, "request %" PRIu64 " found a lease that was gone", number);
    }
    time_ns left = request->lease_safe_until - harness->now;
    if (request->kind == HARNESS_TIME && request->ttl_s < left / TIME_NS_PER_S) {
        harness_breach(harness, "request %" PRIu64 " reports too short a remaining TTL", number);
    }
    if (request->kind == HARNESS_TIME || !lease->there) return;
    time_ns until = request->sent_at + request->granted_ttl_s * TIME_NS_PER_S;
    if (lease->ttl_s == request->granted_ttl_s && until > lease->safe_until) lease->safe_until = until;
}

/* ---- loop iterations and responses ---- */

void harness_check_member(struct harness *harness, struct harness_member *member)
{
    const struct raft_status *status = &member->status.raft;
    if (status->applied >= harness->applied && !member->tampered && !member->config.raft.witness) {
        harness->applied = status->applied;
        harness->revision = member->revision;
        if (!harness->options.any_commands) observe_leases(harness, kv_store(member->kv));
    }
    if (any_tampered(harness)) return;
    sim_checker_check(&harness->checker, (unsigned)member->id - 1);
    if (harness->checker.violated) harness_breach(harness, "%s", harness->checker.text);
    if (status->durable_index > member->disk.last_index) {
        harness_breach(harness, "%" PRIu64 " reports %" PRIu64 " as durable, but it isn't on its disk", member->id,
                       status->durable_index);
    }
}

bool harness_is_applied(const struct harness *harness, uint64_t number)
{
    for (member_id id = 1; id <= harness->options.count; id++) {
        const struct harness_member *member = &harness->members[id];
        if (member->replog == NULL) continue;
        const struct store_record *record;
        uint64_t position = 0, value;
        while (store_history_next(kv_store(member->kv), 0, &position, &record, 1) == 1) {
            if (read_value(store_record_value(record, NULL), &value) && value == number) return true;
        }
    }
    return false;
}

static bool is_of_history(enum harness_kind kind)
{
    return kind == HARNESS_PUT || kind == HARNESS_DELETE || kind == HARNESS_READ;
}

/* If the test duplicates messages, a rejection may refer to a duplicate, so the outcome is unknown. */
static enum sim_operation_outcome outcome_of(const struct harness *harness, enum error error)
{
    if (error == ERR_OK) return SIM_DONE;
    return error == ERR_TIMEOUT || harness->options.duplicates ? SIM_UNKNOWN : SIM_REJECTED;
}

/* Records the response in the history. A successful request must be applied on this member (durability rule 4). */
static void record_response(struct harness *harness, const struct harness_member *member,
                            struct harness_request *request)
{
    const struct store *store = kv_store(member->kv);
    enum sim_operation_outcome outcome = outcome_of(harness, request->error);
    if (outcome == SIM_DONE && store_current_revision(store) < request->revision) {
        harness_breach(harness, "a request succeeded at revision %" PRId64 ", and isn't applied here",
                       request->revision);
    }
    char key[12];
    harness_key_text(request->key, key);
    const struct store_record *record;
    if (request->kind == HARNESS_READ && store_get(store, bytes_of_string(key), 0, &record) == ERR_OK) {
        read_value(store_record_value(record, NULL), &request->value);
    }
    if (outcome == SIM_UNKNOWN || request->lease != 0) return;
    struct sim_operation *operation = sim_history_respond(&harness->history, request->operation, outcome, harness->now);
    operation->revision = outcome == SIM_DONE ? request->revision : 0;
    operation->existed = request->existed;
    if (request->kind == HARNESS_READ) {
        operation->value = request->value;
        operation->revision = store_current_revision(store); /* the member may have applied more in this iteration */
    }
}

void harness_check_result(struct harness *harness, struct harness_member *member, const struct kv_result *result)
{
    uint64_t number = result->request;
    if (number == 0 || number > harness->request_count) {
        harness_breach(harness, "a result for an unknown request");
        return;
    }
    struct harness_request *request = &harness->requests[number];
    if (request->done || request->lost || request->member != member->id) {
        harness_breach(harness, "a duplicate or unexpected result for request %" PRIu64, number);
        return;
    }
    harness_print(harness, "%" PRIu64 " responds to request %" PRIu64 "%s%s", member->id, number,
                  result->error == ERR_OK ? "" : ": ", result->error == ERR_OK ? "" : error_code(result->error));
    request->done = true;
    request->error = result->error;
    request->revision = result->revision;
    request->existed = result->count > 0;
    request->count = result->count;
    request->responded_at = harness->now;
    if (request->kind != HARNESS_GRANT) {
        request->ttl_s = result->ttl_s;
        request->granted_ttl_s = result->granted_ttl_s;
    }
    harness_close_request(harness, request);
    if (member->tampered) return;
    if (is_of_history(request->kind)) record_response(harness, member, request);
    if (result->error != ERR_OK) return;
    if (request->kind == HARNESS_READ && member->status.raft.applied < request->applied) {
        harness_breach(harness, "request %" PRIu64 " read an older state than a member had before", number);
    }
    if (is_of_lease(request->kind)) check_lease_result(harness, request, number);
    /* The snapshot must be the current one on disk, and include every revision that was acknowledged before the
       request. */
    if (request->kind == HARNESS_SNAPSHOT &&
        (result->index != member->disk.snapshot_index || result->revision < request->floor)) {
        harness_breach(harness, "request %" PRIu64 " got a snapshot of index %" PRIu64 ", which is missing or stale",
                       number, result->index);
    }
    if (is_of_history(request->kind) && request->revision > harness->floor) harness->floor = request->revision;
}

/* ---- the end ---- */

void harness_check_end(struct harness *harness)
{
    static const struct sim_contents_reader reader = {.key = read_key, .value = read_value, .foreign = is_foreign};
    struct sim_contents_verdict contents = {0};
    const struct store *first = NULL;
    for (member_id id = 1; id <= harness->options.count; id++) {
        struct harness_member *member = &harness->members[id];
        if (member->replog == NULL || member->tampered) continue;
        member->status = replog_status(member->replog);
        if (member->status.raft.applied != harness->applied) {
            harness_breach(harness, "%" PRIu64 " applied %" PRIu64 " of %" PRIu64, id, member->status.raft.applied,
                           harness->applied);
            continue;
        }
        harness_check_member(harness, member);
        if (member->config.raft.witness) continue; /* it stores no keys */
        const struct store *store = kv_store(member->kv);
        store_verify(store);
        if (first != NULL) sim_contents_compare(first, store, &contents);
        first = store;
    }
    struct sim_verdict verdict = {.violated = false};
    if (first != NULL && !harness->options.any_commands) {
        sim_contents_explain(first, &reader, &harness->history, &contents);
        sim_history_check(&harness->history, &verdict);
    }
    if (contents.violated || verdict.violated) {
        harness_breach(harness, "%s", contents.violated ? contents.text : verdict.text);
    } else if (verdict.keys_undecided > 0) {
        harness_breach(harness, "the history is too complex to check for linearizability");
    }
}
