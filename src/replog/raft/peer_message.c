/* peer_message.c - describes, measures and releases messages. peers/peer_codec.c has their wire format. */
#include "replog/raft/peer_message.h"

#include <inttypes.h>

#include "base/mem.h"

static const char *const type_names[PEER_MESSAGE_TYPE_END] = {
    [PEER_PREVOTE] = "prevote",
    [PEER_PREVOTE_REPLY] = "prevote_reply",
    [PEER_VOTE] = "vote",
    [PEER_VOTE_REPLY] = "vote_reply",
    [PEER_APPEND] = "append",
    [PEER_APPEND_REPLY] = "append_reply",
    [PEER_SNAPSHOT] = "snapshot",
    [PEER_SNAPSHOT_REPLY] = "snapshot_reply",
    [PEER_TIMEOUT_NOW] = "timeout_now",
    [PEER_READ] = "read",
    [PEER_READ_REPLY] = "read_reply",
    [PEER_FORWARD] = "forward",
    [PEER_FORWARD_REPLY] = "forward_reply",
    [PEER_GOODBYE] = "goodbye",
    [PEER_DIVERGED] = "diverged",
    [PEER_MACHINE_REQUEST] = "machine_request",
    [PEER_MACHINE_REPLY] = "machine_reply",
    [PEER_PING] = "ping",
    [PEER_HEALTH] = "health",
    [PEER_QUESTION] = "question",
    [PEER_QUESTION_REPLY] = "question_reply",
};

const char *peer_message_type_name(enum peer_message_type type)
{
    if ((size_t)type >= ARRAY_COUNT(type_names) || type_names[type] == NULL) return "unknown";
    return type_names[type];
}

/* Appends " NAME=VALUE", unless the value is zero. */
static void describe_number(struct buffer *out, const char *name, uint64_t value)
{
    if (value != 0) buffer_append_format(out, " %s=%" PRIu64, name, value);
}

static void describe_flag(struct buffer *out, const char *name, bool is_set)
{
    if (is_set) buffer_append_format(out, " %s", name);
}

static void describe_append(const struct peer_append *append, struct buffer *out)
{
    if (append->entry_count > 0) {
        buffer_append_format(out, " entries %" PRIu64 "..%" PRIu64, append->previous_index + 1,
                             append->previous_index + append->entry_count);
    }
    describe_number(out, "previous_index", append->previous_index);
    describe_number(out, "previous_term", append->previous_term);
    describe_number(out, "commit", append->commit);
    describe_number(out, "read_round", append->read_round);
    describe_number(out, "clearing_index", append->clearing_index);
}

static void describe_append_reply(const struct peer_append_reply *reply, struct buffer *out)
{
    if (reply->rejected) {
        buffer_append_format(out, " rejected_index=%" PRIu64, reply->rejected_index);
        describe_number(out, "hint_index", reply->hint_index);
        describe_number(out, "hint_term", reply->hint_term);
    } else {
        describe_number(out, "match_index", reply->match_index);
        describe_number(out, "received_index", reply->received_index);
        describe_number(out, "read_round", reply->read_round);
    }
    describe_flag(out, "recovering", reply->recovering);
}

