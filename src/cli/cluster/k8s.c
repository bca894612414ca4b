/*
 * k8s.c - `coracle k8s scale`, which removes members before their StatefulSet shrinks, `chown`, and the command group.
 * `coracle k8s restore` is in backup/restore.c, `prepare` in k8s_prepare.c, and node/pod.h says what the pods do.
 */
#include "cli/commands.h"

#include <errno.h>
#include <ftw.h>
#include <stdio.h>
#include <unistd.h>

#include "base/hex.h"
#include "cli/cli.h"
#include "cli/remote.h"

#define WAIT_S 240u
/* A running pod joins within a second or two. */
#define SETTLE_S 5u
/* How long to look for a member if the StatefulSet isn't known to shrink. */
#define SEARCH_TIME (5 * TIME_NS_PER_S)
#define RETRY_INTERVAL_MS 500u

struct scale_down {
    uint64_t size;
    uint64_t previous; /* the StatefulSet's current size, or 0 if it is unknown */
    uint64_t wait_s, settle_s;
    bool shrinks; /* `previous` is larger than `size`, or a member to remove was seen */
    struct session *sessions[CLIENT_ENDPOINTS_MAX]; /* one for each endpoint */
    uint32_t session_count;
    struct arena arena;
    char obstacle[SESSION_EXPLANATION_BYTES]; /* why the last step made no progress */
};

enum scale_step {
    SCALE_DONE,
    SCALE_REMOVED_ONE,
    SCALE_BLOCKED, /* there is a member to remove, but that isn't possible now */
    SCALE_NO_RESPONSE,
    SCALE_DENIED, /* no member accepts the credentials, or is trusted */
};

/* Returns the ordinal of the pod `name`, or -1 if it isn't in the same StatefulSet as the pod `sibling`. */
static long pod_ordinal(const char *name, const char *sibling)
{
    const char *dash = strrchr(sibling, '-');
    size_t prefix = dash != NULL ? (size_t)(dash + 1 - sibling) : 0;
    uint64_t ordinal;
    if (prefix == 0 || strncmp(name, sibling, prefix) != 0 || !options_parse_number(name + prefix, &ordinal)) return -1;
    return ordinal <= INT32_MAX ? (long)ordinal : -1;
}

/* Returns the member to remove next, or NULL: unreachable ones first, since that only helps the quorum, and then the
   highest ordinal. Sets *stay_healthy if a majority of the voters that stay is reachable. */
static const json_t *choose_member_to_remove(const json_t *status, uint64_t size, bool *stay_healthy)
{
    const json_t *chosen = NULL, *member;
    long chosen_ordinal = -1;
    unsigned voters = 0, reachable = 0;
    size_t index;
    json_array_foreach (json_object_get(status, "members"), index, member) {
        long ordinal = pod_ordinal(json_get_text(member, "node_id"), json_get_text(status, "node_id"));
        bool is_up = json_get_flag(member, "reachable");
        if (ordinal < (long)size) {
            bool votes = !json_get_flag(member, "learner") && !json_get_flag(member, "joining");
            voters += votes;
            reachable += votes && is_up;
        } else if (chosen == NULL ||
                   (is_up == json_get_flag(chosen, "reachable") ? ordinal > chosen_ordinal : !is_up)) {
            chosen = member;
            chosen_ordinal = ordinal;
        }
    }
    *stay_healthy = reachable > voters / 2;
    return chosen;
}

/* Returns false if the session's host is named like a pod, and another node has responded. A stale DNS record may lead
   to a pod of another cluster. */
static bool is_expected_pod(const struct session *session, const char *node_id)
{
    char pod[ADDRESS_BYTES_MAX + 1];
    const char *host = session_options_of(session)->endpoints[0].host;
    snprintf(pod, sizeof pod, "%.*s", (int)strcspn(host, "."), host);
    return pod_ordinal(pod, pod) < 0 || strchr(host, '/') != NULL || strncmp(node_id, pod, strlen(pod)) == 0;
}

