/*
 * alarms.h - the cluster's alarms, as in etcd. An alarm is replicated state that makes every member reject writes until
 * an operator disarms it. alarms_check (quota.h) enforces this.
 *
 * NO_SPACE rejects commands that can grow the store: puts, transactions with a put, and lease grants. Deletes,
 * compactions and revokes are still allowed. CORRUPT rejects all of these. The leader raises NO_SPACE when the store
 * exceeds its quota (quota.h). Clients may raise and disarm both. Alarms survive restarts, and are part of snapshots.
 *
 * The payload of KV_CHUNK_ALARMS has a u64 member and a u64 type for each alarm, in sorted order. The chunk is omitted
 * if there are no alarms.
 */
#ifndef CORACLE_KV_ALARMS_H
#define CORACLE_KV_ALARMS_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"

#define ALARMS_MAX 64u

/* These values are used in the log, in snapshots and in etcd's API. */
enum alarm_type { ALARM_NO_SPACE = 1, ALARM_CORRUPT = 2 };

static inline bool alarm_type_is_known(uint64_t type)
{
    return type == ALARM_NO_SPACE || type == ALARM_CORRUPT;
}

struct alarm {
    member_id member; /* the member that the alarm refers to, as given when it was raised */
    uint64_t type;    /* an enum alarm_type */
};

/* A zeroed struct has no alarms. */
struct alarms {
    struct alarm items[ALARMS_MAX]; /* sorted by type, then by member */
    uint32_t count;
};

bool alarms_has(const struct alarms *alarms, struct alarm alarm);
/* Returns true if any member has an alarm of this type. */
bool alarms_any(const struct alarms *alarms, enum alarm_type type);
/* Raises or disarms an alarm. Returns false if nothing changed: the alarm was already raised or disarmed, or the list
   is full. */
bool alarms_set(struct alarms *alarms, struct alarm alarm, bool raised);

void alarms_encode(const struct alarms *alarms, struct buffer *out);
/* Replaces the alarms with those in the payload. Returns ERR_CORRUPT_FILE if the payload is malformed. */
enum error alarms_decode(struct alarms *alarms, struct bytes payload);

#endif
