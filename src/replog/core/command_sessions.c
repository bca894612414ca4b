#include "replog/core/command_sessions.h"

#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/random.h"

#define SESSIONS_VERSION 1u

void sessions_init(struct sessions *sessions, uint64_t machine_number)
{
    *sessions = (struct sessions){.machine_number = machine_number};
    sessions->slots = mem_alloc_zero(SESSIONS_MAX * sizeof sessions->slots[0]);
}

void sessions_free(struct sessions *sessions)
{
    mem_free(sessions->slots);
    *sessions = (struct sessions){0};
}

static struct command_session *sessions_find(const struct sessions *sessions, member_id member)
{
    for (uint32_t i = 0; i < sessions->count; i++) {
        if (sessions->slots[i].member == member) return &sessions->slots[i];
    }
    return NULL;
}

static bool session_has_bit(const struct command_session *session, uint64_t sequence)
{
    uint64_t bit = sequence % SESSION_WINDOW;
    return (session->window[bit / 64] >> (bit % 64)) & 1;
}

static bool session_was_admitted(const struct command_session *session, uint64_t incarnation, uint64_t sequence)
{
    if (incarnation != session->incarnation) return incarnation < session->incarnation;
    if (sequence > session->highest) return false;
    return session->highest - sequence >= SESSION_WINDOW || session_has_bit(session, sequence);
}

uint64_t sessions_incarnation(const struct sessions *sessions, member_id member)
{
    const struct command_session *session = sessions_find(sessions, member);
    return session == NULL ? 0 : session->incarnation;
}

bool sessions_contains(const struct sessions *sessions, member_id member, uint64_t incarnation, uint64_t sequence)
{
    const struct command_session *session = sessions_find(sessions, member);
    return session != NULL && session_was_admitted(session, incarnation, sequence);
}

static void session_reset(struct command_session *session, uint64_t incarnation)
{
    session->incarnation = incarnation;
    session->highest = 0;
    memset(session->window, 0, sizeof session->window);
}

void sessions_retain(struct sessions *sessions, const struct configuration *members)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < sessions->count; i++) {
        if (configuration_find(members, sessions->slots[i].member) == NULL) continue;
        if (kept < i) sessions->slots[kept] = sessions->slots[i];
        kept++;
    }
    sessions->count = kept;
}

void sessions_reserve_slot(struct sessions *sessions, const struct configuration *members)
{
    if (sessions->count == SESSIONS_MAX) sessions_retain(sessions, members);
}

bool sessions_admit(struct sessions *sessions, member_id member, uint64_t incarnation, uint64_t sequence)
{
    struct command_session *session = sessions_find(sessions, member);
    if (session == NULL) {
        CHECK(sessions->count < SESSIONS_MAX);
        session = &sessions->slots[sessions->count++];
        session->member = member;
        session_reset(session, incarnation);
    }
    if (session_was_admitted(session, incarnation, sequence)) return false;
    if (incarnation > session->incarnation) session_reset(session, incarnation);
    /* Slide the window forward to `sequence`. The bitmap is circular, so clear each bit that now stands for a new
       sequence number. */
    while (session->highest < sequence) {
        session->highest++;
        if (sequence - session->highest >= SESSION_WINDOW) session->highest = sequence - SESSION_WINDOW;
        uint64_t bit = session->highest % SESSION_WINDOW;
        session->window[bit / 64] &= ~(1ull << (bit % 64));
    }
    uint64_t bit = sequence % SESSION_WINDOW;
    session->window[bit / 64] |= 1ull << (bit % 64);
    return true;
}

uint64_t sessions_digest(const struct sessions *sessions)
{
    uint64_t digest = random_mix(sessions->machine_number);
    for (uint32_t i = 0; i < sessions->count; i++) {
        const struct command_session *session = &sessions->slots[i];
        digest = random_mix(digest ^ session->member);
        digest = random_mix(digest ^ session->incarnation);
        digest = random_mix(digest ^ session->highest);
        digest = random_mix(digest ^ crc32c(0, session->window, sizeof session->window));
    }
    return digest;
}

void sessions_encode(const struct sessions *sessions, struct buffer *out)
{
    buffer_append_u32(out, SESSIONS_VERSION);
    buffer_append_u32(out, sessions->count);
    buffer_append_u64(out, sessions->machine_number);
    for (uint32_t i = 0; i < sessions->count; i++) {
        const struct command_session *session = &sessions->slots[i];
        buffer_append_u64(out, session->member);
        buffer_append_u64(out, session->incarnation);
        buffer_append_u64(out, session->highest);
        buffer_append(out, session->window, sizeof session->window);
    }
}

enum error sessions_decode(struct sessions *sessions, struct bytes payload)
{
    struct reader reader = reader_of(payload);
    if (reader_u32(&reader) != SESSIONS_VERSION) return reader.failed ? ERR_CORRUPT_FILE : ERR_BAD_VERSION;
    uint32_t count = reader_u32(&reader);
    sessions->machine_number = reader_u64(&reader);
    if (reader.failed || count > SESSIONS_MAX) return ERR_CORRUPT_FILE;
    for (uint32_t i = 0; i < count; i++) {
        struct command_session *session = &sessions->slots[i];
        session->member = reader_u64(&reader);
        session->incarnation = reader_u64(&reader);
        session->highest = reader_u64(&reader);
        struct bytes window = reader_bytes(&reader, sizeof session->window);
        if (reader.failed || session->member == 0) return ERR_CORRUPT_FILE;
        for (uint32_t j = 0; j < i; j++) {
            if (sessions->slots[j].member == session->member) return ERR_CORRUPT_FILE;
        }
        memcpy(session->window, window.data, window.size);
    }
    if (reader_left(&reader) != 0) return ERR_CORRUPT_FILE;
    sessions->count = count;
    return ERR_OK;
}
