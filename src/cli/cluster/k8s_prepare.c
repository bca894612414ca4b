/*
 * k8s_prepare.c - `coracle k8s prepare`, which does three things that neither a template nor a StatefulSet can do. It is
 * the only code that uses Kubernetes' API.
 *
 * It generates passwords. A template that can't read the cluster, as under Argo CD, would invent new ones each time.
 * If a password that is in use has been deleted, the command fails before it writes anything, as Helm does.
 *
 * It records that the release has had data, as soon as a pod is ready. The pods mount that record, so they can tell the
 * loss of all volumes from a first install (node/pod.h).
 *
 * It unblocks a rolling update. Kubernetes replaces one pod and waits until that is ready, which takes a quorum. So an
 * update never repairs a release in which no pod starts. The command deletes a pod if all this has held for a while:
 *
 * 1. No pod is ready, so there is no quorum to lose.
 * 2. The pod has an outdated template.
 * 3. It serves no data and loads none: no container runs, or its node says that it has yet to join a cluster.
 * 4. Its data wouldn't be deleted with it: it has a volume claim, or it has never been ready.
 */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "backup/storage/libcurl.h"
#include "base/check.h"
#include "base/mem.h"
#include "cli/cli.h"
#include "cli/commands.h"
#include "cli/remote.h"
#include "os/crypto/crypto.h"

#define ACCOUNT_DIRECTORY "/var/run/secrets/kubernetes.io/serviceaccount"
#define FILE_BYTES_MAX (1024u * 1024)
#define REQUEST_TIMEOUT_S 10L
#define POLL_INTERVAL_S 2u
/* How many polls in a row a pod must be stuck. A healthy pod, too, has no running container while it starts. */
#define STUCK_POLLS 5u
/* Lists the Secrets that have had a password, separated by spaces. */
#define RECORD_ANNOTATION "coracle/passwords"
/* Names the ConfigMap that gets the key HAD_DATA_KEY. A release without persistent volumes has none. */
#define HAD_DATA_VARIABLE "CORACLE_HAD_DATA_CONFIGMAP"
#define HAD_DATA_KEY "had-data"

struct preparation {
    char *name_space;
    const char *name;     /* of the StatefulSet */
    const char *unmarked; /* the ConfigMap that still lacks HAD_DATA_KEY, or NULL */
    unsigned stuck_polls[VOTERS_MAX];

    /* These are valid until the next poll. */
    struct arena arena;
    const json_t *pods[VOTERS_MAX]; /* by ordinal; NULL if there is none */
};

/* ---- HTTP ---- */

static size_t append_response(char *data, size_t size, size_t count, void *user)
{
    buffer_append(user, data, size * count);
    return size * count;
}

/* Returns the status, or 0 after printing why there is no response. `body` may be NULL. */
static long send_request(const char *method, const char *url, const struct curl_slist *headers, const char *body,
                         struct buffer *response)
{
    char text[ERROR_TEXT_BYTES];
    CURL *curl = libcurl.easy_init();
    CHECK(curl != NULL);
    LIBCURL_SET(curl, URL, url);
    LIBCURL_SET(curl, NOPROXY, "*");
    LIBCURL_SET(curl, CUSTOMREQUEST, method);
    LIBCURL_SET(curl, HTTPHEADER, headers);
    if (body != NULL) LIBCURL_SET(curl, POSTFIELDS, body);
    LIBCURL_SET(curl, TIMEOUT, REQUEST_TIMEOUT_S);
    LIBCURL_SET(curl, WRITEFUNCTION, append_response);
    LIBCURL_SET(curl, WRITEDATA, response);

    struct libcurl_transfer transfer = {.server = url, .ca_bundle = ACCOUNT_DIRECTORY "/ca.crt"};
    long status = libcurl_perform(curl, &transfer, text) == ERR_OK ? libcurl_status(curl) : 0;
    if (status == 0) cli_error("%s", text);
    libcurl.easy_cleanup(curl);
    return status;
}

