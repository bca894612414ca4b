/* compact.c - `coracle compact`: discards the history before a revision. */

#include "cli/call.h"

static bool physical;

static void fill_compact(struct call_run *run, void *message)
{
    Etcdserverpb__CompactionRequest *request = message;
    uint64_t revision = 0;
    if (!options_parse_number(run->arguments[0], &revision) || revision == 0 || revision > INT64_MAX) {
        call_reject(run, CTL_FAILED, "invalid revision \"%s\"; use a positive number", run->arguments[0]);
    }
    request->revision = (int64_t)revision;
    request->physical = physical;
    run->format = CALL_SIMPLE; /* etcdctl ignores -w for this response */
}

static const struct option_row compact_flags[] = {
    OPT_SWITCH("physical", &physical, "Wait until the node has freed the memory."),
};

const struct call compact_calls[] = {
    {.usage = "compact REVISION",
     .names_cluster = true,
     .ctl_usage = "compaction REVISION",
     .summary = "delete the history before a revision",
     .description = "Deletes the history before REVISION. Reads and watches of older revisions then fail.\n"
                    "Nodes also compact automatically when the history exceeds its memory budget.\n",
     .examples = "  coracle compact 1200\n",
     .flags = CALL_FLAGS(compact_flags),
     CALL_REQUEST(ETCD_COMPACT, etcdserverpb__compaction_request),
     .fill = fill_compact,
     .done = "compacted at %s",
     .ctl_done = "compacted revision %s"},
    {0},
};