/* Returns the leader's status, or else that of the member with the newest log: a pod on an old volume may still list
   members that are long gone. Returns NULL if no member responds, and then sets *is_denied. */
static const json_t *fetch_newest_status(struct scale_down *scale, struct session **source, bool *is_denied)
{
    const json_t *newest = NULL;
    *is_denied = false;
    for (uint32_t i = 0; i < scale->session_count; i++) {
        struct session *session = scale->sessions[i];
        const json_t *status = session_call_json(session, "GET", "/v1/cluster", "", "members", &scale->arena);
        if (status == NULL) {
            bool is_permanent = session_failed_permanently(session);
            if (i == 0 || is_permanent) session_explain_error(session, NULL, scale->obstacle);
            *is_denied |= is_permanent;
            continue;
        }
        if (!is_expected_pod(session, json_get_text(status, "node_id"))) {
            snprintf(scale->obstacle, sizeof scale->obstacle, "%.200s leads to another pod", session_endpoint(session));
            continue;
        }
        bool leads = strcmp(json_get_text(status, "role"), "leader") == 0;
        if (leads || newest == NULL ||
            json_get_integer(status, "commit_index") > json_get_integer(newest, "commit_index")) {
            newest = status;
            *source = session;
        }
        if (leads) break;
    }
    return newest;
}

static enum scale_step scale_down_step(struct scale_down *scale)
{
    struct session *session = NULL;
    bool is_denied, stay_healthy;
    arena_reset(&scale->arena);
    const json_t *status = fetch_newest_status(scale, &session, &is_denied);
    if (status == NULL) return is_denied ? SCALE_DENIED : SCALE_NO_RESPONSE;
    const json_t *member = choose_member_to_remove(status, scale->size, &stay_healthy);
    /* A member without a leader may have missed the addition of others. */
    bool has_leader = json_get_text(status, "leader_id")[0] != '\0';
    if (member == NULL && (has_leader || !scale->shrinks)) return SCALE_DONE;
    scale->shrinks = true;

    member_id id;
    const char *hex = has_leader ? json_get_text(member, "member_id") : "", *obstacle = NULL;
    if (!has_leader) {
        obstacle = "the cluster has no leader; if pods are missing, first scale the StatefulSet back up";
    } else if (!stay_healthy) {
        obstacle = "too few of the members that stay are up; see `coracle doctor`";
    } else if (!hex_decode_number(bytes_of_string(hex), &id)) {
        obstacle = "the response has an invalid member ID";
    }
    if (obstacle != NULL) {
        snprintf(scale->obstacle, sizeof scale->obstacle, "%s", obstacle);
        return SCALE_BLOCKED;
    }

    /* The leader checks again that the remaining members are a healthy quorum. */
    char path[64];
    snprintf(path, sizeof path, "/v1/cluster/members/%s", hex);
    if (session_call_rest(session, "DELETE", path, "") == NULL) {
        session_explain_error(session, NULL, scale->obstacle);
        return SCALE_BLOCKED;
    }
    printf("removed %s\n", json_get_text(member, "node_id"));
    fflush(stdout);
    return SCALE_REMOVED_ONE;
}

