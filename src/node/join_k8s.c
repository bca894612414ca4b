#include "node/join_k8s.h"

#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "node/config.h"

enum label { LABEL_ID, LABEL_SIZE, LABEL_SERVICE, LABEL_COUNT };

static const char *const label_names[LABEL_COUNT] = {
    [LABEL_ID] = "raft-cluster/id",
    [LABEL_SIZE] = "raft-cluster/size",
    [LABEL_SERVICE] = "raft-cluster/svcName",
};

/* A label's value has at most 63 bytes (Kubernetes' own limit). */
#define LABEL_BYTES_MAX 63
/* A pod's name is a DNS label (RFC 1035 §2.3.4). */
#define POD_NAME_BYTES_MAX 63

struct pod_labels {
    char values[LABEL_COUNT][LABEL_BYTES_MAX + 1];
    bool found[LABEL_COUNT];
    bool readable[LABEL_COUNT]; /* found, and well-formed */
};

static void add_k8s_problem(struct buffer *problems, const char *where, const char *what, const char *value,
                            const char *remedy)
{
    buffer_append_format(problems, "cluster_config_path: %s: %s (\"%.100s\"); %s\n", where, what, value, remedy);
}

/* Strips the quotes from a label value, which Kubernetes writes as a quoted Go string. No character of a valid label
   needs escaping, so a backslash is rejected. */
static bool unquote_label(struct bytes text, char *out)
{
    if (text.size < 2 || text.size - 2 > LABEL_BYTES_MAX) return false;
    if (text.data[0] != '"' || text.data[text.size - 1] != '"') return false;
    for (size_t i = 1; i + 1 < text.size; i++) {
        uint8_t c = text.data[i];
        if (c == '"' || c == '\\' || c < 0x20) return false;
        out[i - 1] = (char)c;
    }
    out[text.size - 2] = '\0';
    return true;
}

static void parse_label_line(struct bytes line, struct pod_labels *labels, struct buffer *problems)
{
    for (unsigned i = 0; i < LABEL_COUNT; i++) {
        size_t size = strlen(label_names[i]);
        if (line.size <= size || memcmp(line.data, label_names[i], size) != 0 || line.data[size] != '=') continue;
        if (labels->found[i]) add_k8s_problem(problems, "labels", "duplicate label", label_names[i], "remove one");
        labels->found[i] = true;
        labels->readable[i] = unquote_label(bytes_of(line.data + size + 1, line.size - size - 1), labels->values[i]);
        if (!labels->readable[i]) {
            add_k8s_problem(problems, "labels", "malformed label value", label_names[i],
                            "write key=\"value\", as the downward API does");
        }
    }
}

static void parse_labels(struct bytes text, bool needs_size, struct pod_labels *labels, struct buffer *problems)
{
    const uint8_t *at = text.data;
    const uint8_t *end = text.data + text.size;
    while (at < end) {
        const uint8_t *line_end = memchr(at, '\n', (size_t)(end - at));
        if (line_end == NULL) line_end = end;
        size_t size = (size_t)(line_end - at);
        if (size > 0 && at[size - 1] == '\r') size--;
        parse_label_line(bytes_of(at, size), labels, problems);
        at = line_end < end ? line_end + 1 : end;
    }
    for (unsigned i = 0; i < LABEL_COUNT; i++) {
        if (!labels->found[i] && (i != LABEL_SIZE || needs_size)) {
            add_k8s_problem(problems, "labels", "missing label", label_names[i], "add it to the pod's labels");
        }
    }
}

/* Returns true if the name can be part of a host name (RFC 1123). */
static bool is_rfc1123_name(const char *name)
{
    size_t size = strlen(name);
    if (size == 0 || name[0] == '-' || name[size - 1] == '-' || name[0] == '.' || name[size - 1] == '.') return false;
    return strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-.") == size;
}

/* Strips the line breaks at the end. */
static struct bytes without_line_breaks(struct bytes text)
{
    while (text.size > 0 && (text.data[text.size - 1] == '\n' || text.data[text.size - 1] == '\r')) text.size--;
    return text;
}

uint32_t join_k8s_parse_size(struct bytes text)
{
    text = without_line_breaks(text);
    return text.size == 1 && text.data[0] >= '1' && text.data[0] <= '0' + VOTERS_MAX ? (uint32_t)(text.data[0] - '0')
                                                                                     : 0;
}

static uint32_t parse_cluster_size(const char *text, struct buffer *problems)
{
    uint32_t size = join_k8s_parse_size(bytes_of_string(text));
    if (size != 0) return size;
    char remedy[64];
    snprintf(remedy, sizeof remedy, "give a number from 1 to %d", VOTERS_MAX);
    add_k8s_problem(problems, "labels", "raft-cluster/size isn't a valid cluster size", text, remedy);
    return 0;
}

