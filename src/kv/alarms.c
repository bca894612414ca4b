#include "kv/alarms.h"

#define ALARM_ITEM_BYTES 16u

static int alarm_compare(struct alarm a, struct alarm b)
{
    if (a.type != b.type) return a.type < b.type ? -1 : 1;
    return a.member < b.member ? -1 : a.member > b.member;
}

/* Returns the alarm's index in the sorted list, or its insertion point. */
static uint32_t alarms_position(const struct alarms *alarms, struct alarm alarm)
{
    uint32_t position = 0;
    while (position < alarms->count && alarm_compare(alarms->items[position], alarm) < 0) position++;
    return position;
}

bool alarms_has(const struct alarms *alarms, struct alarm alarm)
{
    uint32_t position = alarms_position(alarms, alarm);
    return position < alarms->count && alarm_compare(alarms->items[position], alarm) == 0;
}

bool alarms_any(const struct alarms *alarms, enum alarm_type type)
{
    uint32_t position = alarms_position(alarms, (struct alarm){.type = type});
    return position < alarms->count && alarms->items[position].type == type;
}

bool alarms_set(struct alarms *alarms, struct alarm alarm, bool raised)
{
    if (alarms_has(alarms, alarm) == raised || (raised && alarms->count == ALARMS_MAX)) return false;
    struct alarm *position = &alarms->items[alarms_position(alarms, alarm)];
    size_t after = (size_t)(&alarms->items[alarms->count] - position);
    if (raised) {
        memmove(position + 1, position, after * sizeof *position);
        *position = alarm;
        alarms->count++;
    } else {
        memmove(position, position + 1, (after - 1) * sizeof *position);
        alarms->count--;
    }
    return true;
}

void alarms_encode(const struct alarms *alarms, struct buffer *out)
{
    for (uint32_t i = 0; i < alarms->count; i++) {
        uint8_t item[ALARM_ITEM_BYTES];
        put_u64(item, alarms->items[i].member);
        put_u64(item + 8, alarms->items[i].type);
        buffer_append(out, item, sizeof item);
    }
}

enum error alarms_decode(struct alarms *alarms, struct bytes payload)
{
    *alarms = (struct alarms){.count = 0};
    if (payload.size % ALARM_ITEM_BYTES != 0) return ERR_CORRUPT_FILE;
    for (size_t at = 0; at < payload.size; at += ALARM_ITEM_BYTES) {
        struct alarm alarm = {.member = get_u64(payload.data + at), .type = get_u64(payload.data + at + 8)};
        bool is_in_order = alarms_position(alarms, alarm) == alarms->count;
        if (!alarm_type_is_known(alarm.type) || !is_in_order || !alarms_set(alarms, alarm, true))
            return ERR_CORRUPT_FILE;
    }
    return ERR_OK;
}
