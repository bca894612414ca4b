#include "node/pod.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "node/credentials.h"
#include "node/data_dir.h"
#include "node/join_k8s.h"
#include "node/tls_config.h"
#include "os/crypto/crypto.h"
#include "os/disk.h"
#include "os/net/net.h"
#include "os/thread.h"
#include "replog/files/disk_tools.h"
#include "replog/files/raft_state.h"
#include "replog/recovery/recover_mailbox.h"

/* The pause between two rounds of queries. */
#define QUERY_INTERVAL (500 * TIME_NS_PER_MS)
/* How often an unchanged reason for waiting is logged. */
#define REPORT_INTERVAL (30 * TIME_NS_PER_S)
/* The prefix keeps YAML from reading a code as a number. Twelve random hex digits follow. */
#define CONSENT_CODE_PREFIX "volume-"
#define CONSENT_CODE_BYTES (sizeof CONSENT_CODE_PREFIX + 12)

#define LOST_DATA_TEXT "this release has had data, but the volumes of all its pods are empty"
#define LOST_DATA_GUIDE "see 'All volumes are lost' in docs/guides/kubernetes-restore.md"

struct pod {
    const struct config *config;
    struct configuration contacts; /* this pod and those below `size` */
    struct configuration all;      /* by ordinal */
    char uid[JOIN_K8S_UID_BYTES];
    char *member_directory, *removed_directory, *uid_file, *code_file, *mailbox_file;
    struct os_disk disk;

    struct pod_facts facts;
    enum pod_action action; /* of the running node */
    bool has_changed;       /* pod_poll has stopped the running node */

    bool owns_volume;    /* uid_file names this pod */
    time_t removed_at_s; /* Unix time; only for POD_VOLUME_REMOVED */
    bool saw_shrink;     /* `size` has excluded this pod since its removal */

    char consent_code[CONSENT_CODE_BYTES]; /* "" unless this is pod 0, and its volume has been empty */

    struct peer_query *queries[VOTERS_MAX]; /* all NULL between rounds */
    time_ns query_at;
    struct pod_decision reported;
    time_ns report_at;
};

/* ---- the decision ---- */

static bool has_found_member(const struct pod_facts *facts)
{
    for (uint32_t i = 0; i < VOTERS_MAX; i++) {
        if (facts->pods[i] == PEER_QUERY_IN_CLUSTER && i != facts->ordinal) return true;
    }
    return false;
}

/* Returns why the pod `ordinal` keeps pod 0 from bootstrapping, or NULL if it doesn't. The rules are in pod.h. */
static const char *bootstrap_obstacle(const struct pod_facts *facts, uint32_t ordinal)
{
    enum peer_query_result result = facts->pods[ordinal];
    if (result == PEER_QUERY_EMPTY) return NULL;
    if (ordinal == 0) {
        /* Nothing listens yet while the init container runs. */
        return result == PEER_QUERY_NOT_LISTENING ? NULL : "this pod's own DNS name doesn't lead to it yet";
    }
    if (result == PEER_QUERY_NO_ADDRESS)
        return ordinal >= facts->size ? NULL : "that pod has no DNS record yet, and may have data";
    return "that pod doesn't respond, and may have data; its log says why";
}

struct pod_decision pod_decide(const struct pod_facts *facts)
{
    if (facts->volume == POD_VOLUME_MEMBER || facts->volume == POD_VOLUME_PARTIAL)
        return (struct pod_decision){.action = POD_RESUME};

    bool is_removed = facts->volume == POD_VOLUME_REMOVED;
    if (is_removed && facts->has_recover_command) return (struct pod_decision){.action = POD_AWAIT_RECOVERY};

    const char *reason = NULL;
    if (is_removed && facts->awaits_deletion) {
        reason = "this pod was removed from the cluster; scale the StatefulSet down, or delete the pod to rejoin";
    } else if (facts->ordinal >= facts->size) {
        reason = "the cluster's size doesn't include this pod; raise replicaCount, or the size in the ConfigMap";
    } else if (is_removed && !has_found_member(facts)) {
        reason = "the volume has a removed member's files, and no running member was found; these files may be the "
                 "last copy, so see 'A quorum is lost' in docs/guides/lost-quorum.md";
    }
    if (reason != NULL) return (struct pod_decision){POD_STAND_BY, reason, facts->ordinal};
    if (is_removed) return (struct pod_decision){.action = POD_SET_ASIDE};
    if (facts->ordinal > 0 || has_found_member(facts)) return (struct pod_decision){.action = POD_JOIN};

