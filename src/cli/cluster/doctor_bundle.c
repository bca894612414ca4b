/*
 * doctor_bundle.c - collects the files of the support bundle, and writes them in the tar format.
 */
#include "cli/cluster/doctor_bundle.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/utsname.h>
#include <time.h>
#include <unistd.h>

#include "api/status/usage_report.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/release.h"
#include "cli/backup/new_file.h"
#include "cli/cli.h"
#include "cli/cluster/survey.h"
#include "node/config.h"
#include "os/child.h"

/* At most this much of the end of a log file is included. */
#define LOG_BYTES (2l * 1024 * 1024)

/* ---- the tar format (POSIX.1-2017, pax, "ustar Interchange Format") ---- */

#define TAR_BLOCK 512u
#define TAR_NAME_BYTES 100
#define TAR_CHECKSUM 148
#define TAR_CHECKSUM_BYTES 8

/* Pads a file. Two blocks of zeros end the archive. */
static const uint8_t zeros[2 * TAR_BLOCK];

static bool tar_append_file(struct new_file *tar, const char *directory, const char *name, struct bytes content)
{
    char header[TAR_BLOCK] = {0};
    int name_bytes =
        snprintf(header, TAR_NAME_BYTES, "coracle-report/%s%s%s", directory, directory[0] != '\0' ? "/" : "", name);
    CHECK(name_bytes < TAR_NAME_BYTES);
    /* Mode, user, group, size and time are NUL-terminated octal fields. */
    snprintf(header + TAR_NAME_BYTES, TAR_BLOCK - TAR_NAME_BYTES, "%07o%c%07o%c%07o%c%011zo%c%011llo", 0644u, 0, 0u, 0,
             0u, 0, content.size, 0, (unsigned long long)time(NULL));
    memset(header + TAR_CHECKSUM, ' ', TAR_CHECKSUM_BYTES);
    header[156] = '0'; /* a regular file */
    memcpy(header + 257, "ustar\00000", 8);
    unsigned sum = 0;
    for (size_t i = 0; i < sizeof header; i++) sum += (unsigned char)header[i];
    snprintf(header + TAR_CHECKSUM, TAR_CHECKSUM_BYTES - 1, "%06o", sum);
    size_t rest = (TAR_BLOCK - content.size % TAR_BLOCK) % TAR_BLOCK;
    return new_file_append(tar, bytes_of(header, sizeof header)) && new_file_append(tar, content) &&
           new_file_append(tar, bytes_of(zeros, rest));
}

/* ---- data from the nodes ---- */

/* The files of each node. The first is its view, which lists the members. */
static const struct {
    const char *path, *name;
} node_files[] = {
    {NODE_VIEW_PATH, "cluster.json"},
    {SURVEY_REPORT_PATH "?hide_prefixes=true", "findings.json"},
    {"/v1/load?since=900&hide_prefixes=true", "load.json"},
    {"/readyz?verbose", "readyz.txt"},
    {"/metrics", "metrics.txt"},
};

static bool is_among_endpoints(const struct remote_options *options, const char *address)
{
    struct client_endpoint endpoints[CLIENT_ENDPOINTS_MAX];
    struct buffer ignored = {0};
    uint32_t count = client_endpoints_parse(options->endpoints, CLIENT_PORT_DEFAULT, endpoints, &ignored);
    buffer_free(&ignored);

    for (uint32_t i = 0; i < count; i++) {
        char text[CLIENT_ENDPOINT_TEXT_BYTES];
        client_endpoint_text(&endpoints[i], text);
        if (strcmp(text, address) == 0) return true;
    }
    return false;
}

/* Appends the client addresses of the members that aren't in --endpoints. Skips those to which the command may not send
   its credentials. */
static void append_member_endpoints(const struct remote_options *options, const struct node_view *view,
                                    struct buffer *endpoints)
{
    for (uint32_t i = 0; i < view->member_count; i++) {
        const struct member_view *member = &view->members[i];
        bool is_known =
            strcmp(member->member_id, view->member_id) == 0 || is_among_endpoints(options, member->api_address);
        if (is_known || !node_view_may_query(options, member)) continue;
        buffer_append_format(endpoints, "%s%s", endpoints->size > 0 ? "," : "", member->api_address);
    }
}