/*
 * Sends a request for the object `name` of a `resource`, such as "pods". Sets *out to the response, or to NULL if the
 * object doesn't exist. Returns false after printing an error. A PATCH is a server-side apply.
 */
static bool call_kubernetes(struct preparation *preparation, const char *method, const char *resource, const char *name,
                            const char *body, const json_t **out)
{
    /* The kubelet renews the token, so it is read each time. */
    struct buffer token = {0}, response = {0};
    buffer_append_string(&token, "Bearer ");
    bool good = cli_read_file(ACCOUNT_DIRECTORY "/token", FILE_BYTES_MAX, &token);
    struct curl_slist *headers = NULL;
    libcurl_add_header(&headers, "Authorization", buffer_string(&token));
    libcurl_add_header(&headers, "Content-Type",
                       strcmp(method, "PATCH") == 0 ? "application/apply-patch+yaml" : "application/json");

    const char *host = getenv("KUBERNETES_SERVICE_HOST");
    bool is_ipv6 = strchr(host, ':') != NULL;
    char *url =
        mem_format("https://%s%s%s:%s/%s/v1/namespaces/%s/%s/%s", is_ipv6 ? "[" : "", host, is_ipv6 ? "]" : "",
                   getenv("KUBERNETES_SERVICE_PORT"), strcmp(resource, "statefulsets") == 0 ? "apis/apps" : "api",
                   preparation->name_space, resource, name);
    long status = good ? send_request(method, url, headers, body, &response) : 0;
    *out = json_parse(buffer_bytes(&response), &preparation->arena, NULL);
    good = (status / 100 == 2 && *out != NULL) || (status == 404 && body == NULL);
    if (!good && status != 0) cli_error("%s %s: status %ld: %s", method, url, status, json_get_text(*out, "message"));
    if (status == 404) *out = NULL;

    mem_free(url);
    libcurl.slist_free_all(headers);
    buffer_free(&token);
    buffer_free(&response);
    return good;
}

/* ---- pods ---- */

static bool fetch_pods(struct preparation *preparation)
{
    bool good = true;
    for (unsigned i = 0; good && i < VOTERS_MAX; i++) {
        char *name = mem_format("%s-%u", preparation->name, i);
        good = call_kubernetes(preparation, "GET", "pods", name, NULL, &preparation->pods[i]);
        mem_free(name);
    }
    return good;
}

/* Returns the status of the container that runs the node, or NULL. A service mesh may have added others. */
static const json_t *node_container(const json_t *pod)
{
    const json_t *container;
    size_t index;
    json_array_foreach (json_object_get(json_object_get(pod, "status"), "containerStatuses"), index, container) {
        if (strcmp(json_get_text(container, "name"), "coracle") == 0) return container;
    }
    return NULL;
}

/* `flag` is "started" or "ready". */
static bool is_any_node(const struct preparation *preparation, const char *flag)
{
    for (unsigned i = 0; i < VOTERS_MAX; i++) {
        if (json_get_flag(node_container(preparation->pods[i]), flag)) return true;
    }
    return false;
}

static bool is_running(const json_t *container)
{
    return json_object_get(json_object_get(container, "state"), "running") != NULL;
}

/* An empty node can block the update, too: its outdated anti-affinity may keep the new pods off its machine. */
static bool has_yet_to_join(const json_t *pod)
{
    char address[ADDRESS_TEXT_BYTES];
    address_format(address, sizeof address, json_get_text(json_object_get(pod, "status"), "podIP"), 2381);
    char *url = mem_format("http://%s/readyz", address);
    struct buffer response = {0};
    send_request("GET", url, NULL, NULL, &response);
    bool is_empty = strstr(buffer_string(&response), "\nreason: waiting_to_") != NULL; /* replog/host/obstacle.h */
    buffer_free(&response);
    mem_free(url);
    return is_empty;
}

