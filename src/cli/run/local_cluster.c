#include "cli/run/local_cluster.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/shell_word.h"
#include "cli/cli.h"
#include "cli/client_context.h"
#include "cli/run/cert_contexts.h"
#include "cli/run/cert_files.h"
#include "codec/json.h"
#include "node/context.h"
#include "node/context_partitions.h"
#include "os/child.h"
#include "os/crypto/crypto.h"
#include "os/file.h"
#include "os/net/socket.h"

#define POLL_MS 10u
#define CUT_TIMEOUT_MS 10000u
#define CERTIFICATES "certs"
#define SECRET "cluster.secret"
#define COMMAND_LINE_BYTES_MAX 8192
#define CLUSTER_FILE_BYTES_MAX 65536

/* ---- files ---- */

static const char implicit_directory[] = "local-cluster";

const char *local_cluster_default_directory(void)
{
    const char *directory = getenv("CORACLE_CLUSTER_DIR");
    return directory != NULL && directory[0] != '\0' ? directory : implicit_directory;
}

bool local_cluster_is_selected(void)
{
    if (local_cluster_default_directory() != implicit_directory) return true;
    char *file = local_cluster_path(implicit_directory, "cluster.json", NULL);
    bool exists = access(file, F_OK) == 0;
    mem_free(file);
    return exists;
}

char *local_cluster_path(const char *directory, const char *first, const char *second)
{
    return second != NULL ? mem_format("%s/%s/%s", directory, first, second) : mem_format("%s/%s", directory, first);
}

static bool create_cluster_directory(const char *path)
{
    if (mkdir(path, 0755) == 0 || errno == EEXIST) return true;
    return cli_error("can't create the directory %s: %s", path, strerror(errno));
}

/* Creates the directory and its parents. */
static bool create_cluster_directories(const char *path)
{
    char *partial = mem_copy_string(path);
    bool good = true;
    for (char *at = partial + 1; good && *at != '\0'; at++) {
        if (*at != '/') continue;
        *at = '\0';
        good = create_cluster_directory(partial);
        *at = '/';
    }
    if (good) good = create_cluster_directory(partial);
    mem_free(partial);
    return good;
}

static char *resolve_existing_path(const char *path)
{
    char *resolved = realpath(path, NULL);
    if (resolved == NULL) return NULL;
    char *copy = mem_copy_string(resolved);
    free(resolved);
    return copy;
}

/* On failure, prints the error and returns false. */
static bool write_cluster_file(const char *path, const char *text, mode_t mode)
{
    return os_file_write(path, bytes_of_string(text), mode, 0) ||
           cli_error("can't write %s: %s", path, strerror(errno));
}

/* Also frees `text`. Only the owner may change the file, whatever the umask is. */
static bool write_and_free(const char *path, struct buffer text)
{
    bool good = write_cluster_file(path, buffer_string(&text), 0644);
    buffer_free(&text);
    return good;
}

/* Writes a new cluster secret, readable only by the file's owner. */
static bool create_secret(const char *directory)
{
    char *path = local_cluster_path(directory, SECRET, NULL);
    char secret[KEY_TEXT_BYTES + 1];
    os_key_generate_text(secret);
    bool good = write_cluster_file(path, strcat(secret, "\n"), 0600);
    mem_free(path);
    return good;
}

bool local_cluster_is_secure(const struct configuration *members)
{
    return members->items[0].client_urls.items[0].https;
}

static bool create_root_context(const struct cert_files *files, const struct configuration *members)
{
    char *path = cert_files_path(files->directory, CERT_FILES_ADMINISTRATOR, CLIENT_CONTEXT_SUFFIX);
    bool is_free = access(path, F_OK) != 0 || cli_error("%s already exists; choose another --cluster-dir", path);
    mem_free(path);
    if (!is_free) return false;

    char text[ERROR_TEXT_BYTES], *written = NULL, *endpoints = cert_contexts_endpoints(files, members, text);
    bool good =
        endpoints != NULL && cert_contexts_write(files, CERT_FILES_ADMINISTRATOR, endpoints, &written, text) == ERR_OK;
    mem_free(endpoints);
    mem_free(written);
    return good || cli_error("%s", text);
}

/* Creates the CA and the certificates of a local cluster. The certificates last as long as the CA, since a short
   lifetime isn't needed for experiments. */