    for (uint32_t i = 0; i < VOTERS_MAX; i++) {
        reason = bootstrap_obstacle(facts, i);
        if (reason != NULL) return (struct pod_decision){POD_WAIT, reason, i};
    }
    if (facts->had_data && !facts->has_consent) return (struct pod_decision){POD_AWAIT_CONSENT, LOST_DATA_TEXT, 0};
    return (struct pod_decision){.action = POD_BOOTSTRAP};
}

/* ---- the volume ---- */

static enum pod_volume pod_volume_of(enum start_files files)
{
    if (files == FILES_PARTIAL_RESTORE) return POD_VOLUME_PARTIAL;
    if (files == FILES_REMOVED) return POD_VOLUME_REMOVED;
    return start_files_are_empty(files) ? POD_VOLUME_EMPTY : POD_VOLUME_MEMBER;
}

static void pod_read_volume(struct pod *pod)
{
    pod->facts.volume = pod_volume_of(data_dir_files(pod->config));

    char owner[JOIN_K8S_UID_BYTES];
    size_t size = 0;
    pod->owns_volume = disk_read_file(&pod->disk.port, pod->uid_file, 0, owner, sizeof owner, &size) == ERR_OK &&
                       bytes_equal(bytes_of(owner, size), bytes_of_string(pod->uid));

    /* Nothing writes the Raft state after it has recorded the removal. */
    struct stat about;
    pod->removed_at_s = stat(pod->config->raft_state_file, &about) == 0 ? about.st_mtime : time(NULL);
}

static enum error write_text_durably(struct disk *disk, const char *path, const char *text)
{
    struct disk_file *file;
    enum error error = disk_open(disk, path, DISK_WRITE | DISK_CREATE, &file);
    if (error != ERR_OK) return error;
    error = disk_write(disk, file, 0, text, strlen(text));
    if (error == ERR_OK) error = disk_truncate(disk, file, strlen(text));
    if (error == ERR_OK) error = disk_sync(disk, file);
    disk_close(disk, file);
    return error == ERR_OK ? disk_sync_parent(disk, path) : error;
}

static enum error pod_claim_volume(struct pod *pod)
{
    if (pod->owns_volume) return ERR_OK;
    enum error error = write_text_durably(&pod->disk.port, pod->uid_file, pod->uid);
    pod->owns_volume = error == ERR_OK;
    return error;
}

/* Reads the empty volume's code, or draws one. It must outlive the pod, since an upgrade that consents replaces it. */
static enum error pod_load_consent_code(struct pod *pod)
{
    struct disk *disk = &pod->disk.port;
    char *code = pod->consent_code;
    size_t size = 0;
    memset(code, 0, CONSENT_CODE_BYTES);
    enum error error = disk_read_file(disk, pod->code_file, 0, code, CONSENT_CODE_BYTES - 1, &size);
    if (error == ERR_OK && strlen(code) == CONSENT_CODE_BYTES - 1) return ERR_OK;

    char digits[KEY_TEXT_BYTES];
    os_key_generate_text(digits);
    snprintf(code, CONSENT_CODE_BYTES, CONSENT_CODE_PREFIX "%.12s", digits);
    return write_text_durably(disk, pod->code_file, code);
}

/* Without this, old consent would still hold if only the member's directory were lost. */
static enum error pod_void_consent(struct pod *pod)
{
    enum error error = disk_remove(&pod->disk.port, pod->code_file);
    if (error == ERR_NO_FILE) return ERR_OK;
    return error == ERR_OK ? disk_sync_parent(&pod->disk.port, pod->code_file) : error;
}

static void remove_if_own(void *directory, const char *name)
{
    char *path = path_join(directory, name);
    if (data_dir_is_own_name(name)) unlink(path);
    mem_free(path);
}

