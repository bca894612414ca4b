#include "node_trace.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "replog/peers/peers_internal.h"

static bool is_shown(const struct node_trace *trace, const char *kind, char host, char other_host)
{
    if (trace->is_quiet || (trace->shown[0] != 0 && strstr(trace->shown, kind) == NULL)) return false;
    return trace->between[0] == 0 ||
           (strchr(trace->between, host) != NULL && strchr(trace->between, other_host) != NULL);
}

/* ---- short names ---- */

/* Returns false if the connection has no TLS session. */
static bool find_connection(struct node_trace *trace, const struct script_node *node,
                            const struct peer_connection *connection, unsigned *index)
{
    uint8_t exporter[NET_EXPORTER_BYTES];
    if (connection->state <= HANDSHAKE_CONNECTING || !net_exporter(node->net, connection->stream, exporter))
        return false;
    for (*index = 0; *index < trace->connection_count; ++*index) {
        if (memcmp(trace->exporters[*index], exporter, sizeof exporter) == 0) return true;
    }
    CHECK(trace->connection_count < NODE_CONNECTIONS_MAX);
    memcpy(trace->exporters[trace->connection_count++], exporter, sizeof exporter);
    return true;
}

static unsigned connection_number(struct node_trace *trace, unsigned index)
{
    if (trace->numbers[index] == 0) trace->numbers[index] = ++trace->last_number;
    return trace->numbers[index];
}

/* Returns NULL if the incarnation is unknown. */
static const char *incarnation_name(const struct node_trace *trace, uint64_t number)
{
    for (unsigned i = 0; i < trace->incarnation_count; i++) {
        if (trace->incarnations[i].number == number) return trace->incarnations[i].name;
    }
    return NULL;
}

static void name_incarnation(struct node_trace *trace, const struct script_node *node)
{
    uint64_t number = node->member->state.incarnation;
    if (incarnation_name(trace, number) != NULL) return;

    char letter = node->config.node_id[0];
    uint8_t ordinal = 1;
    for (unsigned i = 0; i < trace->incarnation_count; i++) ordinal += trace->incarnations[i].name[0] == letter;
    CHECK(trace->incarnation_count < NODE_INCARNATIONS_MAX);
    unsigned added = trace->incarnation_count++;
    trace->incarnations[added].number = number;
    snprintf(trace->incarnations[added].name, sizeof trace->incarnations[added].name, "%c%u", letter, ordinal);
}

static unsigned fork_number(struct node_trace *trace, uint16_t fork_id)
{
    unsigned i = 0;
    while (trace->fork_ids[i] != 0 && trace->fork_ids[i] != fork_id) CHECK(++i < NODE_FORKS_MAX);
    trace->fork_ids[i] = fork_id;
    return i + 1;
}

/* ---- messages ---- */

/* Members that don't vote are in parentheses. One that hasn't started is a question mark. */
static void describe_members(const struct configuration *members, struct buffer *out)
{
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *member = &members->items[i];
        const char *name = configured_member_has_started(member) ? member->node_id : "?";
        const char *host = member->peer_urls.items[0].host;
        buffer_append_format(out, member->role == MEMBER_VOTER ? " %s" : " (%s)", name);
        if (strcmp(name, host) != 0) buffer_append_format(out, "@%s", host);
    }
}

static void describe_message(const struct node_trace *trace, const struct handshake_message *message,
                             struct buffer *out)
{
    static const char *const proofs[] = {"key", "secret", "token"};
    static const char *const cluster_states[] = {"bootstrapping", "joining", "in-cluster"};
    const struct peer_last_seen *last_seen = &message->last_seen;
    switch (message->kind) {
    case HANDSHAKE_AUTHENTICATE:
        for (unsigned i = 0; i < PROOF_PURPOSE_COUNT; i++) {
            if (!public_key_is_none(&message->authenticate.proofs[i].key)) buffer_append_format(out, " %s", proofs[i]);
        }
        break;
    case HANDSHAKE_HELLO:
        buffer_append_format(out, " %s %s", incarnation_name(trace, message->hello.incarnation),
                             cluster_states[message->hello.cluster_state]);
        break;
    case HANDSHAKE_MEMBERS:
        describe_members(&message->members, out);
        break;
    case HANDSHAKE_LAST_SEEN:
        buffer_append_format(out, " %s",
                             last_seen->known.incarnation != 0 ? incarnation_name(trace, last_seen->known.incarnation)
                                                               : "never");
        if (last_seen->compared != 0)
            buffer_append_format(out, " compared=%s", incarnation_name(trace, last_seen->compared));
        break;
    case HANDSHAKE_REJECT:
        buffer_append_format(out, " %s", error_code(message->reject.reason));
        break;
    case HANDSHAKE_LOCATED:
    case HANDSHAKE_STATUS:
    case HANDSHAKE_UNKNOWN:
        break;
    }
}

