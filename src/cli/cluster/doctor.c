/*
 * doctor.c - `coracle doctor`: prints the cluster's problems and how to fix them. The nodes evaluate the rules in
 * api/status/diagnostics.h, and the console shows one node's report. survey.h chooses the node whose report is printed,
 * and adds what only a comparison of the endpoints shows.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "base/shell_word.h"
#include "cli/backup/new_file.h"
#include "cli/call.h"
#include "cli/cli.h"
#include "cli/cluster/doctor_bundle.h"
#include "cli/cluster/survey.h"
#include "cli/run/local_cluster.h"
#include "cli/terminal.h"
#include "codec/json.h"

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

/* The value of --bundle, or NULL. */
static const char *bundle;

static int run_doctor(struct call_run *run)
{
    if (bundle == NULL && (bundle_config_file != NULL || bundle_log_file != NULL))
        return cli_fail(CLI_USAGE, "--config-file and --log require --bundle=FILE");
    if (bundle == NULL) return diagnose(run);

    /* The bundle is written even if no node responds. */
    int exit_code = new_file_create(bundle, run->remote.json, bundle_write_report, &run->remote);
    if (exit_code == CLI_OK && !new_file_is_stdout(bundle)) {
        printf("wrote %s; `tar tf %s` lists its contents. Keys, values and secrets were omitted.\n", bundle, bundle);
    }
    return exit_code;
}

static const struct option_row doctor_flags[] = {
    OPT_TEXT("bundle", &bundle, "FILE",
             "Write a tar file for a bug report instead. It contains no keys, values or secrets."),
    OPT_TEXT("config-file", &bundle_config_file, "PATH", "With --bundle, include the settings from this config file."),
    OPT_TEXT("log", &bundle_log_file, "PATH",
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
