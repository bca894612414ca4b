/* peer_message.c - names, describes, times and releases messages. peers/peer_codec.c has their wire format. */
#include "replog/raft/peer_message.h"

#include <inttypes.h>
#include <sys/param.h>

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

void peer_message_describe(const struct peer_message *message, struct buffer *out)
{
    buffer_append_format(out, "%s term=%" PRIu64, peer_message_type_name(message->type), message->term);
    if (message->entry_count > 0) {
        buffer_append_format(out, " entries %" PRIu64 "..%" PRIu64, message->index + 1,
                             message->index + message->entry_count);
    }
    buffer_append_format(out, " index=%" PRIu64, message->index);
    const struct {
        const char *name;
        uint64_t value;
    } fields[] = {
        {"log_term", message->log_term},   {"commit", message->commit},           {"hint_index", message->hint_index},
        {"hint_term", message->hint_term}, {"context", message->context},         {"offset", message->offset},
        {"total", message->total},         {"received", message->received_index},
    };
    for (size_t i = 0; i < ARRAY_COUNT(fields); i++) {
        if (fields[i].value == 0) continue;
        buffer_append_format(out, " %s=%" PRIu64, fields[i].name, fields[i].value);
    }
    if (message->rejected) buffer_append_string(out, " rejected");
    if (message->recovering) buffer_append_string(out, " recovering");
    if (message->unsaved) buffer_append_string(out, " unsaved");
}

bool peer_message_round_trip(const struct peer_message *message, time_ns connected_since, time_ns now, time_ns *out)
{
    if (message->type != PEER_HEALTH) return false;
    if (message->context < (uint64_t)connected_since || message->context > (uint64_t)now) return false;

    uint64_t elapsed = (uint64_t)now - message->context;
    *out = (time_ns)(elapsed - MIN(message->offset, elapsed));
    return true;
}

void peer_message_release(struct peer_message *message)
{
    for (uint32_t i = 0; i < message->entry_count; i++) entry_unref(message->entries[i]);
    mem_free(message->entries);
    message->entries = NULL;
    message->entry_count = 0;
}