/* Rule 3. Any init container may be loading data, but a sidecar, which is ready while it runs, only helps. */
static bool is_without_data(const json_t *pod)
{
    const json_t *container;
    size_t index;
    json_array_foreach (json_object_get(json_object_get(pod, "status"), "initContainerStatuses"), index, container) {
        if (is_running(container) && !json_get_flag(container, "ready")) return false;
    }
    return !is_running(node_container(pod)) || has_yet_to_join(pod);
}

/* The kubelet sets the start time right after the first conditions, so a later transition means that it was ready. */
static bool was_ever_ready(const json_t *pod)
{
    const json_t *status = json_object_get(pod, "status"), *condition;
    size_t index;
    json_array_foreach (json_object_get(status, "conditions"), index, condition) {
        if (strcmp(json_get_text(condition, "type"), "Ready") == 0)
            return strcmp(json_get_text(condition, "lastTransitionTime"), json_get_text(status, "startTime")) > 0;
    }
    return false;
}

/* Rule 4. An emptyDir outlives a container that crashes, but not its pod. */
static bool would_lose_data(const json_t *pod)
{
    const json_t *volume;
    size_t index;
    json_array_foreach (json_object_get(json_object_get(pod, "spec"), "volumes"), index, volume) {
        if (strcmp(json_get_text(volume, "name"), "data") == 0)
            return json_object_get(volume, "emptyDir") != NULL && was_ever_ready(pod);
    }
    return false;
}

/* Kubernetes rejects the request if the pod has changed since it was judged. The next poll judges it again. */
static void delete_pod(struct preparation *preparation, const json_t *metadata)
{
    const char *name = json_get_text(metadata, "name");
    const json_t *response;
    struct buffer options = {0};
    json_append_format(&options, "{'preconditions':{'resourceVersion':%s}}",
                       json_get_text(metadata, "resourceVersion"));
    if (call_kubernetes(preparation, "DELETE", "pods", name, buffer_string(&options), &response))
        printf("deleted %s, which is outdated and can't start\n", name);
    buffer_free(&options);
}

/* Deletes the pods that are stuck. Returns true if the StatefulSet has no outdated pod. */
static bool delete_stuck_pods(struct preparation *preparation, const json_t *stateful_set)
{
    const json_t *status = json_object_get(stateful_set, "status");
    int64_t generation = json_get_integer(json_object_get(stateful_set, "metadata"), "generation");
    if (json_get_integer(status, "observedGeneration") < generation) return false;

    bool is_updated = true, has_quorum = is_any_node(preparation, "ready");
    for (unsigned i = 0; i < VOTERS_MAX; i++) {
        const json_t *pod = preparation->pods[i], *metadata = json_object_get(pod, "metadata");
        const char *revision = json_get_text(json_object_get(metadata, "labels"), "controller-revision-hash");
        bool is_outdated = pod != NULL && strcmp(revision, json_get_text(status, "updateRevision")) != 0;
        bool is_stuck = !has_quorum && is_outdated && json_object_get(metadata, "deletionTimestamp") == NULL &&
                        is_without_data(pod) && !would_lose_data(pod);
        preparation->stuck_polls[i] = is_stuck ? preparation->stuck_polls[i] + 1 : 0;
        if (preparation->stuck_polls[i] >= STUCK_POLLS) delete_pod(preparation, metadata);
        is_updated &= !is_outdated;
    }
    return is_updated;
}

/* ---- the record that the release has had data ---- */

/* A pod that is being deleted may belong to an earlier release of this name, whose data was deleted on purpose. */
static bool is_serving(const struct preparation *preparation)
{
    for (unsigned i = 0; i < VOTERS_MAX; i++) {
        const json_t *pod = preparation->pods[i];
        bool is_deleted = json_object_get(json_object_get(pod, "metadata"), "deletionTimestamp") != NULL;
        if (!is_deleted && json_get_flag(node_container(pod), "ready")) return true;
    }
    return false;
}