static bool create_certificates(const char *directory, const struct configuration *members)
{
    char *certificates = local_cluster_path(directory, CERTIFICATES, NULL);
    struct cert_files files = {.directory = certificates, .days = CERT_FILES_CA_DAYS, .now_s = (int64_t)time(NULL)};
    struct cert_result result;
    int exit_code = cert_files_create(&files, &result);
    for (uint32_t i = 0; exit_code == CLI_OK && i < members->count; i++) {
        cert_result_free(&result);
        exit_code = cert_files_add_node(&files, members->items[i].node_id, "", &result);
    }
    if (exit_code == CLI_OK) {
        cert_result_free(&result);
        exit_code = cert_files_add_client(&files, CERT_FILES_ADMINISTRATOR, &result);
    }
    if (exit_code == CLI_OK) cert_result_free(&result);
    bool good = exit_code == CLI_OK && create_root_context(&files, members);
    certificate_pair_free(&files.ca);
    mem_free(certificates);
    return good;
}

static char *certificate_path(const char *directory, const char *name, const char *extension)
{
    return mem_format("%s/" CERTIFICATES "/%s%s", directory, name, extension);
}

/* Appends the settings for mutual TLS on both ports to `node`, an unfinished JSON object. */
static void add_security(struct buffer *node, const char *directory, const char *node_id)
{
    static const struct {
        const char *field, *name, *extension; /* a NULL name means the node's own name */
    } files[] = {
        {"cert_file", NULL, ".crt"},
        {"key_file", NULL, ".key"},
        {"trusted_ca_file", CERT_FILES_CA, ".crt"},
        {"peer_cert_file", NULL, ".crt"},
        {"peer_key_file", NULL, ".key"},
        {"peer_trusted_ca_file", CERT_FILES_CA, ".crt"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(files); i++) {
        const char *name = files[i].name != NULL ? files[i].name : node_id;
        char *path = certificate_path(directory, name, files[i].extension);
        json_append_format(node, ",\n  %s: %s", files[i].field, path);
        mem_free(path);
    }
    /* peer_cert_allowed_hostname keeps clients from posing as peers. Client certificates come from the same CA as node
       certificates, but only node certificates cover a host name. */
    json_append_format(node, ",\n  'client_cert_auth': true,\n  'peer_cert_allowed_hostname': 'localhost'");
}

static struct buffer cluster_json(const struct configuration *members)
{
    struct buffer out = {0};
    json_append_format(&out, "[");
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *member = &members->items[i];
        char rpc[ADDRESS_TEXT_BYTES], api[ADDRESS_TEXT_BYTES + sizeof "https://"];
        const struct member_url *peer = &member->peer_urls.items[0], *client = &member->client_urls.items[0];
        address_format(rpc, sizeof rpc, peer->host, peer->port);
        size_t scheme = (size_t)snprintf(api, sizeof api, "%s", client->https ? "https://" : "");
        address_format(api + scheme, sizeof api - scheme, client->host, client->port);
        json_append_format(&out, ",\n  {'node_id': %s, 'rpc_url': %s, 'api_url': %s", member->node_id, rpc, api);
        json_append_format(&out, member->witness ? ", 'witness': true}" : "}");
    }
    buffer_append_string(&out, "\n]\n");
    return out;
}

/* Returns a node's config.json. It has no ports, since those come from cluster.json. */
static struct buffer node_json(const char *directory, const char *cluster_file, const struct configured_member *member)
{
    struct buffer out = {0};
    char *data = local_cluster_path(directory, member->node_id, "data");
    char *secret = local_cluster_path(directory, SECRET, NULL);
    json_append_format(&out,
                       "{\n  'node_id': %s,\n  'cluster_mode': 'static',\n  'cluster_config_path': %s,\n"
                       "  'cluster_secret_file': %s,\n  'data_dir': %s",
                       member->node_id, cluster_file, secret, data);
    if (member->client_urls.items[0].https) add_security(&out, directory, member->node_id);
    buffer_append_string(&out, "\n}\n");
    mem_free(secret);
    mem_free(data);
    return out;
}

static bool create_node(const char *directory, const char *cluster_file, const struct configured_member *member)
{
    char *node = local_cluster_path(directory, member->node_id, NULL);
    char *file = local_cluster_path(directory, member->node_id, "config.json");
    bool good = create_cluster_directory(node) && write_and_free(file, node_json(directory, cluster_file, member));
    mem_free(node);
    mem_free(file);
    return good;
}

