#include "kv/alarms.h"

#define ITEM_BYTES 16u

static int compare(struct alarm a, struct alarm b)
{
    if (a.type != b.type) return a.type < b.type ? -1 : 1;
    return a.member < b.member ? -1 : a.member > b.member;
}

/* Returns the alarm's place in the sorted list, or the place where it belongs. */
static uint32_t place_of(const struct alarms *alarms, struct alarm alarm)
{
    uint32_t place = 0;
    while (place < alarms->count && compare(alarms->items[place], alarm) < 0) place++;
    return place;
}

bool alarms_has(const struct alarms *alarms, struct alarm alarm)
{
    uint32_t place = place_of(alarms, alarm);
    return place < alarms->count && compare(alarms->items[place], alarm) == 0;
}

bool alarms_any(const struct alarms *alarms, enum alarm_type type)
{
    uint32_t place = place_of(alarms, (struct alarm){.type = type});
    return place < alarms->count && alarms->items[place].type == type;
}

bool alarms_set(struct alarms *alarms, struct alarm alarm, bool raised)
{
    if (alarms_has(alarms, alarm) == raised || (raised && alarms->count == ALARMS_MAX)) return false;
    struct alarm *place = &alarms->items[place_of(alarms, alarm)];
    size_t after = (size_t)(&alarms->items[alarms->count] - place);
    if (raised) {
        memmove(place + 1, place, after * sizeof *place);
        *place = alarm;
        alarms->count++;
    } else {
        memmove(place, place + 1, (after - 1) * sizeof *place);
        alarms->count--;
    }
    return true;
}

void alarms_encode(const struct alarms *alarms, struct buffer *out)
{
    for (uint32_t i = 0; i < alarms->count; i++) {
        uint8_t item[ITEM_BYTES];
        put_u64(item, alarms->items[i].member);
        put_u64(item + 8, alarms->items[i].type);
        buffer_append(out, item, sizeof item);
    }
}

enum error alarms_decode(struct alarms *alarms, struct bytes payload)
{
    *alarms = (struct alarms){.count = 0};
    if (payload.size % ITEM_BYTES != 0) return ERR_CORRUPT_FILE;
    for (size_t at = 0; at < payload.size; at += ITEM_BYTES) {
        struct alarm alarm = {.member = get_u64(payload.data + at), .type = get_u64(payload.data + at + 8)};
        bool is_known = alarm.type == ALARM_NO_SPACE || alarm.type == ALARM_CORRUPT;
        bool is_in_order = place_of(alarms, alarm) == alarms->count;
        if (!is_known || !is_in_order || !alarms_set(alarms, alarm, true)) return ERR_CORRUPT_FILE;
    }
    return ERR_OK;
}
