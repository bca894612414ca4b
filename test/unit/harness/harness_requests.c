/* harness_requests.c - clients' requests to a member. harness_checks.c checks the results. */
#include <inttypes.h>

#include "base/check.h"
#include "base/mem.h"
#include "harness_internal.h"

static uint64_t *open_of(struct harness *harness, enum harness_kind kind)
{
    bool writes = kind == HARNESS_PUT || kind == HARNESS_DELETE || kind == HARNESS_GRANT || kind == HARNESS_REVOKE ||
                  kind == HARNESS_COMMAND;
    return writes ? &harness->open_writes : &harness->open_reads;
}

static uint64_t submit(struct harness *harness, enum harness_kind kind, member_id id, uint32_t key)
{
    CHECK(key < HARNESS_KEYS && harness_member(harness, id)->replog != NULL);
    uint64_t number = ++harness->request_count;
    if (number >= harness->request_capacity) {
        harness->request_capacity = harness->request_capacity == 0 ? 1024 : harness->request_capacity * 2;
        harness->requests = mem_realloc(harness->requests, harness->request_capacity * sizeof harness->requests[0]);
    }
    harness->requests[number] = (struct harness_request){.kind = kind,
                                                         .member = id,
                                                         .key = key,
                                                         .floor = harness->floor,
                                                         .applied = harness->applied,
                                                         .sent_at = harness->now};
    harness_print(harness, "%" PRIu64 " gets request %" PRIu64, id, number);
    *open_of(harness, kind) += 1;
    enum sim_operation_kind operation = kind == HARNESS_PUT ? SIM_PUT : kind == HARNESS_DELETE ? SIM_DELETE : SIM_GET;
    if (kind <= HARNESS_DELETE) {
        harness->requests[number].operation =
            sim_history_send(&harness->history, operation, (uint32_t)id, key, number, harness->now);
    }
    return number;
}

static uint64_t propose(struct harness *harness, uint64_t number, struct entry *entry)
{
    struct replog_event event = {REPLOG_PROPOSE, .request = {.id = number,
                                                             .owner = harness->owner,
                                                             .proposal.work = harness->work,
                                                             .requester = harness->requester,
                                                             .proposal.entry = entry}};
    harness_step(harness, harness->requests[number].member, &event);
    return number;
}

void harness_close_request(struct harness *harness, const struct harness_request *request)
{
    *open_of(harness, request->kind) -= 1;
}

void harness_lose_requests(struct harness *harness, member_id id)
{
    for (uint64_t number = 1; number <= harness->request_count; number++) {
        struct harness_request *request = &harness->requests[number];
        if (request->member != id || request->done || request->lost) continue;
        request->lost = true;
        harness_close_request(harness, request);
    }
}

const struct harness_request *harness_request(const struct harness *harness, uint64_t number)
{
    CHECK(number >= 1 && number <= harness->request_count);
    return &harness->requests[number];
}

/* ---- keys ---- */

uint64_t harness_put(struct harness *harness, member_id id, uint32_t key)
{
    return harness_put_leased(harness, id, key, 0);
}

uint64_t harness_put_leased(struct harness *harness, member_id id, uint32_t key, uint64_t lease)
{
    uint64_t number = submit(harness, HARNESS_PUT, id, key);
    harness->requests[number].lease = lease;
    char text[12];
    /* Keys with a lease are deleted when it expires, without a client's request. So these keys aren't part of the
       history. */
    snprintf(text, sizeof text, lease == 0 ? "key-%02u" : "leased-%02u", key);
    struct buffer value = {0};
    buffer_append_decimal(&value, number);
    while (value.size < harness->options.value_bytes) buffer_append_byte(&value, 'x');
    struct entry *entry = command_put(bytes_of_string(text), buffer_bytes(&value), lease);
    buffer_free(&value);
    return propose(harness, number, entry);
}

uint64_t harness_delete(struct harness *harness, member_id id, uint32_t key)
{
    uint64_t number = submit(harness, HARNESS_DELETE, id, key);
    char text[12];
    harness_key_text(key, text);
    return propose(harness, number, command_delete(bytes_of_string(text)));
}

uint64_t harness_read(struct harness *harness, member_id id, uint32_t key)
{
    uint64_t number = submit(harness, HARNESS_READ, id, key);
    struct replog_event event = {REPLOG_READ, .request = {.id = number, .owner = harness->owner}};
    harness_step(harness, id, &event);
    return number;
}

/* ---- leases ---- */

static uint64_t submit_lease_command(struct harness *harness, enum harness_kind kind, member_id id, uint64_t lease)
{
    uint64_t number = submit(harness, kind, id, 0);
    harness->requests[number].lease = lease;
    harness->requests[number].lease_was_there = harness_lease(harness, lease)->there;
    harness_lease(harness, lease)->known = true;
    harness->requests[number].lease_safe_until = harness_lease(harness, lease)->safe_until;
    return number;
}

uint64_t harness_grant(struct harness *harness, member_id id, uint64_t lease, int64_t ttl_s)
{
    uint64_t number = submit_lease_command(harness, HARNESS_GRANT, id, lease);
    harness->requests[number].granted_ttl_s = ttl_s;
    return propose(harness, number, command_lease_grant(lease, ttl_s));
}

uint64_t harness_revoke(struct harness *harness, member_id id, uint64_t lease)
{
    harness_lease(harness, lease)->client_revokes = true;
    return propose(harness, submit_lease_command(harness, HARNESS_REVOKE, id, lease), command_lease_revoke(lease));
}

static uint64_t submit_to_leader(struct harness *harness, enum harness_kind kind, member_id id, uint64_t lease)
{
    uint64_t number = submit_lease_command(harness, kind, id, lease);
    struct kv_lease_request request = {.lease = lease, .renew = kind == HARNESS_RENEW};
    struct replog_event event = {REPLOG_MACHINE_REQUEST,
                                 .request = {.id = number, .owner = harness->owner, .payload = &request}};
    harness_step(harness, id, &event);
    return number;
}

uint64_t harness_renew(struct harness *harness, member_id id, uint64_t lease)
{
    return submit_to_leader(harness, HARNESS_RENEW, id, lease);
}

uint64_t harness_time(struct harness *harness, member_id id, uint64_t lease)
{
    return submit_to_leader(harness, HARNESS_TIME, id, lease);
}

/* ---- others ---- */

uint64_t harness_command(struct harness *harness, member_id id, struct entry *entry)
{
    CHECK(harness->options.any_commands);
    return propose(harness, submit(harness, HARNESS_COMMAND, id, 0), entry);
}

uint64_t harness_want_snapshot(struct harness *harness, member_id id)
{
    uint64_t number = submit(harness, HARNESS_SNAPSHOT, id, 0);
    struct replog_event event = {REPLOG_WANT_SNAPSHOT, .request = {.id = number}};
    harness_step(harness, id, &event);
    return number;
}

uint64_t harness_move_leader(struct harness *harness, member_id id, member_id target)
{
    uint64_t number = submit(harness, HARNESS_MOVE, id, 0);
    struct replog_event event = {REPLOG_MOVE_LEADER, .request = {.id = number, .target = target}};
    harness_step(harness, id, &event);
    return number;
}