/* Removes a node's files from the directory, and then the directory if it is empty. Follows no symbolic link. */
static void remove_own_directory(struct disk *disk, char *path)
{
    struct stat about;
    if (lstat(path, &about) != 0 || !S_ISDIR(about.st_mode)) return;

    static const char *const subdirectories[] = {"log", "snapshot", "wal"};
    for (size_t i = 0; i < ARRAY_COUNT(subdirectories); i++) {
        char *subdirectory = path_join(path, subdirectories[i]);
        if (lstat(subdirectory, &about) == 0 && S_ISDIR(about.st_mode)) {
            disk_list(disk, subdirectory, remove_if_own, subdirectory);
            rmdir(subdirectory);
        }
        mem_free(subdirectory);
    }
    disk_list(disk, path, remove_if_own, path);
    rmdir(path);
}

/* Deletes the files that an earlier removal has set aside. Anything else among them, such as a backup that an operator
   has saved there, is kept under another name. */
static enum error pod_delete_removed_copy(struct pod *pod, struct logger *logger)
{
    struct disk *disk = &pod->disk.port;
    struct stat about;
    remove_own_directory(disk, pod->removed_directory);
    if (lstat(pod->removed_directory, &about) != 0) return ERR_OK;

    char *kept;
    enum error error = disk_quarantine(disk, pod->removed_directory, "kept", &kept);
    if (error == ERR_OK) logger_warn(logger, "kept files that this node hasn't created", "directory=%s", kept);
    mem_free(kept);
    return error;
}

/* Moves the member's directory away in one atomic step. It replaces the copy of an earlier removal. */
static enum error pod_set_aside(struct pod *pod, struct logger *logger)
{
    struct disk *disk = &pod->disk.port;
    enum error error = pod_delete_removed_copy(pod, logger);
    if (error == ERR_OK) error = disk_rename(disk, pod->member_directory, pod->removed_directory);
    if (error == ERR_OK) error = disk_sync_parent(disk, pod->member_directory);
    if (error != ERR_OK) return error;
    logger_warn(logger, "set the old files aside; joining as a new member", "directory=%s", pod->removed_directory);
    pod->saw_shrink = false;
    return ERR_OK;
}

/* Deletes what an earlier attempt to join has left on an empty volume. That attempt's member ID may have been removed
   since, and a node that has begun to join doesn't bootstrap. */
static enum error pod_forget_join(struct pod *pod)
{
    enum error error = disk_remove(&pod->disk.port, pod->config->raft_state_file);
    return error == ERR_NO_FILE ? ERR_OK : error;
}

/* Keeps nodes and restores away from the volume. */
static enum error pod_lock_volume(struct pod *pod, struct disk_lock **out)
{
    enum error error = disk_make_directory(&pod->disk.port, pod->member_directory);
    return error == ERR_OK ? disk_lock(&pod->disk.port, pod->config->lock_file, out) : error;
}

/* ---- gathering the facts ---- */

static const char *pod_info_path(const struct config *config)
{
    return config->cluster_config_path;
}

struct pod *pod_new(const struct config *config, const struct configuration *cluster)
{
    if (config->cluster_mode != CLUSTER_MODE_K8S || !join_k8s_has_size(pod_info_path(config))) return NULL;

    struct pod *pod = mem_alloc_zero(sizeof *pod);
    pod->config = config;
    pod->contacts = *cluster;
    join_k8s_list_pods(&cluster->items[0], &pod->all);
    const struct configured_member *self = configuration_find_name(&pod->all, config->node_id);
    pod->facts.ordinal = self != NULL ? (uint32_t)(self - pod->all.items) : MEMBERS_MAX;
    pod->facts.size = VOTERS_MAX; /* the strictest assumption for a bootstrap, until the file is read */
    join_k8s_read_uid(pod_info_path(config), pod->uid);

    const char *data = config->data_dir;
    pod->member_directory = config_data_directory(data);
    pod->removed_directory = path_join(data, "removed");
    pod->uid_file = path_join(data, "pod-uid");
    pod->code_file = path_join(data, "consent-code");
    pod->mailbox_file = mem_format("%s" RECOVER_MAILBOX_SUFFIX, config->raft_state_file);
    os_disk_init(&pod->disk);
    return pod;
}

