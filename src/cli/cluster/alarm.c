/* alarm.c - `coracle alarm list` and `coracle alarm disarm`. */
#include <inttypes.h>

#include "cli/call.h"
#include "cli/cli.h"

static void print_alarms(struct call_run *run, const void *response, struct buffer *out)
{
    static const char *const names[] = {"none", "NOSPACE", "CORRUPT"};
    const Etcdserverpb__AlarmResponse *list = response;
    for (size_t i = 0; i < list->n_alarms; i++) {
        unsigned number = (unsigned)list->alarms[i]->alarm;
        const char *name = number < ARRAY_COUNT(names) ? names[number] : "unknown";
        if (run->as_etcdctl) {
            buffer_append_format(out, "memberID:%" PRIu64 " alarm:%s\n", list->alarms[i]->memberid, name);
        } else {
            buffer_append_format(out, "%016" PRIx64 "  %s\n", list->alarms[i]->memberid, name);
        }
    }
}

/* Disarms each active alarm, and prints those that were disarmed. */
static int run_alarm_disarm(struct call_run *run)
{
    Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
    const Etcdserverpb__AlarmResponse *list = call_request(run, ETCD_ALARM, &request.base);
    if (list == NULL) return run->exit_code;
    Etcdserverpb__ResponseHeader header = ETCDSERVERPB__RESPONSE_HEADER__INIT;
    Etcdserverpb__AlarmResponse disarmed = ETCDSERVERPB__ALARM_RESPONSE__INIT;
    size_t count = list->n_alarms;
    Etcdserverpb__AlarmMember *alarms = arena_alloc(&run->arena, count * sizeof *alarms);
    disarmed.alarms = arena_alloc(&run->arena, count * sizeof *disarmed.alarms);
    /* Copy the alarms, since the next request invalidates the list. */
    for (size_t i = 0; i < count; i++) alarms[i] = *list->alarms[i];
    request.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
    for (size_t i = 0; i < count; i++) {
        request.memberid = alarms[i].memberid;
        request.alarm = alarms[i].alarm;
        list = call_request(run, ETCD_ALARM, &request.base);
        if (list == NULL) return run->exit_code;
        if (list->n_alarms > 0) {
            disarmed.alarms[disarmed.n_alarms++] = &alarms[i];
        } else if (!run->as_etcdctl) {
            cli_error("the alarm of %016" PRIx64 " clears by itself when its cause ends; `coracle doctor` names it",
                      alarms[i].memberid);
        }
    }
    if (run->format == CALL_FIELDS) disarmed.header = &header; /* etcdctl prints a zeroed header in this format */
    struct buffer out = {0};
    if (!call_print_response(run, ETCD_ALARM, &disarmed.base)) print_alarms(run, &disarmed, &out);
    cli_print_and_free(&out);
    return run->exit_code;
}

const struct call alarm_calls[] = {
    {.usage = "alarm list",
     .summary = "list the active alarms",
     .description =
         "Prints the active alarms with their member IDs: NOSPACE (the disk or the memory is full, or the\n"
         "quota is exceeded) or CORRUPT (the member's data differs from the others'). `coracle doctor` says\n"
         "more.\n",
     CALL_REQUEST(ETCD_ALARM, etcdserverpb__alarm_request),
     .print = print_alarms},
    {.usage = "alarm disarm",
     .summary = "disarm all alarms",
     .description =
         "Disarms and prints the alarms that don't clear automatically, such as NOSPACE for an exceeded quota.\n"
         "Before you disarm that alarm, delete keys, or raise the quota on all nodes. The alarm for a full\n"
         "disk or full memory clears automatically once there is free space.\n",
     .run = run_alarm_disarm},
    {0},
};
