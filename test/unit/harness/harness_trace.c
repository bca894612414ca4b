/* harness_trace.c - writes events as lines that a script can compare. */
#include <stdio.h>

#include "harness_internal.h"
#include "replog/core/membership_change.h"

typedef unsigned long long ull; /* for printing */

void harness_print(struct harness *harness, const char *format, ...)
{
    if (harness->trace == NULL || harness->quiet) return;
    char line[2048];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(line, sizeof line, format, arguments);
    va_end(arguments);
    buffer_append_string(harness->trace, line);
    buffer_append_byte(harness->trace, '\n');
}

void harness_log(struct logger *logger, enum logger_level level, const char *event, const char *fields)
{
    const struct harness_logger *own = (const struct harness_logger *)logger;
    harness_print(own->harness, "%llu logs %s: %s%s%s", (ull)own->id, logger_level_name(level), event,
                  fields[0] == 0 ? "" : ", ", fields);
}

/* Appends the members as "{1,2,3}", with learners in parentheses. */
static void append_members(const struct configuration *members, struct buffer *out)
{
    for (uint32_t i = 0; i < members->count; i++) {
        bool votes = members->items[i].role == MEMBER_VOTER;
        buffer_append_format(out, votes ? "%c%llu" : "%c(%llu)", i == 0 ? '{' : ',', (ull)members->items[i].id);
    }
    buffer_append_byte(out, '}');
}

/* Appends the index and the term, if the entry has them, and then the members, or the key of a put. */
static void append_entry(const struct entry *entry, struct buffer *out)
{
    struct configuration members;
    struct arena arena = {.chunks = NULL};
    struct command command;
    if (entry_index(entry) != 0)
        buffer_append_format(out, "%llu/%llu", (ull)entry_index(entry), (ull)entry_term(entry));
    if (configuration_of_entry(entry, &members)) {
        buffer_append_byte(out, ':');
        append_members(&members, out);
    } else if (entry_type_of(entry) == ENTRY_MEMBERSHIP) {
        buffer_append_string(out, "a change of members");
    } else if (entry_type_of(entry) == ENTRY_COMMAND && command_decode(entry, &arena, &command) == ERR_OK) {
        if (entry_index(entry) != 0) buffer_append_byte(out, ':');
        if (command.kind == COMMAND_PUT) {
            buffer_append(out, command.put.key.data, command.put.key.size);
        } else {
            buffer_append_string(out, command_kind_name(command.kind));
        }
    }
    arena_free(&arena);
}

static void append_entries(struct entry *const *entries, uint32_t count, struct buffer *out)
{
    for (uint32_t i = 0; i < count; i++) {
        if (i > 0) buffer_append_byte(out, ' ');
        append_entry(entries[i], out);
    }
}

/* Prints nothing for 0. */
static void print_id(const char *name, uint64_t id, struct buffer *out)
{
    if (id == UINT64_MAX) {
        buffer_append_format(out, " %s=recovery", name); /* READ_CONTEXT_RECOVERY */
    } else if (id != 0) {
        buffer_append_format(out, " %s=%llu", name, (ull)id);
    }
}

static void print_flag(const char *name, bool is_set, struct buffer *out)
{
    if (is_set) buffer_append_format(out, " %s", name);
}

static void print_entries(struct entry *const *entries, uint32_t count, struct buffer *out)
{
    if (count == 0) return;
    buffer_append_string(out, " [");
    append_entries(entries, count, out);
    buffer_append_byte(out, ']');
}

static void print_append(const struct peer_append *append, struct buffer *out)
{
    buffer_append_format(out, " prev=%llu/%llu commit=%llu", (ull)append->previous_index, (ull)append->previous_term,
                         (ull)append->commit);
    if (append->held_index > 0) buffer_append_format(out, " held=%llu", (ull)append->held_index);
    print_id("round", append->read_round, out);
    print_entries(append->entries, append->entry_count, out);
}

static void print_append_reply(const struct peer_append_reply *reply, struct buffer *out)
{
    if (reply->rejected) {
        buffer_append_format(out, " rejected=%llu hint=%llu/%llu", (ull)reply->rejected_index, (ull)reply->hint_index,
                             (ull)reply->hint_term);
    } else {
        buffer_append_format(out, " ack=%llu", (ull)reply->match_index);
    }
    if (reply->received_index > 0) buffer_append_format(out, " received=%llu", (ull)reply->received_index);
    print_id("round", reply->read_round, out);
    print_flag("recovering", reply->recovering, out);
}

