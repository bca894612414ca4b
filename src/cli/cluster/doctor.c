/*
 * doctor.c - `coracle doctor`: prints the cluster's problems and how to fix them. The nodes evaluate the rules in
 * api/status/diagnostics.h, and the console shows one node's report. survey.h chooses the node whose report is printed,
 * and adds what only a comparison of the endpoints shows.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/utsname.h>
#include <time.h>
#include <unistd.h>

#include "api/status/usage_report.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/release.h"
#include "base/shell_word.h"
#include "cli/backup/new_file.h"
#include "cli/call.h"
#include "cli/cli.h"
#include "cli/cluster/doctor.h"
#include "cli/cluster/survey.h"
#include "cli/run/local_cluster.h"
#include "cli/terminal.h"
#include "codec/json.h"
#include "node/config.h"
#include "os/child.h"

/* ==== the support bundle ==== */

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

/* The values of --bundle, --config-file and --log, or NULL. Without --log, the bundle includes the systemd journal. */
static const char *bundle, *config_file, *log_file;

static int write_report(void *user, struct new_file *tar)
{
    const struct remote_options *remote = user;
    bool good = bundle_append_versions(tar) && bundle_append_nodes(tar, remote) &&
                (config_file == NULL || bundle_append_settings(tar, config_file)) &&
                (log_file != NULL ? bundle_append_log_file(tar, log_file) : bundle_append_journal(tar)) &&
                new_file_append(tar, bytes_of(zeros, sizeof zeros));
    return good ? CLI_OK : CLI_FAILED;
}

/* ==== the command ==== */

/* The first and last column of a diagnostic's text. */
#define TEXT_INDENT 9
#define TEXT_END 100

/* Appends the text indented and word-wrapped. */
static void append_wrapped(const char *text, struct buffer *out)
{
    size_t width = TEXT_END - TEXT_INDENT;
    while (text[0] != '\0') {
        size_t size = strnlen(text, width + 1);
        if (size > width) {
            size = width;
            while (size > 0 && text[size] != ' ') size--;
            if (size == 0) size = width;
        }
        buffer_append_format(out, "%*s%.*s\n", TEXT_INDENT, "", (int)size, text);
        text += size;
        text += strspn(text, " ");
    }
}

/* A node also suggests other programs, and three commands that work on local files. */
static bool takes_connection_flags(const char *command)
{
    char name[16];
    if (sscanf(command, "coracle %15s", name) != 1) return false;
    return strcmp(name, "cert") != 0 && strcmp(name, "cluster") != 0 && strcmp(name, "recover") != 0;
}

/* Appends the shell command that a node suggests. The node is untrusted, so a command that has any shell syntax besides
   single quotes is quoted as a whole. The operator can still read it, but a shell treats it as a single word, so
   pasting it is harmless. */
static void append_suggested_command(const struct remote_options *options, const char *command, struct buffer *out)
{
    buffer_append_format(out, "%*s$ ", TEXT_INDENT, "");
    if (shell_is_plain(command, " '")) {
        buffer_append_string(out, command);
        if (takes_connection_flags(command)) remote_append_flags(options, out);
    } else {
        shell_append_word(out, command);
    }
    buffer_append_byte(out, '\n');
}

static void append_diagnostic_text(const char *level, const char *what, const char *why, struct buffer *out)
{
    buffer_append_format(out, "\n%-*s%s\n", TEXT_INDENT, level, what);
    append_wrapped(why, out);
}

/* Appends a diagnostic from a node's report, as text or to a JSON array. */
static void append_reported(const struct remote_options *options, const json_t *reported, struct buffer *out)
{
    if (options->json) {
        json_append_format(out, ",");
        json_append_value(out, reported, "");
        return;
    }

    append_diagnostic_text(json_get_text(reported, "level"), json_get_text(reported, "what"),
                           json_get_text(reported, "why"), out);
    const char *command = json_get_text(reported, "command");
    if (command[0] != '\0') append_suggested_command(options, command, out);
}

/* ---- the verdict: the best endpoint's report, merged with the survey's diagnostics ---- */