static bool check_no_cluster_exists(const char *cluster_file, const char *directory)
{
    if (access(cluster_file, F_OK) != 0) return true;
    return cli_error("a cluster already exists in %s; start it with `coracle cluster up --cluster-dir=%s`", directory,
                     shell_word_of(directory).text);
}

static bool check_file_is_new(const char *directory, const char *first, const char *second)
{
    struct stat status;
    char *path = local_cluster_path(directory, first, second);
    bool is_new =
        lstat(path, &status) != 0 ||
        cli_error("%s already exists, and was not overwritten; remove it, or use another --cluster-dir", path);
    mem_free(path);
    return is_new;
}

/* The directory may be one in which the user keeps the secret or the settings of a real cluster. */
static bool check_nothing_is_overwritten(const char *directory, const struct configuration *members)
{
    bool good = check_file_is_new(directory, SECRET, NULL);
    for (uint32_t i = 0; good && i < members->count; i++) {
        good = check_file_is_new(directory, members->items[i].node_id, "config.json");
    }
    return good;
}

bool local_cluster_create(const char *directory, const struct configuration *members)
{
    if (!create_cluster_directories(directory)) return false;
    char *base = resolve_existing_path(directory);
    if (base == NULL) return cli_error("can't find %s: %s", directory, strerror(errno));
    char *cluster_file = local_cluster_path(base, "cluster.json", NULL);
    bool good = check_no_cluster_exists(cluster_file, directory) && check_nothing_is_overwritten(base, members);
    if (good && local_cluster_is_secure(members)) good = create_certificates(base, members);
    good = good && create_secret(base);
    for (uint32_t i = 0; good && i < members->count; i++) {
        good = create_node(base, cluster_file, &members->items[i]);
    }
    /* written last, since this file marks the cluster as existing */
    good = good && write_and_free(cluster_file, cluster_json(members));
    mem_free(cluster_file);
    mem_free(base);
    return good;
}

/* ---- ports ---- */

bool local_cluster_write_ports(const struct local_cluster *cluster)
{
    char *cluster_file = local_cluster_path(cluster->directory, "cluster.json", NULL);
    bool good = write_and_free(cluster_file, cluster_json(&cluster->members));
    mem_free(cluster_file);
    return good;
}

/* Returns true if binding the port fails with EADDRINUSE. Other errors are ignored, since the node reports them when it
   starts. */
static bool port_is_in_use(const char *host, uint16_t port)
{
    struct os_addresses addresses;
    int on = 1;
    if (!os_addresses_numeric(host, port, &addresses)) return false;
    const struct sockaddr_storage *address = &addresses.at[0];
    int fd = socket(address->ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) return false;
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    bool taken = bind(fd, (const struct sockaddr *)address, os_address_size(address)) != 0 && errno == EADDRINUSE;
    close(fd);
    return taken;
}

#define PORT_TRIES 20
#define PORT_RETRY_US 50000

/* Returns true if the port is still in use after several tries. A node that was just killed keeps its ports until its
   last thread has exited. */
static bool port_stays_in_use(const struct member_url *url)
{
    for (int tries = 1; port_is_in_use(url->host, url->port); tries++) {
        if (tries == PORT_TRIES) return true;
        usleep(PORT_RETRY_US);
    }
    return false;
}

bool local_cluster_ports_are_free(const struct local_cluster *cluster)
{
    bool all_free = true;
    for (uint32_t i = 0; i < cluster->members.count; i++) {
        const struct configured_member *member = &cluster->members.items[i];
        const struct member_url *client = &member->client_urls.items[0], *peer = &member->peer_urls.items[0];
        if (cluster->nodes[i].pid != 0) continue;
        bool api = port_stays_in_use(client);
        if (!api && !port_stays_in_use(peer)) continue;
        all_free = false;
        cli_fail(CLI_FAILED, "%s can't listen on port %u: address already in use", member->node_id,
                 api ? client->port : peer->port);
    }
    if (all_free) return true;
    return cli_error("nothing was started; stop the process that uses the port, or choose other ports, for example "
                     "--api-port-start=17777 --rpc-port-start=16666");
}

/* Returns the absolute path of a directory that might not exist yet. */
static char *resolve_future_path(const char *path)
{
    char *found = resolve_existing_path(path);
    char *here = found == NULL && path[0] != '/' ? resolve_existing_path(".") : NULL;
    if (found == NULL) found = here != NULL ? local_cluster_path(here, path, NULL) : mem_copy_string(path);
    mem_free(here);
    return found;
}