static void print_body(const struct peer_message *message, struct buffer *out)
{
    switch (message->type) {
    case PEER_PREVOTE:
    case PEER_VOTE:
        buffer_append_format(out, " last=%llu/%llu", (ull)message->vote.last_index, (ull)message->vote.last_term);
        print_flag("transfer", message->vote.is_transfer, out);
        break;
    case PEER_PREVOTE_REPLY:
    case PEER_VOTE_REPLY:
        buffer_append_string(out, message->vote_reply.denied ? " denied" : " granted");
        print_flag("suspected", message->vote_reply.suspected, out);
        break;
    case PEER_APPEND:
        print_append(&message->append, out);
        break;
    case PEER_APPEND_REPLY:
        print_append_reply(&message->append_reply, out);
        break;
    case PEER_SNAPSHOT:
        buffer_append_format(out, " last=%llu/%llu", (ull)message->snapshot.last_index,
                             (ull)message->snapshot.last_term);
        break;
    case PEER_SNAPSHOT_REPLY:
        buffer_append_format(out, " has=%llu", (ull)message->snapshot_reply.last_index);
        print_flag("rejected", message->snapshot_reply.rejected, out);
        break;
    case PEER_READ:
        print_id("id", message->read.id, out);
        print_flag("recovering", message->read.recovering, out);
        break;
    case PEER_READ_REPLY:
        if (!message->read_reply.rejected)
            buffer_append_format(out, " index=%llu", (ull)message->read_reply.read_index);
        print_flag("rejected", message->read_reply.rejected, out);
        print_id("id", message->read_reply.id, out);
        break;
    case PEER_FORWARD:
        print_id("sequence", message->forward.sequence, out);
        print_entries(&message->forward.entry, 1, out);
        break;
    case PEER_FORWARD_REPLY:
        print_flag("rejected", message->forward_reply.rejected, out);
        print_id("sequence", message->forward_reply.sequence, out);
        break;
    case PEER_MACHINE_REQUEST:
        print_id("sequence", message->machine_request.sequence, out);
        break;
    case PEER_MACHINE_REPLY:
        print_id("sequence", message->machine_reply.sequence, out);
        break;
    default:
        break;
    }
    print_flag("unsaved", message->unsaved, out);
}

void harness_print_message(struct harness *harness, const char *arrow, const struct peer_message *message,
                           const char *end)
{
    if (harness->trace == NULL || harness->quiet) return;
    bool received = arrow[0] == '<';
    struct buffer *out = harness->trace;
    buffer_append_format(out, "%llu %s %llu %s term=%llu", (ull)(received ? message->to : message->from), arrow,
                         (ull)(received ? message->from : message->to), peer_message_type_name(message->type),
                         (ull)message->term);
    print_body(message, out);
    buffer_append_format(out, "%s\n", end);
}

void harness_print_disk_work(struct harness *harness, const struct harness_member *member)
{
    const struct raft_effects *effects = &member->effects.raft;
    if (harness->trace == NULL || harness->quiet) return;
    for (uint32_t i = 0; i < effects->log_read_count; i++) {
        harness_print(harness, "%llu reads its log from %llu for %llu", (ull)member->id,
                      (ull)effects->log_reads[i].first_index, (ull)effects->log_reads[i].peer);
    }
    const struct raft_write *write = &effects->write;
    if (write->entry_count > 0) {
        buffer_append_format(harness->trace, "%llu writes ", (ull)member->id);
        append_entries(write->entries, write->entry_count, harness->trace);
        buffer_append_format(harness->trace, " (write %llu)\n", (ull)write->number);
    }
    const struct raft_save *save = &effects->save;
    if (save->number == 0) return;
    char no_vote[48] = "";
    if (save->no_vote_before_term != 0) {
        snprintf(no_vote, sizeof no_vote, " no_vote_before_term=%llu", (ull)save->no_vote_before_term);
    }
    harness_print(harness, "%llu saves term=%llu vote=%llu%s%s (save %llu)", (ull)member->id, (ull)save->term,
                  (ull)save->vote, no_vote, save->recovering ? " recovering" : "", (ull)save->number);
}

void harness_print_changes(struct harness *harness, const struct harness_member *member, const struct raft_status *old)
{
    const struct raft_status *status = &member->status.raft;
    if (status->role != old->role || status->term != old->term || status->leader != old->leader) {
        char leader[32] = "";
        if (status->role == RAFT_FOLLOWER && status->leader != 0) {
            snprintf(leader, sizeof leader, " of %llu", (ull)status->leader);
        }
        harness_print(harness, "%llu is %s%s, term %llu", (ull)member->id, raft_role_name(status->role), leader,
                      (ull)status->term);
    }
    if (old->recovering && !status->recovering) {
        harness_print(harness, "%llu has recovered", (ull)member->id);
    }
    if (status->commit != old->commit) {
        harness_print(harness, "%llu commits %llu", (ull)member->id, (ull)status->commit);
    }
}

void harness_print_status(struct harness *harness, member_id id)
{
    const struct harness_member *member = &harness->members[id];
    if (member->replog == NULL) {
        harness_print(harness, "%llu: down", (ull)id);
        return;
    }
    struct replog_status whole = replog_status(member->replog);
    const struct raft_status *status = &whole.raft;
    char leader[32] = "";
    if (status->role == RAFT_FOLLOWER && status->leader != 0) {
        snprintf(leader, sizeof leader, " of %llu", (ull)status->leader);
    }
    harness_print(harness,
                  "%llu: %s%s, term=%llu vote=%llu log=%llu..%llu last_term=%llu durable=%llu commit=%llu "
                  "applied=%llu%s%s",
                  (ull)id, raft_role_name(status->role), leader, (ull)status->term, (ull)status->vote,
                  (ull)status->first_index, (ull)status->last_index, (ull)status->last_term, (ull)status->durable_index,
                  (ull)status->commit, (ull)status->applied, status->may_serve ? " may_serve" : "",
                  status->recovering ? " recovering" : "");
    if (status->role != RAFT_LEADER) return;
    struct raft_peer_status peers[MEMBERS_MAX];
    uint32_t peer_count = replog_peers(member->replog, peers);
    for (uint32_t i = 0; i < peer_count; i++) {
        const struct raft_peer_status *peer = &peers[i];
        harness_print(harness, "   %llu: match=%llu next=%llu%s%s%s", (ull)peer->id, (ull)peer->match, (ull)peer->next,
                      peer->recently_active ? "" : " silent", peer->needs_snapshot ? " needs_snapshot" : "",
                      peer->recovering ? " recovering" : "");
    }
}