/* Clears preparation->unmarked once the ConfigMap has the key. Returns false after printing an error. */
static bool record_had_data(struct preparation *preparation)
{
    const char *name = preparation->unmarked;
    const json_t *record;
    if (name == NULL) return true;
    if (!call_kubernetes(preparation, "GET", "configmaps", name, NULL, &record)) return false;
    if (json_object_get(json_object_get(record, "data"), HAD_DATA_KEY) != NULL) preparation->unmarked = NULL;
    if (preparation->unmarked == NULL || !is_serving(preparation)) return true;

    /* The key has its own manager, so Helm and Argo CD leave it alone. */
    struct buffer body = {0};
    json_append_format(&body, "{'apiVersion':'v1','kind':'ConfigMap','metadata':{'name':%s},'data':{%s:'true'}}", name,
                       HAD_DATA_KEY);
    char *target = mem_format("%s?fieldManager=coracle-" HAD_DATA_KEY "&force=true", name);
    bool good = call_kubernetes(preparation, "PATCH", "configmaps", target, buffer_string(&body), &record);
    if (good) {
        printf("recorded in the ConfigMap %s that the release has had data\n", name);
        preparation->unmarked = NULL;
    }
    mem_free(target);
    buffer_free(&body);
    return good;
}

/* ---- following the update ---- */

static int follow_update(struct preparation *preparation)
{
    for (;; sleep(POLL_INTERVAL_S)) {
        const json_t *stateful_set;
        arena_reset(&preparation->arena);
        if (!call_kubernetes(preparation, "GET", "statefulsets", preparation->name, NULL, &stateful_set) ||
            !fetch_pods(preparation) || !record_had_data(preparation))
            return CLI_UNAVAILABLE;
        if (delete_stuck_pods(preparation, stateful_set) && preparation->unmarked == NULL) break;
        fflush(stdout);
    }
    puts("no pod is outdated");
    return CLI_OK;
}

/* ---- Secrets ---- */

/* What tells whether a missing password is already in use. A member is NULL if the object doesn't exist. */
struct earlier_install {
    const json_t *stateful_set, *first_claim;
    const json_t *record; /* the ConfigMap NAME-provision, whose RECORD_ANNOTATION this command writes */
};

static const char *metadata_text(const json_t *object, const char *name)
{
    return json_get_text(json_object_get(object, "metadata"), name);
}

/* `map` is "labels" or "annotations". */
static const char *metadata_entry(const json_t *object, const char *map, const char *key)
{
    return json_get_text(json_object_get(json_object_get(object, "metadata"), map), key);
}

static bool fetch_earlier_install(struct preparation *preparation, struct earlier_install *earlier)
{
    char *claim = mem_format("data-%s-0", preparation->name), *record = mem_format("%s-provision", preparation->name);
    bool good = call_kubernetes(preparation, "GET", "statefulsets", preparation->name, NULL, &earlier->stateful_set) &&
                call_kubernetes(preparation, "GET", "persistentvolumeclaims", claim, NULL, &earlier->first_claim) &&
                call_kubernetes(preparation, "GET", "configmaps", record, NULL, &earlier->record) &&
                fetch_pods(preparation);
    mem_free(claim);
    mem_free(record);
    return good;
}

/* Returns true if an earlier release has left its volumes. Claims that the chart hasn't created may be empty. */
static bool has_kept_volumes(const struct earlier_install *earlier)
{
    if (strcmp(metadata_entry(earlier->first_claim, "labels", "app.kubernetes.io/component"), "member") != 0)
        return false;
    return earlier->stateful_set == NULL || strcmp(metadata_text(earlier->first_claim, "creationTimestamp"),
                                                   metadata_text(earlier->stateful_set, "creationTimestamp")) < 0;
}

static bool is_recorded(const struct earlier_install *earlier, const char *name)
{
    char *word = mem_format(" %s ", name);
    char *words = mem_format(" %s ", metadata_entry(earlier->record, "annotations", RECORD_ANNOTATION));
    bool is_found = strstr(words, word) != NULL;
    mem_free(word);
    mem_free(words);
    return is_found;
}