void pod_free(struct pod *pod)
{
    if (pod == NULL) return;
    os_disk_destroy(&pod->disk);
    mem_free(pod->member_directory);
    mem_free(pod->removed_directory);
    mem_free(pod->uid_file);
    mem_free(pod->code_file);
    mem_free(pod->mailbox_file);
    mem_free(pod);
}

static struct pod_decision pod_decide_now(struct pod *pod)
{
    struct pod_facts *facts = &pod->facts;
    const char *path = pod_info_path(pod->config);
    uint32_t size = join_k8s_read_size(path);
    if (size != 0) facts->size = size;
    facts->had_data = join_k8s_had_data(path);
    facts->has_consent = pod->consent_code[0] != '\0' && join_k8s_has_consent(path, pod->consent_code);

    bool was_removed = facts->volume == POD_VOLUME_REMOVED && pod->owns_volume;
    bool is_excluded = facts->ordinal >= facts->size;
    pod->saw_shrink |= was_removed && is_excluded;
    bool is_overdue = time(NULL) >= pod->removed_at_s + POD_REMOVAL_GRACE_S;
    facts->awaits_deletion = was_removed && (is_excluded || !(pod->saw_shrink || is_overdue));
    facts->has_recover_command = facts->volume == POD_VOLUME_REMOVED && data_dir_is_file_locked(pod->mailbox_file);
    return pod_decide(facts);
}

void pod_cancel_queries(struct pod *pod)
{
    for (uint32_t i = 0; i < VOTERS_MAX; i++) {
        peer_query_free(pod->queries[i]);
        pod->queries[i] = NULL;
    }
}

static void pod_forget_queries(struct pod *pod)
{
    for (uint32_t i = 0; i < VOTERS_MAX; i++) pod->facts.pods[i] = PEER_QUERY_PENDING;
}

/* Updates facts.pods, which never mixes two rounds. Returns true when a round has just ended. */
static bool pod_advance_queries(struct pod *pod, const struct member_ports *ports, const struct private_key *secret)
{
    if (pod->queries[0] == NULL) {
        pod_forget_queries(pod);
        if (loop_now(ports->loop) < pod->query_at) return false;
        for (uint32_t i = 0; i < VOTERS_MAX; i++) pod->queries[i] = peer_query_start(ports, secret, &pod->all.items[i]);
    }

    bool has_ended = true;
    for (uint32_t i = 0; i < VOTERS_MAX; i++) {
        pod->facts.pods[i] = peer_query_poll(pod->queries[i]);
        has_ended &= pod->facts.pods[i] != PEER_QUERY_PENDING;
    }
    if (!has_ended) return false;
    pod_cancel_queries(pod);
    pod->query_at = loop_now(ports->loop) + QUERY_INTERVAL;
    return true;
}

static void pod_report(struct pod *pod, struct pod_decision decision, const struct member_ports *ports)
{
    time_ns now = loop_now(ports->loop);
    bool is_new = decision.reason != pod->reported.reason || decision.ordinal != pod->reported.ordinal;
    if (decision.reason == NULL || (!is_new && now < pod->report_at)) return;
    pod->reported = decision;
    pod->report_at = now + REPORT_INTERVAL;

    if (decision.action == POD_STAND_BY) {
        logger_warn(ports->logger, "standing by", "reason=\"%s\"", decision.reason);
    } else if (decision.action == POD_AWAIT_CONSENT) {
        logger_error(
            ports->logger, LOST_DATA_TEXT,
            "annotation=\"" POD_CONSENT_ANNOTATION ": %s\" advice=\"Bring the volumes back if you can. To give "
            "up their data, add this annotation to the chart's podAnnotations. The release then restores what the "
            "value restore names, or starts empty without it; " LOST_DATA_GUIDE "\"",
            pod->consent_code);
    } else {
        logger_info(ports->logger, "waiting to find out whether a cluster exists", "pod=%s reason=\"%s\"",
                    pod->all.items[decision.ordinal].node_id, decision.reason);
    }
}