static int scale_down_run(struct scale_down *scale)
{
    time_ns began = clock_now(), deadline = began + (time_ns)scale->wait_s * TIME_NS_PER_S;
    time_ns removed_at = began;
    char reported[SESSION_EXPLANATION_BYTES] = "";
    for (;;) {
        enum scale_step step = scale_down_step(scale);
        bool is_late = clock_now() >= deadline;
        if (step == SCALE_DONE) {
            /* A pod that is about to be deleted may be joining right now, and would stay a member. */
            if (scale->shrinks && !is_late && clock_now() < removed_at + (time_ns)scale->settle_s * TIME_NS_PER_S) {
                usleep(RETRY_INTERVAL_MS * 1000);
                continue;
            }
            printf("no member has an ordinal of %u or more\n", (unsigned)scale->size);
            return CLI_OK;
        }
        if (step == SCALE_REMOVED_ONE) {
            removed_at = clock_now();
            continue;
        }

        /* A broken release must not block the upgrade that repairs it. */
        bool gives_up = step == SCALE_DENIED ? scale->previous != 0 : is_late || clock_now() >= began + SEARCH_TIME;
        if (!scale->shrinks && gives_up)
            return cli_fail(CLI_OK, "warning: removed nothing, since no member could be queried: %s", scale->obstacle);
        if (step == SCALE_DENIED || is_late) {
            const char *advice = step != SCALE_NO_RESPONSE ? ""
                                                           : "; if the cluster has never run, delete the StatefulSet "
                                                             "and its volume claims, and create it again";
            return cli_fail(step == SCALE_DENIED ? CLI_FAILED : CLI_UNAVAILABLE,
                            "it isn't safe to shrink the StatefulSet: %s%s", scale->obstacle, advice);
        }

        if (strcmp(reported, scale->obstacle) != 0) cli_error("waiting: %s", scale->obstacle);
        memcpy(reported, scale->obstacle, sizeof reported);
        usleep(RETRY_INTERVAL_MS * 1000);
    }
}

/* Returns the first file of the credentials or of TLS that doesn't exist, or NULL. */
static const char *find_missing_file(const struct remote_options *remote)
{
    struct credentials_choice choice;
    struct buffer problem = {0};
    const char *password = credentials_choose(&remote->credentials, &choice, &problem) ? choice.password_file : NULL;
    buffer_free(&problem);

    const char *files[] = {password, remote->tls.ca_file, remote->tls.certificate, remote->tls.key};
    for (size_t i = 0; i < ARRAY_COUNT(files); i++) {
        if (files[i] != NULL && strcmp(files[i], "-") != 0 && access(files[i], F_OK) != 0 && errno == ENOENT)
            return files[i];
    }
    return NULL;
}

static bool scale_down_connect(struct scale_down *scale, const struct remote_options *remote)
{
    struct session_options all, one;
    char text[ERROR_TEXT_BYTES];
    if (!remote_resolve(remote, &all)) return false;
    one = all;
    one.endpoint_count = 1;
    for (uint32_t i = 0; i < all.endpoint_count; i++) {
        one.endpoints[0] = all.endpoints[i];
        struct session *session = session_new(&one, false, text);
        if (session == NULL) return cli_error("%s", text);
        scale->sessions[scale->session_count++] = session;
    }
    return true;
}