static void print_planned_file(const char *directory, const char *first, const char *second, struct buffer text)
{
    char *path = local_cluster_path(directory, first, second);
    puts(path);
    cli_print_and_free(&text);
    mem_free(path);
}

bool local_cluster_print(const char *directory, const struct configuration *members)
{
    char *base = resolve_future_path(directory);
    char *cluster_file = local_cluster_path(base, "cluster.json", NULL);
    bool good = check_no_cluster_exists(cluster_file, directory);
    for (uint32_t i = 0; good && i < members->count; i++) {
        const struct configured_member *member = &members->items[i];
        print_planned_file(base, member->node_id, "config.json", node_json(base, cluster_file, member));
    }
    if (good) print_planned_file(base, "cluster.json", NULL, cluster_json(members));
    if (good) printf("%s/" SECRET "\na random secret, which admits new and wiped nodes\n", base);
    if (good && local_cluster_is_secure(members)) {
        printf("%s/" CERTIFICATES "\na CA, and certificates for the nodes and the user " CERT_FILES_ADMINISTRATOR "\n",
               base);
    }
    mem_free(cluster_file);
    mem_free(base);
    return good;
}

/* ---- reading a cluster ---- */

#define UNTRUSTED_TEXT "the local cluster isn't used, because "
#define TRUST_HINT "; if you trust it, set CORACLE_CLUSTER_DIR=local-cluster\n"

static bool check_only_user_can_change(const char *path, const struct stat *status, struct buffer *problems)
{
    bool is_own = status->st_uid == geteuid();
    bool is_shared = !S_ISLNK(status->st_mode) && (status->st_mode & (S_IWGRP | S_IWOTH)) != 0;
    if (is_own && !is_shared) return true;
    return buffer_fail(problems, UNTRUSTED_TEXT "%s %s" TRUST_HINT, path,
                       is_own ? "is writable by other users" : "belongs to another user");
}

static bool check_addresses_are_loopback(const char *file, const struct configuration *members, struct buffer *problems)
{
    for (uint32_t i = 0; i < members->count; i++) {
        const char *host = members->items[i].client_urls.items[0].host;
        if (join_host_is_loopback(host) && strchr(host, '/') == NULL) continue;
        return buffer_fail(problems, UNTRUSTED_TEXT "the address of %s in %s isn't a loopback address" TRUST_HINT,
                           members->items[i].node_id, file);
    }
    return true;
}

/* Reads the members of ./local-cluster, with the checks that local_cluster.h describes. The file is checked and read
   through one descriptor, so that it can't be replaced in between. */
static bool read_implicit_members(const char *file, struct local_cluster *cluster, struct buffer *problems)
{
    struct stat link, directory, status;
    int fd = open(file, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC); /* a FIFO must not block */
    bool opened = fd >= 0 && fstat(fd, &status) == 0 && lstat(implicit_directory, &link) == 0 &&
                  stat(cluster->directory, &directory) == 0;
    if (!opened) buffer_append_format(problems, "can't read %s: %s\n", file, strerror(errno));
    bool good = opened && check_only_user_can_change(implicit_directory, &link, problems) &&
                check_only_user_can_change(cluster->directory, &directory, problems) &&
                check_only_user_can_change(file, &status, problems);
    if (good) {
        struct buffer text = {0};
        good = os_read_all(fd, CLUSTER_FILE_BYTES_MAX, &text);
        if (!good) buffer_append_format(problems, "can't read %s: %s\n", file, strerror(errno));
        good = good && join_static_parse(buffer_bytes(&text), file, &cluster->members, problems);
        buffer_free(&text);
    }
    if (fd >= 0) close(fd);
    return good && check_addresses_are_loopback(file, &cluster->members, problems);
}