static const char *const levels[] = {"note", "warning", "bad"};
enum { LEVEL_NOTE, LEVEL_WARNING, LEVEL_BAD };

/* An unknown level counts as the worst. */
static int level_of(const char *name)
{
    return strcmp(name, levels[LEVEL_NOTE]) == 0      ? LEVEL_NOTE
           : strcmp(name, levels[LEVEL_WARNING]) == 0 ? LEVEL_WARNING
                                                      : LEVEL_BAD;
}

/* Returns NULL if no report describes the endpoints as a whole. */
static const json_t *verdict_report(const struct survey *survey)
{
    return survey->is_divided ? NULL : survey->best->report;
}

static void append_verdict_sentence(const struct survey *survey, struct buffer *out)
{
    const json_t *report = verdict_report(survey);
    if (survey->is_divided) {
        buffer_append_format(out, "%s.", survey->diagnostics[0].what);
    } else if (!survey->best->serves && json_object_get(report, "obstacle") == NULL) {
        /* A leader that can't commit still counts its connected members as serving. */
        buffer_append_string(out, "No endpoint has confirmed that the cluster has a quorum.");
    } else if (report == NULL) {
        buffer_append_string(out, "A leader has a quorum, but no endpoint that serves has sent a report.");
    } else {
        buffer_append_string(out, json_get_text(report, "sentence"));
    }
}

/* Appends the diagnostics, most severe first. Returns the worst level among those of the survey. */
static int append_verdict_diagnostics(const struct survey *survey, struct buffer *out)
{
    const json_t *report = verdict_report(survey);
    /* A report begins with its node's obstacle, so the survey needn't repeat that. */
    const struct surveyed_endpoint *explained = json_object_get(report, "obstacle") != NULL ? survey->best : NULL;
    int worst = LEVEL_NOTE;
    for (int level = LEVEL_BAD; level >= LEVEL_NOTE; level--) {
        size_t index;
        const json_t *reported;
        json_array_foreach (json_object_get(report, "findings"), index, reported) {
            if (level_of(json_get_text(reported, "level")) == level) append_reported(survey->options, reported, out);
        }
        for (uint32_t i = 0; i < survey->diagnostic_count; i++) {
            const struct survey_diagnostic *own = &survey->diagnostics[i];
            if (level_of(own->level) != level || (explained != NULL && own->endpoint == explained)) continue;
            if (survey->options->json) {
                survey_append_json(own, out);
            } else {
                append_diagnostic_text(own->level, own->what, own->why, out);
            }
            worst = MAX(worst, level);
        }
    }
    return worst;
}

/* With --json, prints the verdict in the format of GET /v1/findings. Returns the exit code. */
static int print_verdict(const struct survey *survey)
{
    const json_t *report = verdict_report(survey), *obstacle = json_object_get(report, "obstacle");
    struct buffer sentence = {0}, diagnostics = {0}, out = {0};
    if (survey->options->json) buffer_append_byte(&diagnostics, '[');
    int own_level = append_verdict_diagnostics(survey, &diagnostics);
    int reported_level = report != NULL ? level_of(json_get_text(report, "level")) : LEVEL_WARNING;
    int level = survey->best->serves ? MAX(own_level, reported_level) : LEVEL_BAD;
    append_verdict_sentence(survey, &sentence);
    if (level == LEVEL_WARNING && reported_level == LEVEL_NOTE)
        buffer_append_string(&sentence, " But an endpoint needs attention.");

    if (survey->options->json) {
        json_append_format(&out, "{'sentence':%s,'level':%s", buffer_string(&sentence), levels[level]);
        if (obstacle != NULL) {
            json_append_format(&out, ",'obstacle':");
            json_append_value(&out, obstacle, "");
        }
        buffer_append_format(&out, ",\"findings\":%s]}\n", buffer_string(&diagnostics));
    } else {
        buffer_append_format(&out, "%s\n%s", buffer_string(&sentence), buffer_string(&diagnostics));
        if (report != NULL) {
            buffer_append_format(
                &out, "\nReported by %s.%s\n", survey->best->address,
                survey->best->serves ? "" : " If other nodes are running, check them too, with --endpoints.");
        }
    }
    if (!survey->options->json) terminal_note_pages(buffer_bytes(&out));
    cli_print_and_free(&out);
    buffer_free(&sentence);
    buffer_free(&diagnostics);
    return level == LEVEL_NOTE ? CLI_OK : CLI_FAILED;
}

