/*
 * alarms.h - the cluster's alarms. An alarm is replicated state, and makes every member refuse changes until somebody
 * disarms it.
 *
 * NO_SPACE refuses what makes the store larger: puts, transactions that may put, grants of leases. Deletes, compactions
 * and revokes go on. CORRUPT refuses every change. The leader raises NO_SPACE when the store is over its quota
 * (retention.c). Clients may raise and disarm both. Alarms outlast restarts and travel in snapshots.
 *
 * The payload of KV_CHUNK_ALARMS has for each alarm, in order: u64 member, u64 type. The chunk is left out if there are
 * no alarms.
 */
#ifndef CORACLE_KV_ALARMS_H
#define CORACLE_KV_ALARMS_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"

#define ALARMS_MAX 64u

/* The numbers are the same in the log, in snapshots, and in etcd's interface. */
enum alarm_type { ALARM_NO_SPACE = 1, ALARM_CORRUPT = 2 };

struct alarm {
    member_id member; /* the member that the alarm is about, as named by the client or leader that raised it */
    uint64_t type;    /* an enum alarm_type */
};

/* All zero means that there are no alarms. */
struct alarms {
    struct alarm items[ALARMS_MAX]; /* sorted by type, then by member */
    uint32_t count;
};

bool alarms_has(const struct alarms *alarms, struct alarm alarm);
/* Returns true if any member has an alarm of this type. */
bool alarms_any(const struct alarms *alarms, enum alarm_type type);
/* Raises or disarms an alarm. Returns false if nothing changed, or if there is no room for another alarm. */
bool alarms_set(struct alarms *alarms, struct alarm alarm, bool raised);

void alarms_encode(const struct alarms *alarms, struct buffer *out);
/* Replaces the alarms with those in the payload. Returns ERR_CORRUPT_FILE if the payload is malformed. */
enum error alarms_decode(struct alarms *alarms, struct bytes payload);

#endif