bool local_cluster_read(const char *directory, struct local_cluster *out, struct buffer *problems)
{
    *out = (struct local_cluster){0};
    out->directory = resolve_existing_path(directory);
    char *file = local_cluster_path(out->directory != NULL ? out->directory : directory, "cluster.json", NULL);
    bool good = out->directory != NULL && access(file, F_OK) == 0;
    if (!good) {
        buffer_append_format(problems,
                             "no cluster found in %s; create one with `coracle cluster init --cluster-dir=%s`\n",
                             directory, shell_word_of(directory).text);
    } else if (directory == implicit_directory) {
        good = read_implicit_members(file, out, problems);
    } else {
        good = join_static_read(file, &out->members, problems);
    }
    mem_free(file);
    if (!good) {
        mem_free(out->directory);
        *out = (struct local_cluster){0};
        return false;
    }
    for (uint32_t i = 0; i < out->members.count; i++) {
        const char *node_id = out->members.items[i].node_id;
        out->nodes[i].config_file = local_cluster_path(out->directory, node_id, "config.json");
        out->nodes[i].log_file = local_cluster_path(out->directory, node_id, "server.log");
        out->nodes[i].pid_file = local_cluster_path(out->directory, node_id, "pid");
        out->nodes[i].cut_file = local_cluster_path(out->directory, node_id, "cut");
        out->nodes[i].data = local_cluster_path(out->directory, node_id, "data");
    }
    if (local_cluster_is_secure(&out->members)) {
        out->ca_file = certificate_path(out->directory, CERT_FILES_CA, ".crt");
        out->certificate = certificate_path(out->directory, CERT_FILES_ADMINISTRATOR, ".crt");
        out->key = certificate_path(out->directory, CERT_FILES_ADMINISTRATOR, ".key");
    }
    return true;
}

bool local_cluster_open(const char *directory, struct local_cluster *out)
{
    struct buffer problems = {0};
    bool good = local_cluster_read(directory, out, &problems);
    cli_print_error(buffer_bytes(&problems));
    buffer_free(&problems);
    if (good) local_cluster_find_running(out);
    return good;
}

void local_cluster_append_endpoints(const struct local_cluster *cluster, bool with_witness, struct buffer *out)
{
    const char *separator = "";
    for (uint32_t i = 0; i < cluster->members.count; i++) {
        if (cluster->members.items[i].witness && !with_witness) continue;
        const struct member_url *url = &cluster->members.items[i].client_urls.items[0];
        char address[ADDRESS_TEXT_BYTES];
        address_format(address, sizeof address, url->host, url->port);
        buffer_append_format(out, "%s%s%s", separator, url->https ? "https://" : "", address);
        separator = ",";
    }
}

void local_cluster_close(struct local_cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->members.count; i++) {
        mem_free(cluster->nodes[i].config_file);
        mem_free(cluster->nodes[i].log_file);
        mem_free(cluster->nodes[i].pid_file);
        mem_free(cluster->nodes[i].cut_file);
        mem_free(cluster->nodes[i].data);
    }
    mem_free(cluster->ca_file);
    mem_free(cluster->certificate);
    mem_free(cluster->key);
    mem_free(cluster->directory);
}

/* ---- processes ---- */

/* Returns true if the process is alive and was started with this config file. The PID alone isn't enough, since it
   might have been reused. A zombie has an empty command line, so it doesn't match. */
static bool is_node_process(pid_t pid, const char *config_file)
{
    char path[64];
    char line[COMMAND_LINE_BYTES_MAX] = "";
    snprintf(path, sizeof path, "/proc/%d/cmdline", (int)pid);
    return os_file_read_text(path, line, sizeof line) &&
           memmem(line, sizeof line, config_file, strlen(config_file) + 1) != NULL;
}

void local_cluster_find_running(struct local_cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->members.count; i++) {
        struct local_node *node = &cluster->nodes[i];
        int pid = 0;
        char text[32];
        bool has_pid = os_file_read_text(node->pid_file, text, sizeof text) && sscanf(text, "%d", &pid) == 1;
        node->pid = has_pid && pid > 1 && is_node_process(pid, node->config_file) ? pid : 0;
        node->is_cut = node->pid != 0 && access(node->cut_file, F_OK) == 0;
    }
}

uint32_t local_cluster_running_count(const struct local_cluster *cluster)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < cluster->members.count; i++) count += cluster->nodes[i].pid != 0;
    return count;
}

uint32_t local_cluster_connected_count(const struct local_cluster *cluster)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < cluster->members.count; i++) {
        count += cluster->nodes[i].pid != 0 && !cluster->nodes[i].is_cut;
    }
    return count;
}