/* Returns true if the line is a metric whose label is a key prefix. */
static bool is_prefix_metric(const char *line, size_t size)
{
    static const char label[] = "{" USAGE_METRICS_LABEL "=\"";
    return memmem(line, size, label, strlen(label)) != NULL;
}

/* Appends the response without the per-prefix usage metrics, whose labels contain parts of stored keys. */
static void append_without_prefix_metrics(const char *response, struct buffer *out)
{
    while (response[0] != '\0') {
        size_t size = strcspn(response, "\n");
        size += response[size] == '\n';
        if (!is_prefix_metric(response, size)) buffer_append(out, response, size);
        response += size;
    }
}

/* A name in a tar file has space for only this much of an endpoint. */
#define DIRECTORY_ENDPOINT_BYTES_MAX 60

/* Returns a name such as "2-10.0.0.7:7777", which the caller owns. Without the number, the files of endpoints that
   begin alike would overwrite each other. */
static char *bundle_node_directory(uint32_t index, const char *endpoint)
{
    const char *slash = strrchr(endpoint, '/');
    return mem_format("%u-%.*s", index + 1, DIRECTORY_ENDPOINT_BYTES_MAX, slash != NULL ? slash + 1 : endpoint);
}

/* Adds a file with the node's response, or with the error. */
static bool bundle_append_response(struct new_file *tar, uint32_t index, const char *name,
                                   const struct node_response *response)
{
    char *directory = bundle_node_directory(index, response->endpoint);
    struct buffer text = {0};
    if (response->error != ERR_OK) buffer_append_format(&text, "%s: ", error_text(response->error));
    append_without_prefix_metrics(response->text, &text);
    bool good = tar_append_file(tar, directory, name, buffer_bytes(&text));
    mem_free(directory);
    buffer_free(&text);
    return good;
}

/* Adds the files of each endpoint, and counts the endpoints in *node_count. Fills *view from the first endpoint that
   has one, unless it is filled already. */
static bool bundle_append_endpoints(struct new_file *tar, const struct remote_options *options, uint32_t *node_count,
                                    struct node_view *view)
{
    struct node_query queries[ARRAY_COUNT(node_files)];
    for (size_t file = 0; file < ARRAY_COUNT(node_files); file++) queries[file].path = node_files[file].path;
    uint32_t count = query_nodes_at_once(options, queries, ARRAY_COUNT(node_files), NULL);
    for (uint32_t i = 0; i < count && view->member_count == 0; i++) {
        if (queries[0].responses[i].error == ERR_OK) node_view_read(queries[0].responses[i].text, view);
    }

    bool good = true;
    for (size_t file = 0; file < ARRAY_COUNT(node_files); file++) {
        for (uint32_t i = 0; i < count && good; i++)
            good = bundle_append_response(tar, *node_count + i, node_files[file].name, &queries[file].responses[i]);
        node_responses_free(queries[file].responses, count);
    }
    *node_count += count;
    return good;
}

static bool bundle_append_nodes(struct new_file *tar, const struct remote_options *given)
{
    struct node_view view = {0};
    uint32_t node_count = 0;
    bool good = bundle_append_endpoints(tar, given, &node_count, &view);

    struct remote_options to_members = *given;
    struct buffer endpoints = {0};
    append_member_endpoints(given, &view, &endpoints);
    bool has_other_members = endpoints.size > 0;
    remote_keep_scheme(&to_members);
    to_members.endpoints = buffer_string(&endpoints);
    if (good && has_other_members) good = bundle_append_endpoints(tar, &to_members, &node_count, &view);
    buffer_free(&endpoints);
    return good;
}

/* ---- data from this host ---- */

static bool bundle_append_versions(struct new_file *tar)
{
    struct utsname system;
    struct buffer text = {0};
    uname(&system);
    buffer_append_format(&text, "coracle %s\n%s %s %s\n", version_string(), system.sysname, system.release,
                         system.machine);
    bool good = tar_append_file(tar, "", "versions.txt", buffer_bytes(&text));
    buffer_free(&text);
    return good;
}

/* Adds the node's non-default settings, from config.given, which contains no secrets. Validation errors are omitted,
   since they quote the config file, which might contain secrets. */