static struct pod_decision pod_observe(struct pod *pod, const struct member_ports *ports,
                                       const struct private_key *secret)
{
    const struct pod_facts *facts = &pod->facts;
    bool needs_queries = facts->volume == POD_VOLUME_REMOVED ? !facts->awaits_deletion
                                                             : facts->volume == POD_VOLUME_EMPTY && facts->ordinal == 0;
    if (!needs_queries) pod_cancel_queries(pod);
    bool is_settled = !needs_queries || pod_advance_queries(pod, ports, secret);
    struct pod_decision decision = pod_decide_now(pod);
    if (is_settled) pod_report(pod, decision, ports);
    return decision;
}

/* ---- running a node ---- */

/* The caller holds the lock. */
static enum error pod_prepare_volume(struct pod *pod, struct logger *logger)
{
    /* Read the volume again, since the last node may have joined after the queries ended. */
    pod_read_volume(pod);
    pod->action = pod_decide_now(pod).action;
    if (pod->action == POD_SET_ASIDE) {
        enum error error = pod_set_aside(pod, logger);
        if (error != ERR_OK) return error;
        pod_read_volume(pod);
        pod->action = pod_decide_now(pod).action;
    }
    pod_forget_queries(pod);
    if (pod->facts.volume != POD_VOLUME_EMPTY) return ERR_OK;

    enum error error = pod_forget_join(pod);
    if (error == ERR_OK && pod->facts.ordinal == 0) error = pod_load_consent_code(pod);
    return error == ERR_OK ? pod_claim_volume(pod) : error;
}

enum error pod_prepare(struct pod *pod, struct member_config *member, struct logger *logger,
                       char text[static ERROR_TEXT_BYTES])
{
    struct disk *disk = &pod->disk.port;
    struct disk_lock *lock;
    enum error error = pod_lock_volume(pod, &lock);
    if (error == ERR_OK) {
        pod->action = POD_RESUME; /* a fork needs the files as they are, even if their member was removed */
        if (!member->fork_requested) error = pod_prepare_volume(pod, logger);
        disk_unlock(disk, lock);
    }
    if (error != ERR_OK) return error_format(text, error, "%s", disk->error_text);

    pod->has_changed = false;
    member->stands_by = pod->action == POD_STAND_BY;
    member->outlives_removal = pod->action == POD_AWAIT_RECOVERY;
    member->members = pod->contacts;
    if (pod->action == POD_BOOTSTRAP) {
        logger_info(logger, "no pod has data; bootstrapping a new cluster", "size=%u", pod->facts.size);
        member->members.count = 1;
        member->members.joins = false;
    }
    return ERR_OK;
}

bool pod_poll(struct pod *pod, const struct member_ports *ports, const struct private_key *secret)
{
    if (pod->has_changed) return false;
    enum pod_action action = pod_observe(pod, ports, secret).action;
    /* Nodes for POD_WAIT, POD_AWAIT_CONSENT and POD_JOIN are the same. */
    pod->has_changed = action == POD_BOOTSTRAP || action == POD_SET_ASIDE ||
                       (action == POD_STAND_BY) != (pod->action == POD_STAND_BY) ||
                       (action == POD_AWAIT_RECOVERY) != (pod->action == POD_AWAIT_RECOVERY);
    return pod->has_changed;
}

void pod_on_ready(struct pod *pod, struct logger *logger)
{
    if (pod_void_consent(pod) != ERR_OK)
        logger_warn(logger, "can't delete the volume's consent code", "cause=\"%s\"", pod->disk.port.error_text);

    if (pod_claim_volume(pod) == ERR_OK) return;
    logger_warn(logger, "can't record this pod's UID; if its member is removed, the pod will rejoin", "cause=\"%s\"",
                pod->disk.port.error_text);
}

bool pod_continues(struct pod *pod)
{
    if (pod->has_changed) return true;
    return pod->action != POD_STAND_BY && data_dir_files(pod->config) == FILES_REMOVED;
}

/* ---- restoring ---- */

struct restore_wait {
    struct pod *pod;
    struct member_ports ports;
    struct node_credentials credentials;
};