/* Runs `coracle serve`, detached, with its output in the node's log. On failure, prints the error and returns false. */
static bool start_serve(const struct local_node *node, bool bound, pid_t *pid)
{
    int log = open(node->log_file, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
    if (log < 0) return cli_error("%s: %s", node->log_file, strerror(errno));

    char *executable = cli_executable_path(), *variable = mem_format(PARTITION_FILE_VARIABLE "=%s", node->cut_file);
    char **environment = os_child_environment((char *[]){variable, NULL});
    struct os_child child = {.program = executable,
                             .arguments = (char *[]){"coracle", "serve", "--config-file", node->config_file, NULL},
                             .environment = environment,
                             .fds = {OS_CHILD_NULL, log, log},
                             .fd_count = 3,
                             .group = OS_CHILD_OWN_SESSION,
                             .parent_death_signal = bound ? SIGTERM : 0};
    int reason = os_child_start(&child, pid);
    if (reason != 0) cli_error("can't start %s: %s", executable, strerror(reason));
    close(log);
    mem_free(environment);
    mem_free(variable);
    mem_free(executable);
    return reason == 0;
}

bool local_cluster_start_node(struct local_cluster *cluster, uint32_t i, bool bound)
{
    struct local_node *node = &cluster->nodes[i];
    unlink(node->cut_file); /* a restarted node isn't partitioned */
    fflush(NULL);
    pid_t pid = 0;
    if (!start_serve(node, bound, &pid)) return false;
    node->pid = pid;
    node->is_child = true;
    struct buffer text = {0};
    buffer_append_format(&text, "%d\n", (int)pid);
    return write_and_free(node->pid_file, text);
}

/* If the process can't be signaled, as when another user owns it, prints the error and returns false. */
static bool signal_node(const struct local_cluster *cluster, uint32_t i, int signal_number)
{
    pid_t pid = cluster->nodes[i].pid;
    if (pid == 0 || kill(pid, signal_number) == 0 || errno == ESRCH) return true;
    return cli_error("can't %s %s, process %d: %s",
                     signal_number == SIGTERM || signal_number == SIGKILL ? "stop" : "signal",
                     cluster->members.items[i].node_id, (int)pid, strerror(errno));
}

static bool signal_all_nodes(const struct local_cluster *cluster, int signal_number)
{
    bool good = true;
    for (uint32_t i = 0; i < cluster->members.count; i++) good = signal_node(cluster, i, signal_number) && good;
    return good;
}

void local_cluster_reap(struct local_cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->members.count; i++) {
        struct local_node *node = &cluster->nodes[i];
        if (node->pid == 0) continue;
        pid_t waited = waitpid(node->pid, NULL, WNOHANG);
        bool child_lives = waited == 0;
        bool other_lives = waited < 0 && is_node_process(node->pid, node->config_file);
        if (child_lives || other_lives) continue;
        node->pid = 0;
        unlink(node->pid_file);
    }
}

bool local_cluster_kill_node(struct local_cluster *cluster, uint32_t i)
{
    if (!signal_node(cluster, i, SIGKILL)) return false;
    while (cluster->nodes[i].pid != 0) {
        nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
        local_cluster_reap(cluster);
    }
    return true;
}

bool local_cluster_set_cut(struct local_cluster *cluster, uint32_t i, bool cut)
{
    struct local_node *node = &cluster->nodes[i];
    for (uint64_t waited_ms = 0; node->is_cut != cut; waited_ms += POLL_MS) {
        if (node->pid == 0 || waited_ms >= CUT_TIMEOUT_MS) {
            return cli_error("%s hasn't confirmed that it is %s; see its log, %s", cluster->members.items[i].node_id,
                             cut ? "partitioned" : "reconnected", node->log_file);
        }
        /* The signal is repeated, since a node that is still starting ignores it. */
        if (!signal_node(cluster, i, cut ? PARTITION_SIGNAL : PARTITION_HEAL_SIGNAL)) return false;
        nanosleep(&(struct timespec){.tv_nsec = POLL_MS * 1000000}, NULL);
        local_cluster_reap(cluster);
        node->is_cut = access(node->cut_file, F_OK) == 0;
    }
    node->rejoins = !cut;
    return true;
}

bool local_cluster_stop(struct local_cluster *cluster, uint64_t grace_ms)
{
    bool graceful = true;
    if (!signal_all_nodes(cluster, SIGTERM)) return false;
    for (uint64_t waited_ms = 0; local_cluster_running_count(cluster) > 0; waited_ms += POLL_MS) {
        if (graceful && waited_ms >= grace_ms) {
            graceful = false;
            signal_all_nodes(cluster, SIGKILL);
        }
        nanosleep(&(struct timespec){.tv_nsec = POLL_MS * 1000000}, NULL);
        local_cluster_reap(cluster);
    }
    return graceful;
}