static int k8s_scale_command(int argument_count, char **arguments)
{
    struct remote_options remote = remote_options_default();
    const char *previous_text = "";
    struct scale_down scale = {.wait_s = WAIT_S, .settle_s = SETTLE_S};
    const struct option_row rows[] = {
        OPT_TEXT("previous", &previous_text, "SIZE",
                 "The StatefulSet's current size. Anything but a number means that it is unknown.",
                 .may_be_empty = true),
        OPT_DURATION("wait", &scale.wait_s, "SECONDS", "How long to keep trying.", .unit = DURATION_S, .low = 1,
                     .high = 86400),
        OPT_DURATION("settle", &scale.settle_s, "SECONDS",
                     "How long to watch for pods that are still joining, if the StatefulSet shrinks.",
                     .unit = DURATION_S, .high = 86400),
        REMOTE_ENDPOINTS_ROW(&remote),
        REMOTE_TIMEOUT_ROW(&remote),
    };
    const struct option_table table = {
        .usage = "coracle k8s scale SIZE [flags]",
        .description =
            "Removes the members whose pods have an ordinal of SIZE or more. Run it before you shrink the\n"
            "StatefulSet to SIZE pods; the Helm chart does. It removes one member at a time, and only while a\n"
            "majority of those that stay is up. List all pods in --endpoints.\n\n"
            "When the StatefulSet shrinks (--previous is larger than SIZE), the command succeeds only once a\n"
            "cluster with a leader has confirmed that the surplus members are gone.\n\n"
            "The chart also runs the command in upgrades that don't shrink the StatefulSet, and a failure aborts\n"
            "the upgrade. Such an upgrade may be needed to repair a broken cluster. So unless --previous is\n"
            "larger than SIZE, the command succeeds even if no member responds, or if a password file or\n"
            "certificate file is missing. A lost quorum then makes it fail only if a member must be removed.\n",
        .examples = "  coracle k8s scale 3 --previous=5 --endpoints=coracle-0.coracle-peers:2379\n",
        OPTION_ROWS(rows),
        .positional_min = 1,
        .positional_max = 1,
        .environment = REMOTE_ENVIRONMENT_TEXT,
    };
    const char *size_text = NULL;
    size_t count = 0;
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &size_text, &count);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);

    if (!options_parse_number(size_text, &scale.size) || scale.size < 1 || scale.size > VOTERS_MAX)
        return cli_fail(CLI_USAGE, "invalid size \"%s\"; give a number from 1 to %d", size_text, VOTERS_MAX);
    if (!options_parse_number(previous_text, &scale.previous)) scale.previous = 0;
    scale.shrinks = scale.previous > scale.size;

    remote_choose_endpoints(&remote);

    /* A hook runs before the Secrets of its revision exist. */
    const char *missing = scale.shrinks ? NULL : find_missing_file(&remote);
    if (missing != NULL) return cli_fail(CLI_OK, "warning: removed nothing, since %s doesn't exist", missing);

    int exit_code = scale_down_connect(&scale, &remote) ? scale_down_run(&scale) : CLI_USAGE;
    for (uint32_t i = 0; i < scale.session_count; i++) session_free(scale.sessions[i]);
    arena_free(&scale.arena);
    return exit_code;
}

/* ---- `coracle k8s chown` ---- */

#define NFTW_OPEN_FILES_MAX 8

static uint64_t new_owner, new_group; /* nftw passes no context */

static int chown_entry(const char *path, const struct stat *about, int kind, struct FTW *position)
{
    (void)about, (void)kind, (void)position;
    return lchown(path, (uid_t)new_owner, (gid_t)new_group);
}

static int k8s_chown_command(int argument_count, char **arguments)
{
    const struct option_row rows[] = {
        OPT_NUMBER("uid", &new_owner, "ID", "The new owner.", .high = INT32_MAX),
        OPT_NUMBER("gid", &new_group, "ID", "The new group.", .high = INT32_MAX),
    };
    const struct option_table table = {
        .usage = "coracle k8s chown DIRECTORY [flags]",
        .description = "Changes the owner of a volume and of all its files, since the image has no `chown`.\n",
        .examples = "  coracle k8s chown /var/lib/coracle --uid=10001 --gid=10001\n",
        OPTION_ROWS(rows),
        .positional_min = 1,
        .positional_max = 1,
    };
    const char *directory = NULL;
    size_t count = 0;
    new_owner = new_group = 10001; /* the image's user */
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &directory, &count);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);

    if (nftw(directory, chown_entry, NFTW_OPEN_FILES_MAX, FTW_PHYS | FTW_MOUNT) == 0) return CLI_OK;
    return cli_fail(CLI_FAILED, "can't change the owner of the files in %s: %s", directory, strerror(errno));
}

int k8s_command(int argument_count, char **arguments)
{
    static const struct cli_subcommand rows[] = {
        {"scale", k8s_scale_command, "remove members before their StatefulSet shrinks"},
        {"restore", k8s_restore_command, "restore a new StatefulSet once, in an init container"},
        {"prepare", k8s_prepare_command, "generate missing Secrets, and replace outdated pods that can't start"},
        {"chown", k8s_chown_command, "change the owner of a volume, in an init container"},
    };
    return cli_run_subcommand("k8s", "The Helm chart runs these commands for pods in the join mode k8s.\n", rows,
                              ARRAY_COUNT(rows), argument_count, arguments);
}