static void restore_wait_poll(void *user)
{
    struct restore_wait *wait = user;
    wait->pod->action = pod_observe(wait->pod, &wait->ports, &wait->credentials.secret).action;
    if (wait->pod->action != POD_WAIT) loop_stop(wait->ports.loop);
}

/* A container's first process ignores the signals for which it has no handler. */
static void restore_wait_on_signal(void *user, int signal_number)
{
    (void)user;
    _exit(128 + signal_number);
}

/* Queries the pods until pod->action is POD_JOIN, POD_AWAIT_CONSENT or POD_BOOTSTRAP. */
static enum error pod_query_until_decided(struct pod *pod, struct logger *logger, char text[static ERROR_TEXT_BYTES])
{
    struct restore_wait wait = {.pod = pod};
    enum error error = credentials_load(pod->config, &wait.credentials, text);
    if (error != ERR_OK) return error;
    struct os_tls *tls = tls_config_load(pod->config, TLS_PEER_PORT, false, logger, text);
    if (tls == NULL) return ERR_CONFIG;

    struct os_loop *loop = os_loop_new(restore_wait_on_signal, NULL);
    if (os_thread_start_pool(os_loop_uv(loop))) {
        struct os_net *net = os_net_new(loop, logger);
        wait.ports = (struct member_ports){.net = os_net_secured_port(net, os_tls_security(tls)),
                                           .loop = os_loop_port(loop),
                                           .keys = &os_keys,
                                           .logger = logger};
        struct os_ticker *ticker = os_ticker_new(loop, POD_POLL_INTERVAL_MS, restore_wait_poll, &wait);
        os_loop_run(loop);
        os_ticker_free(ticker);
        pod_cancel_queries(pod);
        os_net_free(net);
    } else {
        error = error_format(text, ERR_OVERLOADED, OS_THREAD_START_FAILED);
    }
    os_tls_free(tls);
    os_loop_free(loop);
    return error;
}

/* The caller holds the lock. */
static enum error pod_prepare_restore(struct pod *pod, struct logger *logger, char text[static ERROR_TEXT_BYTES])
{
    struct disk *disk = &pod->disk.port;
    pod_read_volume(pod);
    bool is_partial = pod->facts.volume == POD_VOLUME_PARTIAL;
    if (!is_partial && pod->facts.volume != POD_VOLUME_EMPTY) return ERR_OK;

    pod->facts.volume = POD_VOLUME_EMPTY;
    enum error error = pod_load_consent_code(pod);
    if (error != ERR_OK) return error_format(text, error, "%s", disk->error_text);
    error = pod_query_until_decided(pod, logger, text);
    if (error != ERR_OK) return error;

    if (pod->action == POD_AWAIT_CONSENT) {
        return error_format(text, ERR_CONFIG,
                            "nothing was restored: " LOST_DATA_TEXT ", and the source may be left over from an earlier "
                            "restore. If it is the right one, add \"" POD_CONSENT_ANNOTATION ": %s\" to the chart's "
                            "podAnnotations; " LOST_DATA_GUIDE,
                            pod->consent_code);
    }
    if (pod->action == POD_BOOTSTRAP) {
        error = pod_forget_join(pod);
        if (error == ERR_OK) error = data_dir_begin_restore(pod->config, disk);
    } else if (is_partial) {
        error = pod_set_aside(pod, logger);
    }
    return error == ERR_OK ? ERR_OK : error_format(text, error, "%s", disk->error_text);
}

enum error pod_await_restore(struct pod *pod, struct logger *logger, bool *restores, char text[static ERROR_TEXT_BYTES])
{
    *restores = false;
    if (pod->facts.ordinal != 0) return ERR_OK;

    struct disk_lock *lock;
    enum error error = pod_lock_volume(pod, &lock);
    if (error != ERR_OK) return error_format(text, error, "%s", pod->disk.port.error_text);
    error = pod_prepare_restore(pod, logger, text);
    disk_unlock(&pod->disk.port, lock);
    *restores = error == ERR_OK && pod->action == POD_BOOTSTRAP;
    return error;
}