void node_trace_write(struct node_trace *trace, struct script_node *node, const struct net_stream *stream,
                      struct bytes frames)
{
    static const char *const kinds[HANDSHAKE_UNKNOWN + 1] = {
        [HANDSHAKE_AUTHENTICATE] = "Authenticate", [HANDSHAKE_HELLO] = "Hello",     [HANDSHAKE_MEMBERS] = "Members",
        [HANDSHAKE_LAST_SEEN] = "LastSeen",        [HANDSHAKE_LOCATED] = "Located", [HANDSHAKE_REJECT] = "Reject"};
    const struct peer_connection *connection = LIST_FIRST(&node->member->peers->connections);
    while (connection != NULL && connection->stream != stream) connection = LIST_NEXT(connection, in_peers);
    unsigned index;
    if (connection == NULL || !find_connection(trace, node, connection, &index)) return;

    name_incarnation(trace, node);
    struct peer_frame frame;
    size_t size;
    for (; peer_frame_next(frames, &frame, &size) == ERR_OK;
         frames = bytes_of(frames.data + size, frames.size - size)) {
        struct handshake_message message;
        if (frame.kind != PEER_FRAME_HANDSHAKE) continue;
        CHECK(handshake_decode(&frame, &message) == ERR_OK);
        const char *kind = kinds[message.kind];
        if (kind == NULL || !is_shown(trace, kind, node->host[0], connection->url.host[0])) continue;

        buffer_append_format(&trace->text, "#%u %s->%s %s", connection_number(trace, index), node->host,
                             connection->url.host, kind);
        describe_message(trace, &message, &trace->text);
        buffer_append_byte(&trace->text, '\n');
    }
}

/* ---- states and decisions ---- */

void node_trace_states(struct node_trace *trace, struct script_node *node)
{
    static const char *const names[] = {
        [HANDSHAKE_CLOSED] = "CLOSED",       [HANDSHAKE_LOCATING] = "LOCATING",
        [HANDSHAKE_WAITING] = "WAITING",     [HANDSHAKE_BOOTSTRAPPING] = "BOOTSTRAPPING",
        [HANDSHAKE_COMPARING] = "COMPARING", [HANDSHAKE_ESTABLISHED] = "ESTABLISHED"};
    enum handshake_state states[NODE_CONNECTIONS_MAX] = {HANDSHAKE_CLOSED};
    const struct peer_connection *connection;
    LIST_FOREACH (connection, &node->member->peers->connections, in_peers) {
        unsigned index;
        if (connection->state < HANDSHAKE_LOCATING || !find_connection(trace, node, connection, &index)) continue;
        states[index] = connection->state;
        node->other_ends[index] = connection->url.host[0];
    }

    name_incarnation(trace, node);
    for (unsigned i = 0; i < trace->connection_count; i++) {
        if (states[i] != node->states[i] && is_shown(trace, "states", node->host[0], node->other_ends[i]))
            buffer_append_format(&trace->text, "#%u %s: %s\n", connection_number(trace, i), node->host,
                                 names[states[i]]);
        node->states[i] = states[i];
    }
}

/* Appends the field that begins with `name`, if there is one. Its value ends at `end`. */
static void append_field(struct buffer *out, const char *fields, const char *name, const char *end)
{
    const char *value = strstr(fields, name);
    if (value == NULL) return;
    value += strlen(name);
    buffer_append_format(out, " (%.*s)", (int)strcspn(value, end), value);
}

void node_trace_log(struct node_trace *trace, const struct script_node *node, enum logger_level level,
                    const char *event, const char *fields)
{
    bool is_of_joining = strstr(event, "join") != NULL || strstr(event, "bootstrap") != NULL;
    if ((level < LOGGER_LEVEL_WARN && !is_of_joining) || !is_shown(trace, "log", node->host[0], node->host[0])) return;
    buffer_append_format(&trace->text, "%s logs: %s", node->host, event);
    append_field(&trace->text, fields, "what=\"", "\"");
    append_field(&trace->text, fields, "reason=\"", "\"");
    append_field(&trace->text, fields, "missing=\"", "\"");
    buffer_append_byte(&trace->text, '\n');
}

void node_trace_status(struct node_trace *trace, const struct script_node *node)
{
    const struct member *member = node->member;
    buffer_append_format(&trace->text, "%s:", node->host);
    if (member->replog == NULL) {
        buffer_append_string(&trace->text, " no log");
    } else {
        buffer_append_string(&trace->text, " members");
        const struct configuration *members = replog_members(member->replog);
        describe_members(members, &trace->text);
        if (configuration_find(members, member->state.member) != NULL &&
            configuration_has_removed(members, member->state.member))
            buffer_append_string(&trace->text, ", also listed as removed");
        if (replog_consensus(member->replog).recovering) buffer_append_string(&trace->text, ", recovering");
        if (members->fork_id != 0)
            buffer_append_format(&trace->text, ", fork %u", fork_number(trace, members->fork_id));
        if (node->data[0] != 0) buffer_append_format(&trace->text, ", data %s", node->data);
        if (member_is_out_of_service(member)) buffer_append_string(&trace->text, ", out of service");
        if (member_wants_fork(member)) buffer_append_string(&trace->text, ", wants to fork");
    }

    struct obstacle obstacle;
    member_get_obstacle(member, &obstacle);
    if (obstacle.reason != OBSTACLE_NONE)
        buffer_append_format(&trace->text, ", %s%s%s", obstacle_code(obstacle.reason),
                             obstacle.missing[0] != 0 ? ": missing " : "", obstacle.missing);
    buffer_append_byte(&trace->text, '\n');
}
