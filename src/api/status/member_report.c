#include "api/status/member_report.h"

#include "codec/protobuf_message.h"
#include "proto/coracle.pb-c.h"
#include "replog/host/member.h"

/* The numeric fields that have the same name in struct member_report and in the protobuf message. Both encoding and
   decoding use this list. */
#define NUMBERS(FIELD)                                                                                                 \
    FIELD(clock_ms)                                                                                                    \
    FIELD(machine)                                                                                                     \
    FIELD(log_sync_us)                                                                                                 \
    FIELD(data_bytes)                                                                                                  \
    FIELD(snapshot_estimate_bytes)                                                                                     \
    FIELD(quota_bytes)                                                                                                 \
    FIELD(quota_used_bytes)                                                                                            \
    FIELD(memory_limit_bytes)                                                                                          \
    FIELD(memory_used_bytes)                                                                                           \
    FIELD(memory_overflow_bytes)                                                                                       \
    FIELD(is_memory_full)                                                                                              \
    FIELD(disk_needed_bytes)                                                                                           \
    FIELD(disk_free_bytes)                                                                                             \
    FIELD(open_files)                                                                                                  \
    FIELD(open_files_max)                                                                                              \
    FIELD(certificate_days)                                                                                            \
    FIELD(exposed_ports)                                                                                               \
    FIELD(early_compactions)                                                                                           \
    FIELD(early_bound)                                                                                                 \
    FIELD(is_recovering)                                                                                               \
    FIELD(lacks_inodes)                                                                                                \
    FIELD(is_disk_full)                                                                                                \
    FIELD(is_in_memory)                                                                                                \
    FIELD(lacks_files)                                                                                                 \
    FIELD(durable_index)                                                                                               \
    FIELD(unguarded_ports)                                                                                             \
    FIELD(audit_lines_missing)                                                                                         \
    FIELD(priority)                                                                                                    \
    FIELD(serves_as_learner)                                                                                           \
    FIELD(requires_auth)                                                                                               \
    FIELD(login_need)                                                                                                  \
    FIELD(has_other_secret)                                                                                            \
    FIELD(audit_gap_count)                                                                                             \
    FIELD(thread_headroom)                                                                                             \
    FIELD(is_unavailable)                                                                                              \
    FIELD(write_age_ns)                                                                                                \
    FIELD(slow_cause)                                                                                                  \
    FIELD(slow_time_ns)                                                                                                \
    FIELD(slow_reference_ns)                                                                                           \
    FIELD(hanging_ns)                                                                                                  \
    FIELD(lost_leadership)                                                                                             \
    FIELD(sheds)                                                                                                       \
    FIELD(slow_hold)                                                                                                   \
    FIELD(staying_returned)                                                                                            \
    FIELD(staying_unchecked)                                                                                           \
    FIELD(staying_other)                                                                                               \
    FIELD(missing_links)                                                                                               \
    FIELD(audit_level)
#define COPY(name) to->name = from->name;

/* The result borrows the client's texts. */
static Coracle__ReportedClient reported_client_message(const struct reported_client *client, enum reported_role role)
{
    Coracle__ReportedClient message = CORACLE__REPORTED_CLIENT__INIT;
    message.role = role;
    message.cause = client->cause;
    message.amount = client->amount;
    message.user_id = client->user_id;
    message.host = (ProtobufCBinaryData){strlen(client->host), (uint8_t *)client->host};
    message.program = (ProtobufCBinaryData){strlen(client->program), (uint8_t *)client->program};
    return message;
}

void member_report_encode(const struct member_report *from, struct buffer *out)
{
    Coracle__MemberReport message = CORACLE__MEMBER_REPORT__INIT, *to = &message;
    NUMBERS(COPY)

    uint64_t lags[MEMBER_REPORT_LAGS_MAX];
    to->lags = lags;
    for (size_t i = 0; i < MEMBER_REPORT_LAGS_MAX; i++) {
        const struct archive_lag *lag = &from->lags[i];
        if (lag->version != 0) lags[to->n_lags++] = (uint64_t)lag->version << 32 | lag->age_s;
    }

    Coracle__MemberProgress progress[MEMBERS_MAX], *pointers[MEMBERS_MAX];
    to->progress = pointers;
    for (size_t i = 0; i < MEMBERS_MAX && from->progress[i].id != 0; i++) {
        coracle__member_progress__init(&progress[i]);
        progress[i].id = from->progress[i].id;
        progress[i].entries_behind = from->progress[i].entries_behind;
        progress[i].round_trip_us = from->progress[i].round_trip_us;
        pointers[to->n_progress++] = &progress[i];
    }

    Coracle__ReportedClient clients[REPORTED_ROLE_COUNT], *client_pointers[REPORTED_ROLE_COUNT];
    to->clients = client_pointers;
    for (enum reported_role role = 0; role < REPORTED_ROLE_COUNT; role++) {
        if (from->clients[role].amount == 0) continue;
        clients[role] = reported_client_message(&from->clients[role], role);
        client_pointers[to->n_clients++] = &clients[role];
    }
    if (protobuf_c_message_get_packed_size(&message.base) > PEER_REPORT_BYTES_MAX) to->n_clients = 0;
    protobuf_pack(&message.base, out);
}

/* `out` must be zeroed. */
static void copy_printable(ProtobufCBinaryData text, char out[static LOAD_NAME_BYTES])
{
    for (size_t i = 0; i < text.len && i + 1 < LOAD_NAME_BYTES; i++)
        out[i] = (char)(text.data[i] >= ' ' && text.data[i] <= '~' ? text.data[i] : '?');
}

static void copy_reported_client(const Coracle__ReportedClient *from, struct reported_client *to)
{
    *to = (struct reported_client){.amount = from->amount, .cause = from->cause, .user_id = from->user_id};
    copy_printable(from->host, to->host);
    copy_printable(from->program, to->program);
}

static void copy_member_report(const Coracle__MemberReport *from, struct member_report *to)
{
    NUMBERS(COPY)
    for (size_t i = 0; i < from->n_clients; i++) {
        const Coracle__ReportedClient *client = from->clients[i];
        if (client->role < REPORTED_ROLE_COUNT) copy_reported_client(client, &to->clients[client->role]);
    }
    for (size_t i = 0; i < from->n_lags && i < MEMBER_REPORT_LAGS_MAX; i++) {
        to->lags[i] = (struct archive_lag){(uint32_t)(from->lags[i] >> 32), (uint32_t)from->lags[i]};
    }
    for (size_t i = 0; i < from->n_progress && i < MEMBERS_MAX; i++) {
        const Coracle__MemberProgress *progress = from->progress[i];
        to->progress[i] = (struct member_progress){progress->id, progress->entries_behind, progress->round_trip_us};
    }
}

bool member_report_decode(struct bytes data, struct member_report *out)
{
    struct arena arena = {0};
    ProtobufCMessage *message;
    *out = (struct member_report){0};
    bool good = protobuf_unpack(&coracle__member_report__descriptor, data, PROTOBUF_MEMORY_BYTES_MAX, &arena, &message,
                                NULL) == PROTOBUF_OK;
    if (good) copy_member_report((const Coracle__MemberReport *)message, out);
    arena_free(&arena);
    return good;
}