/* `wanted` is an element of --secrets, here and below. */
static bool has_key(const json_t *secret, const json_t *wanted)
{
    return json_object_get(json_object_get(secret, "data"), json_get_text(wanted, "key")) != NULL;
}

/* Fails if the key is a lost password. The cluster secret may change at any time. Returns the exit code. */
static int check_secret(struct preparation *preparation, const struct earlier_install *earlier, const json_t *wanted)
{
    const char *name = metadata_text(wanted, "name"), *user = json_get_text(wanted, "username");
    const json_t *secret;
    if (!call_kubernetes(preparation, "GET", "secrets", name, NULL, &secret)) return CLI_UNAVAILABLE;
    if (has_key(secret, wanted)) return CLI_OK;

    if (user[0] != '\0' && is_recorded(earlier, name)) {
        return cli_fail(CLI_FAILED,
                        "the Secret %s is missing, and a new password would lock out the clients of %s; give this "
                        "user a password or an existingSecret",
                        name, user);
    }
    if (strcmp(json_get_text(wanted, "key"), "root-password") == 0 &&
        (is_recorded(earlier, name) || has_kept_volumes(earlier) || is_any_node(preparation, "started"))) {
        return cli_fail(CLI_FAILED,
                        "the Secret %s lacks root's password, and the release's data wouldn't accept a new one. Set "
                        "auth.existingSecret or auth.rootPassword; any password will do if there is no data. If it "
                        "is lost, and a pod still runs, first choose another: kubectl -n %s exec -it %s-0 -- coracle "
                        "user passwd root",
                        name, preparation->name_space, preparation->name);
    }
    return CLI_OK;
}

/* Generates the key if it is missing. An existing Secret gets the metadata, so that Argo CD doesn't prune it. */
static bool apply_secret(struct preparation *preparation, const json_t *wanted)
{
    const char *name = metadata_text(wanted, "name"), *key = json_get_text(wanted, "key");
    const json_t *secret;
    if (!call_kubernetes(preparation, "GET", "secrets", name, NULL, &secret)) return false;
    bool is_new = !has_key(secret, wanted);

    struct buffer body = {0};
    json_append_format(&body, "{'apiVersion':'v1','kind':'Secret','metadata':");
    json_append_value(&body, json_object_get(wanted, "metadata"), "");
    if (is_new) {
        char value[KEY_TEXT_BYTES];
        os_key_generate_text(value);
        json_append_format(&body, ",'stringData':{%s:%s", key, value);
        if (json_object_get(wanted, "username") != NULL)
            json_append_format(&body, ",'username':%s", json_get_text(wanted, "username"));
        json_append_format(&body, "}");
    }
    json_append_format(&body, "}");

    /* Each key has its own manager, since an apply removes the keys that its manager has set before. */
    char *target = mem_format("%s?fieldManager=coracle-%s&force=true", name, is_new ? key : "metadata");
    bool good = call_kubernetes(preparation, "PATCH", "secrets", target, buffer_string(&body), &secret);
    if (good && is_new) printf("generated %s in the Secret %s\n", key, name);
    mem_free(target);
    buffer_free(&body);
    return good;
}

/* Replaces the record with the names of the Secrets in `all` that have a password. */
static bool write_record(struct preparation *preparation, const json_t *record, const json_t *all)
{
    struct buffer names = {0}, body = {0};
    const json_t *wanted;
    size_t index;
    json_array_foreach (all, index, wanted) {
        if (strcmp(json_get_text(wanted, "key"), "cluster-secret") == 0) continue;
        if (buffer_string(&names)[0] != '\0') buffer_append_byte(&names, ' ');
        buffer_append_string(&names, metadata_text(wanted, "name"));
    }

    const char *name = metadata_text(record, "name");
    json_append_format(&body, "{'apiVersion':'v1','kind':'ConfigMap','metadata':{'name':%s,'annotations':{%s:%s}}}",
                       name, RECORD_ANNOTATION, buffer_string(&names));
    char *target = mem_format("%s?fieldManager=coracle-metadata&force=true", name);
    bool good = call_kubernetes(preparation, "PATCH", "configmaps", target, buffer_string(&body), &record);
    mem_free(target);
    buffer_free(&names);
    buffer_free(&body);
    return good;
}

