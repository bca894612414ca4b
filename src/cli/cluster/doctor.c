/*
 * doctor.c - `coracle doctor`: says how the cluster is and what to do. The rules are in api/diagnostics.h, and the nodes
 * apply them, so that this command and the console say the same.
 */
#include "cli/call.h"

#include <stdio.h>

#include "cli/cli.h"
#include "cli/cluster/bug_report.h"
#include "cli/terminal.h"
#include "codec/json.h"

#define DIAGNOSTICS_PATH "/v1/findings"
/* The column where a finding's text begins, and the last one that it takes. */
#define TEXT_INDENT 9
#define TEXT_END 100

static struct bug_report report;
static const char *bundle;

/* Prints the text in lines that fit. */
static void print_wrapped(const char *text)
{
    size_t width = TEXT_END - TEXT_INDENT;
    while (text[0] != '\0') {
        size_t size = strnlen(text, width + 1);
        if (size > width) {
            size = width;
            while (size > 0 && text[size] != ' ') size--;
            if (size == 0) size = width;
        }
        printf("%*s%.*s\n", TEXT_INDENT, "", (int)size, text);
        text += size;
        text += strspn(text, " ");
    }
}

/* The command comes from the node. If it has shell syntax other than simple quotes, all of it becomes one quoted word,
   which can be read but runs nothing. */
static void print_suggested_command(const char *command)
{
    struct buffer text = {0};
    if (terminal_is_plain_for_shell(command, " '")) {
        buffer_append_string(&text, command);
    } else {
        terminal_append_shell_word(&text, command);
    }
    printf("%*s$ %.*s\n", TEXT_INDENT, "", (int)text.size, (const char *)text.data);
    buffer_free(&text);
}

static void print_diagnostics(const json_t *response, const char *endpoint)
{
    printf("%s\n", json_get_text(response, "sentence"));
    size_t index;
    const json_t *diagnostic;
    json_array_foreach (json_object_get(response, "findings"), index, diagnostic) {
        printf("\n%-*s%s\n", TEXT_INDENT, json_get_text(diagnostic, "level"), json_get_text(diagnostic, "what"));
        print_wrapped(json_get_text(diagnostic, "why"));
        const char *command = json_get_text(diagnostic, "command");
        if (command[0] != '\0') print_suggested_command(command);
    }
    printf("\n%s says this.", endpoint);
}

static bool is_level_bad(const json_t *response)
{
    return strcmp(json_get_text(response, "level"), "bad") == 0;
}

/* Asks the first node that answers. A node that has lost the others sees a bad cluster, which may be well without it. So
   the next nodes are asked as well, until one sees no such thing. Returns NULL if no node answers. */
static const json_t *query_diagnostics(struct session *session, const struct remote_options *options,
                                       struct arena *arena, char endpoint[CLIENT_ENDPOINT_TEXT_BYTES])
{
    struct client_endpoint endpoints[CLIENT_ENDPOINTS_MAX];
    uint32_t left = remote_endpoints(options, endpoints);
    const json_t *first = NULL;
    for (; left > 0 && (first == NULL || is_level_bad(first)); left--) {
        if (first != NULL) session_use_next_node(session);
        const json_t *response = session_call_json(session, "GET", DIAGNOSTICS_PATH, "", "findings", arena);
        if (response == NULL) break;
        if (first != NULL && is_level_bad(response)) continue;
        first = response;
        snprintf(endpoint, CLIENT_ENDPOINT_TEXT_BYTES, "%s", session_endpoint(session));
    }
    return first;
}

static int diagnose(struct call_run *run)
{
    struct session *session = run->session;
    char endpoint[CLIENT_ENDPOINT_TEXT_BYTES];
    const json_t *response = query_diagnostics(session, &run->remote, &run->arena, endpoint);
    int exit_code;
    if (response == NULL) {
        exit_code = remote_fail(session, NULL);
        if (exit_code == CLI_UNAVAILABLE && !run->remote.json) {
            fputs("Start a node, or name others with --endpoints. On a node's machine, `systemctl status coracle` says "
                  "whether\nit runs, and `journalctl -u coracle` why it doesn't. Without a quorum, a node accepts "
                  "only\nthe last password that it knows: see `coracle recover`.\n",
                  stderr);
        }
    } else {
        const char *level = json_get_text(response, "level");
        exit_code = strcmp(level, "note") == 0 ? CLI_OK : CLI_FAILED;
        if (run->remote.json) {
            struct buffer out = {0};
            json_append_value(&out, response, "");
            buffer_append_byte(&out, '\n');
            cli_print_and_free(&out);
        } else {
            print_diagnostics(response, endpoint);
            puts(is_level_bad(response) ? " If other nodes run, ask them, too, with --endpoints." : "");
        }
    }
    return exit_code;
}

static int run_doctor(struct call_run *run)
{
    report.remote = &run->remote;
    if (bundle == NULL && (report.config_file != NULL || report.log_file != NULL))
        return cli_fail(CLI_USAGE, "--config-file and --log need --bundle=FILE");
    if (bundle != NULL) return bug_report_write(&report, bundle);
    return call_connect(run, false) ? diagnose(run) : run->exit_code;
}

static const struct option_row doctor_flags[] = {
    OPT_TEXT("bundle", &bundle, "FILE",
             "Write a tar file for a bug report instead. It has no keys, values or secrets."),
    OPT_TEXT("config-file", &report.config_file, "PATH", "With --bundle, add the settings of the node with this file."),
    OPT_TEXT("log", &report.log_file, "PATH",
             "With --bundle, add the end of this log, and not that of the service coracle."),
};

const struct call doctor_calls[] = {
    {.usage = "doctor",
     .summary = "say what is wrong with the cluster and what to do, or collect what a bug report needs",
     .description = "Says how the cluster is, and what to do: first what is worst, each with the command that helps.\n"
                    "The console shows the same. --json prints the answer of GET " DIAGNOSTICS_PATH ".\n"
                    "Exit code 0: nothing needs attention; 1: something does; 4: no node answers.\n",
     .examples = "  coracle doctor\n"
                 "  coracle doctor --endpoints=10.0.0.1:7777,10.0.0.2:7777\n"
                 "  coracle doctor --bundle=report.tar --config-file=/etc/coracle/coracle.json\n",
     .flags = CALL_FLAGS(doctor_flags),
     .rest_timeout_ms = REMOTE_TIMEOUT_MS,
     .run = run_doctor},
    {0},
};
