#define _GNU_SOURCE 1
#include "cli/cluster/bug_report.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/utsname.h>
#include <time.h>

#include "api/usage_report.h"
#include "cli/backup/new_file.h"
#include "cli/cluster/ask_nodes.h"
#include "cli/cluster/node_view.h"
#include "node/config.h"

/* The newest part of a log that is taken. */
#define LOG_BYTES (2l * 1024 * 1024)
#define JOURNAL "journalctl --unit=coracle --lines=10000 --no-pager --output=cat 2>/dev/null"

/* ---- the archive (POSIX.1-2017, pax, "ustar Interchange Format") ---- */

#define TAR_BLOCK 512u
#define TAR_CHECKSUM 148
#define TAR_CHECKSUM_BYTES 8

static bool tar_append_file(struct new_file *tar, const char *directory, const char *name, struct bytes content)
{
    static const uint8_t zeros[TAR_BLOCK];
    char header[TAR_BLOCK] = {0};
    snprintf(header, 100, "coracle-report/%s%s%s", directory, directory[0] != '\0' ? "/" : "", name);
    /* Each number is a field of octal digits that ends with a zero byte: mode, user, group, size and time. */
    snprintf(header + 100, TAR_BLOCK - 100, "%07o%c%07o%c%07o%c%011zo%c%011llo", 0644u, 0, 0u, 0, 0u, 0, content.size,
             0, (unsigned long long)time(NULL));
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

static bool tar_append_end(struct new_file *tar)
{
    static const uint8_t zeros[2 * TAR_BLOCK];
    return new_file_append(tar, bytes_of(zeros, sizeof zeros));
}

/* ---- what the nodes say ---- */

/* Appends the addresses of the other members that `options` let us ask. */
static void append_member_endpoints(const struct remote_options *options, struct buffer *endpoints)
{
    struct node_response responses[CLIENT_ENDPOINTS_MAX];
    struct node_view view = {0};
    uint32_t count = query_nodes(options, NODE_VIEW_PATH, responses);
    for (uint32_t i = 0; i < count && view.member_count == 0; i++) {
        if (responses[i].error == ERR_OK) node_view_read(responses[i].text, &view);
    }
    node_responses_free(responses, count);
    for (uint32_t i = 0; i < view.member_count && count < CLIENT_ENDPOINTS_MAX; i++) {
        const struct member_view *member = &view.members[i];
        bool is_known =
            strcmp(member->node_id, view.node_id) == 0 || strstr(options->endpoints, member->api_address) != NULL;
        if (is_known || !node_view_may_query(options, member)) continue;
        buffer_append_format(endpoints, ",%s", member->api_address);
        count++;
    }
}

/* Leaves out the metrics that name folders, since these names are parts of keys. */
static void append_without_prefix_metrics(const char *response, struct buffer *out)
{
    while (response[0] != '\0') {
        size_t size = strcspn(response, "\n");
        size += response[size] == '\n';
        if (strncmp(response, USAGE_METRICS, strlen(USAGE_METRICS)) != 0) buffer_append(out, response, size);
        response += size;
    }
}

/* Adds what each node answers to `path`, or why it doesn't. */
static bool bundle_append_responses(struct new_file *tar, const struct remote_options *options, const char *path,
                                    const char *name)
{
    struct node_response responses[CLIENT_ENDPOINTS_MAX];
    uint32_t count = query_nodes(options, path, responses);
    bool good = true;
    for (uint32_t i = 0; i < count && good; i++) {
        const char *slash = strrchr(responses[i].endpoint, '/');
        struct buffer text = {0};
        if (responses[i].error != ERR_OK) buffer_append_format(&text, "%s: ", error_text(responses[i].error));
        append_without_prefix_metrics(responses[i].text, &text);
        good = tar_append_file(tar, slash != NULL ? slash + 1 : responses[i].endpoint, name, buffer_bytes(&text));
        buffer_free(&text);
    }
    node_responses_free(responses, count);
    return good;
}

static bool bundle_append_nodes(struct new_file *tar, const struct remote_options *given)
{
    struct remote_options options = *given;
    struct buffer endpoints = {0};
    buffer_append_string(&endpoints, given->endpoints);
    append_member_endpoints(given, &endpoints);
    buffer_append_byte(&endpoints, '\0');
    remote_keep_scheme(&options);
    options.endpoints = (const char *)endpoints.data;
    bool good = bundle_append_responses(tar, &options, NODE_VIEW_PATH, "cluster.json") &&
                bundle_append_responses(tar, &options, "/v1/findings", "findings.json") &&
                bundle_append_responses(tar, &options, "/readyz?verbose", "readyz.txt") &&
                bundle_append_responses(tar, &options, "/metrics", "metrics.txt");
    buffer_free(&endpoints);
    return good;
}

/* ---- what this machine knows ---- */

static bool bundle_append_versions(struct new_file *tar)
{
    struct utsname system;
    struct buffer text = {0};
    uname(&system);
    buffer_append_format(&text, "coracle %s\n%s %s %s\n", cli_version(), system.sysname, system.release,
                         system.machine);
    bool good = tar_append_file(tar, "", "versions.txt", buffer_bytes(&text));
    buffer_free(&text);
    return good;
}

/* Adds the settings that aren't defaults. config.given has no secrets. The problems are left out, since they quote what
   stands in the file. */
static bool bundle_append_settings(struct new_file *tar, const char *path)
{
    struct config config;
    struct buffer argument = {0}, problems = {0};
    buffer_append_format(&argument, "--config-file=%s", path);
    buffer_append_byte(&argument, '\0');
    char *arguments[] = {(char *)argument.data}, *no_environment[] = {NULL};
    bool valid = config_load(&config, 1, arguments, no_environment, &problems);
    if (!valid) buffer_append_string(&config.given, "(`coracle serve --check` finds problems in this file)\n");
    bool good = tar_append_file(tar, "", "settings.txt", buffer_bytes(&config.given));
    config_free(&config);
    buffer_free(&problems);
    buffer_free(&argument);
    return good;
}

void bug_report_append_log_line(const char *line, struct buffer *out)
{
    /* The key and what follows it are the last fields, in all formats of the log. */
    const char *denied = strstr(line, "permission denied");
    const char *key = denied != NULL ? strstr(denied, "key") : NULL;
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
    /* Many machines have no journal. */
    bool good = text.size == 0 || tar_append_file(tar, "", "server.log", buffer_bytes(&text));
    buffer_free(&text);
    return good;
}

static bool bundle_append_log_file(struct new_file *tar, const char *path)
{
    FILE *log = fopen(path, "re");
    if (log == NULL) {
        cli_fail(CLI_FAILED, "can't read %s: %s", path, strerror(errno));
        return false;
    }
    /* The rest of the first line could begin within a key. */
    if (fseek(log, -LOG_BYTES, SEEK_END) == 0) {
        for (int byte = 0; byte != '\n' && byte != EOF;) byte = fgetc(log);
    }
    bool good = bundle_append_log(tar, log);
    fclose(log);
    return good;
}

static bool bundle_append_journal(struct new_file *tar)
{
    FILE *log = popen(JOURNAL, "re");
    if (log == NULL) return true;
    bool good = bundle_append_log(tar, log);
    pclose(log);
    return good;
}

/* ---- all of it ---- */

static int write_report(void *user, struct new_file *tar)
{
    const struct bug_report *report = user;
    bool good =
        bundle_append_versions(tar) && bundle_append_nodes(tar, report->remote) &&
        (report->config_file == NULL || bundle_append_settings(tar, report->config_file)) &&
        (report->log_file != NULL ? bundle_append_log_file(tar, report->log_file) : bundle_append_journal(tar)) &&
        tar_append_end(tar);
    return good ? CLI_OK : CLI_FAILED;
}

int bug_report_write(const struct bug_report *report, const char *path)
{
    int exit_code = new_file_create(path, report->remote->json, write_report, (void *)report);
    if (exit_code == CLI_OK && !new_file_is_stdout(path)) {
        printf("wrote %s; `tar tf %s` lists what it has. Keys, values and secrets were left out.\n", path, path);
    }
    return exit_code;
}
