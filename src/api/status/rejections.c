#include "api/status/rejections.h"

#include <inttypes.h>

#include "base/setting_names.h"

/* A client's lead is limited, so that another one soon replaces it once it has stopped. */
#define VOTES_MAX 100u

#define SPREAD_CLIENTS                                                                                                 \
    "fix the client if it leaks or doesn't read; otherwise add memory, spread the clients over more members, or, if "  \
    "it is set, raise "

static const struct {
    const char *name;
    const char *remedy;
    enum named_setting setting; /* its name completes the remedy */
} limit_texts[LIMIT_COUNT] = {
    [LIMIT_CONNECTIONS] = {"connections", "raise the open files limit and, if it is set, ", NAME_OF_MAX_CONNECTIONS},
    [LIMIT_MEMORY] = {"memory", SPREAD_CLIENTS, NAME_OF_CONNECTION_MEMORY},
    [LIMIT_REQUESTS] = {"requests", "send fewer or smaller requests at once", NAME_OF_NO_SETTING},
    [LIMIT_WATCHES] = {"watches", SPREAD_CLIENTS, NAME_OF_CONNECTION_MEMORY},
    [LIMIT_LEASES] = {"leases", "revoke unused leases, add memory, or, if it is set, raise ", NAME_OF_QUOTA},
    [LIMIT_LOGINS] = {"logins", "reuse auth tokens, use client certificates, or lower --bcrypt-cost",
                      NAME_OF_NO_SETTING},
    [LIMIT_QUOTA] = {"quota", "delete keys and compact, or raise ", NAME_OF_QUOTA},
    [LIMIT_PREFIX_QUOTA] = {"prefix_quota", "delete keys below the prefix, or raise its limit with `coracle quota set`",
                            NAME_OF_NO_SETTING},
    [LIMIT_MEMORY_FULL] = {"memory_full", "delete keys, add memory, or, if it is set, raise ", NAME_OF_MEMORY_LIMIT},
    [LIMIT_DISK_FULL] = {"disk_full", "free disk space or inodes; `coracle doctor` says how", NAME_OF_NO_SETTING},
    [LIMIT_REQUEST_SIZE] = {"request_size", "send smaller requests or, for large values, raise --max-request-bytes",
                            NAME_OF_NO_SETTING},
    [LIMIT_TXN_OPS] = {"txn_ops", "split the transactions, or raise --max-txn-ops", NAME_OF_NO_SETTING},
    [LIMIT_COST] = {"cost", "read or change fewer keys in one request", NAME_OF_NO_SETTING},
    [LIMIT_STREAMS] = {"streams", "use more connections or, if it is set, raise --max-concurrent-streams",
                       NAME_OF_NO_SETTING},
    [LIMIT_SNAPSHOTS] = {"snapshots", "read the snapshot faster, or add memory for the history that it holds back",
                         NAME_OF_NO_SETTING},
    [LIMIT_HANDSHAKES] = {"handshakes", "keep connections open, and block hosts that don't finish their TLS handshakes",
                          NAME_OF_NO_SETTING},
};

const char *limit_name(enum limit limit)
{
    return limit_texts[limit].name;
}

void limit_append_remedy(enum limit limit, bool as_etcd, struct buffer *out)
{
    buffer_append_format(out, "%s%s", limit_texts[limit].remedy, setting_name(limit_texts[limit].setting, as_etcd));
}

/* Finds the client that has most of the rejections, by the Boyer-Moore majority vote. A table of all clients would grow
   just when the member is at a limit. */
static void tally_rejections(struct rejection_tally *tally, const struct load_client *client, uint64_t count)
{
    tally->count += count;
    if (client == NULL) return;

    if (tally->votes == 0) tally->client = *client;
    if (tally->client.user_id != client->user_id || strcmp(tally->client.host, client->host) != 0) {
        tally->votes--;
    } else if (tally->votes < VOTES_MAX) {
        tally->votes++;
    }
}

void rejections_add(struct rejections *rejections, enum limit limit, const struct load_client *client, uint64_t count)
{
    if (count == 0) return;
    if (!timer_is_running(rejections->series_ends[limit], rejections->now))
        rejections->series[limit] = (struct rejection_tally){0};
    timer_set(&rejections->series_ends[limit], rejections->now + REJECTIONS_SERIES_GAP);

    rejections->totals[limit] += count;
    rejections->has_unlogged = true;
    tally_rejections(&rejections->series[limit], client, count);
    tally_rejections(&rejections->unlogged[limit], client, count);
}

void rejections_tick(struct rejections *rejections, time_ns now, struct logger *logger, bool as_etcd)
{
    rejections->now = now;
    if (!rejections->has_unlogged || timer_is_running(rejections->log_pause, now)) return;
    rejections->has_unlogged = false;
    timer_set(&rejections->log_pause, now + REJECTIONS_LOG_PAUSE);

    for (enum limit limit = 0; limit < LIMIT_COUNT; limit++) {
        struct rejection_tally *tally = &rejections->unlogged[limit];
        if (tally->count == 0) continue;
        struct buffer remedy = {0};
        limit_append_remedy(limit, as_etcd, &remedy);
        logger_warn(logger, "clients were rejected, delayed or disconnected at a limit",
                    "budget=%s count=%" PRIu64 " user=\"%s\" host=\"%s\" program=\"%s\" remedy=\"%s\"",
                    limit_name(limit), tally->count, tally->client.user, tally->client.host, tally->client.program,
                    buffer_string(&remedy));
        buffer_free(&remedy);
        *tally = (struct rejection_tally){0};
    }
}

const struct rejection_tally *rejections_find_series(const struct rejections *rejections, enum limit *out)
{
    const struct rejection_tally *longest = NULL;
    for (enum limit limit = 0; limit < LIMIT_COUNT; limit++) {
        const struct rejection_tally *series = &rejections->series[limit];
        if (!timer_is_running(rejections->series_ends[limit], rejections->now)) continue;
        if (series->count < REJECTIONS_SERIES_MIN || series->client.host[0] == '\0') continue;
        if (longest != NULL && longest->count >= series->count) continue;
        longest = series;
        *out = limit;
    }
    return longest;
}