/* ---- if no node sends a report ---- */

/* No node can say what it runs on, so this looks at the host of the command. */
static const char *advice_without_nodes(void)
{
    if (access(local_cluster_default_directory(), F_OK) == 0) return "`coracle cluster up` starts the local cluster.\n";
    if (getenv("KUBERNETES_SERVICE_HOST") != NULL)
        return "`kubectl get pods` shows whether the pods are running, and `kubectl logs POD` shows why not.\n";
    if (access("/run/systemd/system", F_OK) != 0) return "";
    return "On a node's host, `systemctl status coracle` shows whether it is running, and `journalctl -u coracle`\n"
           "shows why not.\n";
}

static bool has_user(const struct remote_options *remote)
{
    for (int source = 0; source < CREDENTIALS_SOURCE_COUNT; source++) {
        if (remote->credentials.from[source].user != NULL) return true;
    }
    return false;
}

static int diagnose(struct call_run *run)
{
    const struct survey *survey = survey_take(&run->remote, &run->arena);
    if (survey == NULL) return CLI_USAGE;
    bool has_verdict = survey->is_divided;
    for (uint32_t i = 0; i < survey->endpoint_count; i++) has_verdict |= survey->endpoints[i].report != NULL;
    if (has_verdict) return print_verdict(survey);

    int exit_code = survey_fail(survey);
    if (exit_code == CLI_UNAVAILABLE && !run->remote.json) {
        fputs("Start the nodes that are down, or try others with --endpoints.\n", stderr);
        if (has_user(&run->remote)) {
            fputs("If the password was changed recently, a node without a quorum might still expect the old one;\n"
                  "its log and /readyz say what to do.\n",
                  stderr);
        }
        fputs(advice_without_nodes(), stderr);
    }
    return exit_code;
}

static int run_doctor(struct call_run *run)
{
    if (bundle == NULL && (config_file != NULL || log_file != NULL))
        return cli_fail(CLI_USAGE, "--config-file and --log require --bundle=FILE");
    if (bundle == NULL) return diagnose(run);

    /* The bundle is written even if no node responds. */
    int exit_code = new_file_create(bundle, run->remote.json, write_report, &run->remote);
    if (exit_code == CLI_OK && !new_file_is_stdout(bundle)) {
        printf("wrote %s; `tar tf %s` lists its contents. Keys, values and secrets were omitted.\n", bundle, bundle);
    }
    return exit_code;
}

static const struct option_row doctor_flags[] = {
    OPT_TEXT("bundle", &bundle, "FILE",
             "Write a tar file for a bug report instead. It contains no keys, values or secrets."),
    OPT_TEXT("config-file", &config_file, "PATH", "With --bundle, include the settings from this config file."),
    OPT_TEXT("log", &log_file, "PATH",
             "With --bundle, include the end of this log file instead of the systemd journal."),
};

const struct call doctor_calls[] = {
    {.usage = "doctor",
     .summary = "diagnose the cluster and suggest fixes, or collect data for a bug report",
     .description =
         "Asks all endpoints at once, and prints the cluster's problems, most severe first. The diagnostics\n"
         "come from a node that can serve requests, if there is one. The command warns first if the endpoints\n"
         "belong to different clusters or forks. It also names each endpoint that can't serve requests or\n"
         "doesn't respond. --json prints the same in the format of GET " SURVEY_REPORT_PATH ".\n"
         "Exit code 0: nothing needs attention; 1: something does; 4: no node responded.\n",
     .examples = "  coracle doctor\n"
                 "  coracle doctor --endpoints=10.0.0.1:7777,10.0.0.2:7777\n"
                 "  coracle doctor --bundle=report.tar --config-file=/etc/coracle/coracle.json\n",
     .flags = CALL_FLAGS(doctor_flags),
     .rest_timeout_ms = REMOTE_TIMEOUT_MS,
     .run = run_doctor},
    {0},
};