static int generate_secrets(struct preparation *preparation, const char *list)
{
    const json_t *all = json_parse(bytes_of_string(list), &preparation->arena, NULL), *wanted;
    if (!json_is_array(all)) return cli_fail(CLI_USAGE, "--secrets: isn't a JSON array");
    if (json_array_size(all) == 0) return CLI_OK;

    struct earlier_install earlier;
    size_t index;
    if (!fetch_earlier_install(preparation, &earlier)) return CLI_UNAVAILABLE;
    json_array_foreach (all, index, wanted) {
        int exit_code = check_secret(preparation, &earlier, wanted);
        if (exit_code != CLI_OK) return exit_code;
    }
    json_array_foreach (all, index, wanted) {
        if (!apply_secret(preparation, wanted)) return CLI_UNAVAILABLE;
    }

    /* The first sync runs this command twice, and creates the ConfigMap in between. */
    return earlier.record == NULL || write_record(preparation, earlier.record, all) ? CLI_OK : CLI_UNAVAILABLE;
}

int k8s_prepare_command(int argument_count, char **arguments)
{
    const char *secrets = "[]", *stateful_set = remote_stateful_set();
    bool is_secrets_only = false;
    const struct option_row rows[] = {
        OPT_TEXT("secrets", &secrets, "JSON",
                 "The Secrets to generate: a list of objects with \"metadata\", \"key\" and optionally \"username\"."),
        OPT_SWITCH("secrets-only", &is_secrets_only, "Only generate the Secrets; don't watch the StatefulSet."),
    };
    const struct option_table table = {
        .usage = "coracle k8s prepare [flags]",
        .description =
            "The Helm chart runs this command in a Job. First, the command generates a value, such as a password,\n"
            "for each Secret in --secrets that doesn't have one yet. If a password is already in use, but was\n"
            "deleted from its Secret, the command fails instead of generating another.\n\n"
            "The command then watches the StatefulSet that CORACLE_STATEFULSET names, until all pods have the\n"
            "current pod template. If no pod is ready, Kubernetes' rolling update can't proceed. In that case,\n"
            "the command deletes the pods that have an outdated template and can't start, so that Kubernetes\n"
            "recreates them. It never deletes a pod whose node is serving or loading data, or a pod whose data\n"
            "would be deleted with it.\n\n"
            "If " HAD_DATA_VARIABLE " names a ConfigMap, the command also waits until a pod is ready,\n"
            "and records there that the release has had data.\n",
        .examples = "  coracle k8s prepare\n",
        OPTION_ROWS(rows),
    };
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, NULL, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);

    char text[ERROR_TEXT_BYTES];
    const char *slash = stateful_set != NULL ? strchr(stateful_set, '/') : NULL;
    if (slash == NULL || getenv("KUBERNETES_SERVICE_HOST") == NULL || getenv("KUBERNETES_SERVICE_PORT") == NULL)
        return cli_fail(CLI_USAGE, "run this command in a pod, with CORACLE_STATEFULSET=NAMESPACE/NAME");
    if (libcurl_load(text) != ERR_OK) return cli_fail(CLI_FAILED, "%s", text);

    struct preparation preparation = {.name_space = mem_format("%.*s", (int)(slash - stateful_set), stateful_set),
                                      .name = slash + 1,
                                      .unmarked = getenv(HAD_DATA_VARIABLE)};
    int exit_code = generate_secrets(&preparation, secrets);
    if (exit_code == CLI_OK && !is_secrets_only) exit_code = follow_update(&preparation);
    arena_free(&preparation.arena);
    mem_free(preparation.name_space);
    return exit_code;
}