static bool bundle_append_settings(struct new_file *tar, const char *path)
{
    struct config config;
    struct buffer problems = {0};
    char *arguments[] = {mem_format("--config-file=%s", path)}, *no_environment[] = {NULL};
    bool valid = config_load(&config, 1, arguments, no_environment, &problems);
    if (!valid) buffer_append_string(&config.given, "(this file has errors; run `coracle serve --check`)\n");
    bool good = tar_append_file(tar, "", "settings.txt", buffer_bytes(&config.given));
    config_free(&config);
    buffer_free(&problems);
    mem_free(arguments[0]);
    return good;
}

/* Returns where the field `key` begins, or NULL. The line may be text, JSON, or JSON within a string of JSON. A value
   that looks like the field only makes the result earlier. */
static const char *find_key_field(const char *line)
{
    if (strstr(line, "permission denied") == NULL && strstr(line, "request stats") == NULL) return NULL;

    for (const char *at = strstr(line + 1, "key"); at != NULL; at = strstr(at + 1, "key")) {
        if (strchr(" \"", at[-1]) != NULL && strchr("=\"\\", at[strlen("key")]) != NULL) return at;
    }
    return NULL;
}

void bug_report_append_log_line(const char *line, struct buffer *out)
{
    bool is_audit_line = strstr(line, ",\"seq\"") != NULL || strstr(line, ",\\\"seq\\\"") != NULL;
    if (is_audit_line) return;

    const char *key = find_key_field(line);
    if (key == NULL) {
        buffer_append_string(out, line);
    } else {
        buffer_append(out, line, (size_t)(key - line));
        buffer_append_string(out, "key=(removed)\n");
    }
}

static bool bundle_append_log(struct new_file *tar, FILE *log)
{
    struct buffer text = {0};
    char *line = NULL;
    size_t capacity = 0;
    while (getline(&line, &capacity, log) >= 0) bug_report_append_log_line(line, &text);
    free(line);
    /* Omit the file if the log is empty, as on hosts without a systemd journal. */
    bool good = text.size == 0 || tar_append_file(tar, "", "server.log", buffer_bytes(&text));
    buffer_free(&text);
    return good;
}

static bool bundle_append_log_file(struct new_file *tar, const char *path)
{
    FILE *log = fopen(path, "re");
    if (log == NULL) return cli_error("can't read %s: %s", path, strerror(errno));
    /* Skip the partial first line. It could start in the middle of a stored key, which then wouldn't be redacted. */
    if (fseek(log, -LOG_BYTES, SEEK_END) == 0) {
        for (int byte = 0; byte != '\n' && byte != EOF;) byte = fgetc(log);
    }
    bool good = bundle_append_log(tar, log);
    fclose(log);
    return good;
}

static bool bundle_append_journal(struct new_file *tar)
{
    int output[2];
    if (pipe2(output, O_CLOEXEC) != 0) return true;
    struct os_child child = {
        .arguments = (char *[]){"journalctl", "--unit=coracle", "--lines=10000", "--no-pager", "--output=cat", NULL},
        .fds = {OS_CHILD_NULL, output[1], OS_CHILD_NULL},
        .fd_count = 3};
    pid_t pid;
    bool is_running = os_child_start(&child, &pid) == 0;
    close(output[1]);

    FILE *log = fdopen(output[0], "r");
    CHECK(log != NULL);
    bool good = bundle_append_log(tar, log);
    fclose(log);
    if (is_running) os_child_wait(pid);
    return good;
}

/* ---- writing the bundle ---- */

const char *bundle_config_file, *bundle_log_file;

int bundle_write_report(void *user, struct new_file *tar)
{
    const struct remote_options *remote = user;
    bool good = bundle_append_versions(tar) && bundle_append_nodes(tar, remote) &&
                (bundle_config_file == NULL || bundle_append_settings(tar, bundle_config_file)) &&
                (bundle_log_file != NULL ? bundle_append_log_file(tar, bundle_log_file) : bundle_append_journal(tar)) &&
                new_file_append(tar, bytes_of(zeros, sizeof zeros));
    return good ? CLI_OK : CLI_FAILED;
}