static void check_namespace(struct bytes text, struct buffer *problems)
{
    char name[LABEL_BYTES_MAX + 1] = "";
    text = without_line_breaks(text);
    if (text.size <= LABEL_BYTES_MAX && text.size > 0) memcpy(name, text.data, text.size);
    if (!is_rfc1123_name(name)) {
        add_k8s_problem(problems, "k8s-ns", "isn't a valid namespace", name,
                        "expose metadata.namespace in that file through the downward API");
    }
}

/* Returns the domain of the pods, which the caller frees. If the label has the form SERVICE.NAMESPACE.svc, the pod's own
   namespace replaces the one in it: a copy of a StatefulSet in another namespace has the original's labels, and must not
   reach the original's pods. */
static char *domain_in_own_namespace(const char *service, struct bytes name_space)
{
    const char *first = strchr(service, '.'), *second = first != NULL ? strchr(first + 1, '.') : NULL;
    bool has_namespace = second != NULL && (strcmp(second, ".svc") == 0 || strncmp(second, ".svc.", 5) == 0);
    name_space = without_line_breaks(name_space);
    if (!has_namespace || name_space.size == 0 || name_space.size > LABEL_BYTES_MAX) return mem_copy_string(service);
    return mem_format("%.*s.%.*s%s", (int)(first - service), service, (int)name_space.size, name_space.data, second);
}

bool join_k8s_parse(struct bytes labels_text, struct bytes name_space, uint32_t size, uint16_t rpc_port,
                    uint16_t api_port, struct configuration *out, struct buffer *problems)
{
    struct pod_labels labels = {0};
    size_t problems_before = problems->size;
    *out = (struct configuration){0};
    if (labels_text.data != NULL) parse_labels(labels_text, size == 0, &labels, problems);
    if (name_space.data != NULL) check_namespace(name_space, problems);

    const char *id = labels.values[LABEL_ID];
    const char *service = labels.values[LABEL_SERVICE];
    if (size == 0 && labels.readable[LABEL_SIZE]) size = parse_cluster_size(labels.values[LABEL_SIZE], problems);
    bool named = is_rfc1123_name(id) && strlen(id) + 2 <= POD_NAME_BYTES_MAX;
    if (labels.readable[LABEL_ID] && !named) {
        add_k8s_problem(problems, "labels", "raft-cluster/id isn't valid in a DNS name", id,
                        "give the StatefulSet's name: at most 61 lowercase letters, digits and '-'");
    }
    if (labels.readable[LABEL_SERVICE] && !is_rfc1123_name(service)) {
        add_k8s_problem(problems, "labels", "raft-cluster/svcName isn't valid in a DNS name", service,
                        "give the headless service's name");
    }
    /* Fill in the members even if problems were found above, unless the id from which their names are built is
       invalid. */
    if (!named) size = 0;
    out->count = size;
    char *domain = domain_in_own_namespace(service, name_space);
    for (uint32_t i = 0; i < size; i++) {
        struct configured_member *member = &out->items[i];
        char pod[POD_NAME_BYTES_MAX + sizeof "-4294967295"];
        snprintf(pod, sizeof pod, "%.*s-%u", POD_NAME_BYTES_MAX - 2, id, i);
        configured_member_set_name(member, pod);
        char host[ADDRESS_BYTES_MAX + 1];
        snprintf(host, sizeof host, "%s.%s", pod, domain);
        member->peer_urls = member_urls_of(host, rpc_port);
        member->client_urls = member_urls_of(host, api_port);
    }
    mem_free(domain);
    return problems->size == problems_before;
}

void join_k8s_describe_pod(const struct configured_member *first, const char *name, struct configured_member *out)
{
    const struct member_url *url = &first->peer_urls.items[0];
    char host[ADDRESS_BYTES_MAX + 1];
    snprintf(host, sizeof host, "%s%s", name, url->host + strlen(first->node_id));
    configured_member_set_name(out, name);
    out->peer_urls = member_urls_of(host, url->port);
    out->client_urls = member_urls_of(host, first->client_urls.items[0].port);
}

void join_k8s_list_pods(const struct configured_member *first, struct configuration *out)
{
    *out = (struct configuration){.count = MEMBERS_MAX};
    for (uint32_t i = 0; i < out->count; i++) {
        char name[POD_NAME_BYTES_MAX + sizeof "4294967295"];
        snprintf(name, sizeof name, "%.*s%u", (int)strlen(first->node_id) - 1, first->node_id, i);
        join_k8s_describe_pod(first, name, &out->items[i]);
    }
}