void peer_message_describe(const struct peer_message *message, struct buffer *out)
{
    buffer_append_format(out, "%s term=%" PRIu64, peer_message_type_name(message->type), message->term);
    switch (message->type) {
    case PEER_PREVOTE:
    case PEER_VOTE:
        describe_number(out, "last_index", message->vote.last_index);
        describe_number(out, "last_term", message->vote.last_term);
        describe_flag(out, "transfer", message->vote.is_transfer);
        break;
    case PEER_PREVOTE_REPLY:
    case PEER_VOTE_REPLY:
        describe_number(out, "last_index", message->vote_reply.last_index);
        describe_flag(out, "denied", message->vote_reply.denied);
        describe_flag(out, "suspected", message->vote_reply.suspected);
        break;
    case PEER_APPEND:
        describe_append(&message->append, out);
        break;
    case PEER_APPEND_REPLY:
        describe_append_reply(&message->append_reply, out);
        break;
    case PEER_SNAPSHOT:
        describe_number(out, "last_index", message->snapshot.last_index);
        describe_number(out, "last_term", message->snapshot.last_term);
        describe_number(out, "offset", message->snapshot.offset);
        describe_number(out, "size_bytes", message->snapshot.size_bytes);
        break;
    case PEER_SNAPSHOT_REPLY:
        describe_number(out, "last_index", message->snapshot_reply.last_index);
        describe_number(out, "last_term", message->snapshot_reply.last_term);
        describe_number(out, "received_bytes", message->snapshot_reply.received_bytes);
        describe_flag(out, "rejected", message->snapshot_reply.rejected);
        break;
    case PEER_DIVERGED:
        describe_number(out, "index", message->diverged.index);
        break;
    case PEER_READ:
        describe_number(out, "id", message->read.id);
        describe_flag(out, "recovering", message->read.recovering);
        break;
    case PEER_READ_REPLY:
        describe_number(out, "id", message->read_reply.id);
        describe_number(out, "read_index", message->read_reply.read_index);
        describe_number(out, "commit", message->read_reply.commit);
        describe_flag(out, "rejected", message->read_reply.rejected);
        break;
    case PEER_FORWARD:
        describe_number(out, "sequence", message->forward.sequence);
        break;
    case PEER_FORWARD_REPLY:
        describe_number(out, "sequence", message->forward_reply.sequence);
        describe_number(out, "commit", message->forward_reply.commit);
        describe_flag(out, "rejected", message->forward_reply.rejected);
        break;
    case PEER_MACHINE_REQUEST:
        describe_number(out, "sequence", message->machine_request.sequence);
        break;
    case PEER_MACHINE_REPLY:
        describe_number(out, "sequence", message->machine_reply.sequence);
        describe_number(out, "applied", message->machine_reply.applied);
        describe_number(out, "commit", message->machine_reply.commit);
        describe_flag(out, "rejected", message->machine_reply.rejected);
        break;
    case PEER_QUESTION:
    case PEER_QUESTION_REPLY:
        describe_number(out, "id", message->question.id);
        break;
    default:
        break;
    }
    describe_flag(out, "unsaved", message->unsaved);
}

size_t peer_message_payload_bytes(const struct peer_message *message)
{
    size_t bytes = 0;
    switch (message->type) {
    case PEER_APPEND:
        for (uint32_t i = 0; i < message->append.entry_count; i++) bytes += message->append.entries[i]->record_bytes;
        return bytes;
    case PEER_FORWARD:
        return message->forward.entry->record_bytes;
    case PEER_SNAPSHOT:
        return message->snapshot.data.size;
    case PEER_PING:
        return message->ping.padding_bytes;
    case PEER_HEALTH:
        return message->health.report.size;
    case PEER_QUESTION:
    case PEER_QUESTION_REPLY:
        return message->question.data.size;
    default:
        return 0;
    }
}

bool peer_message_is_bulk(const struct peer_message *message)
{
    switch (message->type) {
    case PEER_APPEND: /* a heartbeat isn't, but an empty append that tests the follower's log is */
        return message->append.entry_count > 0 || message->append.is_bulk;
    case PEER_FORWARD:
    case PEER_SNAPSHOT:
    case PEER_QUESTION_REPLY:
    case PEER_PING: /* it measures how long bulk messages wait */
        return true;
    default:
        return false;
    }
}

bool peer_message_round_trip(const struct peer_message *message, time_ns connected_since, time_ns now, time_ns *out)
{
    if (message->type != PEER_HEALTH) return false;
    const struct peer_health *health = &message->health;
    if (health->ping_sent_at < connected_since || health->ping_sent_at > now) return false;

    time_ns elapsed = now - health->ping_sent_at;
    bool is_plausible = health->ping_held_for >= 0 && health->ping_held_for <= elapsed;
    *out = is_plausible ? elapsed - health->ping_held_for : 0;
    return true;
}

void peer_message_release(struct peer_message *message)
{
    if (message->type == PEER_APPEND) {
        struct peer_append *append = &message->append;
        for (uint32_t i = 0; i < append->entry_count; i++) entry_unref(append->entries[i]);
        mem_free(append->entries);
        append->entries = NULL;
        append->entry_count = 0;
    } else if (message->type == PEER_FORWARD && message->forward.entry != NULL) {
        entry_unref(message->forward.entry);
        message->forward.entry = NULL;
    }
}