static char *downward_api_path(const char *path, const char *name)
{
    struct stat about;
    size_t size = strlen(path);
    /* If the path names a file, such as …/labels, use its directory. */
    if (stat(path, &about) == 0 && !S_ISDIR(about.st_mode)) {
        while (size > 0 && path[size - 1] != '/') size--;
    }
    return mem_format("%.*s%s%s", (int)size, path, size > 0 && path[size - 1] != '/' ? "/" : "", name);
}

/* Returns the content, which `storage` holds. Its `data` is NULL only if the file can't be read. */
static struct bytes downward_api_read(const char *path, const char *name, struct buffer *storage,
                                      struct buffer *problems)
{
    char *file = downward_api_path(path, name);
    bool good = settings_file_read(SETTINGS_FILE_CLUSTER, file, storage, problems);
    mem_free(file);
    return good ? bytes_of(buffer_string(storage), storage->size) : bytes_of(NULL, 0);
}

/* Leaves `out` empty if the file can't be read. */
static void read_optional_file(const char *path, const char *name, struct buffer *out)
{
    struct buffer problems = {0};
    if (downward_api_read(path, name, out, &problems).data == NULL) buffer_clear(out);
    buffer_free(&problems);
}

static bool downward_api_has(const char *path, const char *name)
{
    char *file = downward_api_path(path, name);
    bool found = access(file, F_OK) == 0;
    mem_free(file);
    return found;
}

bool join_k8s_has_size(const char *path)
{
    return downward_api_has(path, "size");
}

bool join_k8s_had_data(const char *path)
{
    return downward_api_has(path, "had-data");
}

bool join_k8s_has_consent(const char *path, const char *code)
{
    struct buffer text = {0};
    read_optional_file(path, "consent", &text);
    bool matches = bytes_equal(without_line_breaks(buffer_bytes(&text)), bytes_of_string(code));
    buffer_free(&text);
    return matches;
}

uint32_t join_k8s_read_size(const char *path)
{
    struct buffer text = {0};
    read_optional_file(path, "size", &text);
    uint32_t size = join_k8s_parse_size(buffer_bytes(&text));
    buffer_free(&text);
    return size;
}

void join_k8s_read_uid(const char *path, char out[static JOIN_K8S_UID_BYTES])
{
    struct buffer text = {0};
    read_optional_file(path, "pod-uid", &text);
    text.size = without_line_breaks(buffer_bytes(&text)).size;
    snprintf(out, JOIN_K8S_UID_BYTES, "%s", text.size < JOIN_K8S_UID_BYTES ? buffer_string(&text) : "");
    buffer_free(&text);
}

/* Checks the files `size` and `pod-uid`. Returns the size, or VOTERS_MAX if it is invalid. */
static uint32_t check_size_and_uid(const char *path, struct buffer *problems)
{
    char uid[JOIN_K8S_UID_BYTES];
    join_k8s_read_uid(path, uid);
    if (uid[0] == '\0') {
        add_k8s_problem(problems, "pod-uid", "is required with the file size", path,
                        "expose metadata.uid in that file through the downward API");
    }
    uint32_t size = join_k8s_read_size(path);
    if (size == 0) add_k8s_problem(problems, "size", "isn't a valid cluster size", path, "write a number from 1 to 7");
    return size != 0 ? size : VOTERS_MAX;
}

bool join_k8s_read(const char *path, uint16_t rpc_port, uint16_t api_port, struct configuration *out,
                   struct buffer *problems)
{
    struct buffer labels = {0};
    struct buffer name_space = {0};
    struct bytes labels_text = downward_api_read(path, "labels", &labels, problems);
    struct bytes name_space_text = downward_api_read(path, "k8s-ns", &name_space, problems);
    size_t problems_before = problems->size;
    uint32_t size = join_k8s_has_size(path) ? check_size_and_uid(path, problems) : 0;
    join_k8s_parse(labels_text, name_space_text, size, rpc_port, api_port, out, problems);
    out->joins = size != 0;
    bool good = problems->size == problems_before && labels_text.data != NULL && name_space_text.data != NULL;
    buffer_free(&labels);
    buffer_free(&name_space);
    return good;
}

void join_k8s_read_namespace(const char *path, char *out, size_t size)
{
    struct buffer text = {0};
    read_optional_file(path, "k8s-ns", &text);
    const char *name = buffer_string(&text);
    snprintf(out, size, "%.*s", (int)strcspn(name, "\r\n"), name);
    if (!is_rfc1123_name(out)) out[0] = '\0';
    buffer_free(&text);
}
