#include "cli/cli.h"

#include <errno.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/types.h"
#include "codec/json.h"
#include "os/file.h"
#include "os/text_file.h"

char *cli_executable_path(void)
{
    char path[PATH_MAX + 1];
    ssize_t size = readlink("/proc/self/exe", path, PATH_MAX);
    if (size < 0) return mem_copy_string("coracle");
    path[size] = '\0';
    return mem_copy_string(path);
}

static const char *failure_prefix = "coracle: ";
static bool is_etcd_tool;

void cli_fail_as_etcd(void)
{
    failure_prefix = "Error: ";
    is_etcd_tool = true;
}

__attribute__((format(printf, 1, 0))) static void print_error_line(const char *format, va_list arguments)
{
    fputs(failure_prefix, stderr);
    vfprintf(stderr, format, arguments);
    fputc('\n', stderr);
}

int cli_fail(int code, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    print_error_line(format, arguments);
    va_end(arguments);
    return code;
}

bool cli_error(const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    print_error_line(format, arguments);
    va_end(arguments);
    return false;
}

enum cli_exit cli_exit_of(enum error error)
{
    switch (error) {
    case ERR_NOT_FOUND:
    case ERR_LEASE_NOT_FOUND:
    case ERR_NO_MEMBER:
    case ERR_USER_NOT_FOUND:
    case ERR_ROLE_NOT_FOUND:
    case ERR_ROLE_NOT_GRANTED:
    case ERR_PERMISSION_NOT_GRANTED:
        return CLI_NOT_FOUND;
    case ERR_NETWORK:
    case ERR_TIMEOUT:
    case ERR_NO_LEADER:
    case ERR_LEADER_CHANGED:
    case ERR_NOT_READY:
    case ERR_SHUTTING_DOWN:
    case ERR_OVERLOADED:
    case ERR_UNHEALTHY:
    case ERR_LEARNER_BEHIND:
    case ERR_WITNESS:
        return CLI_UNAVAILABLE;
    default:
        return CLI_FAILED;
    }
}

int cli_print_failure(bool json, enum error error, const char *where, const char *message)
{
    const char *code = error_code(error);
    if (!json && where != NULL) return cli_fail(cli_exit_of(error), "%s (%s, %s)", message, code, where);
    if (!json) return cli_fail(cli_exit_of(error), "%s", message);

    struct buffer out = {0};
    json_append_format(&out, "{'error': {'code': %s, 'message': %s", code, message);
    if (where != NULL) json_append_format(&out, ", 'endpoint': %s", where);
    json_append_format(&out, "}}\n");
    cli_print_and_free(&out);
    return cli_exit_of(error);
}

int cli_fail_with(bool json, enum error error, const char *format, ...)
{
    char message[1024];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(message, sizeof message, format, arguments);
    va_end(arguments);
    return cli_print_failure(json, error, NULL, message);
}

void cli_print_error(struct bytes lines)
{
    struct buffer out = {0};
    if (lines.size == 0) return;
    for (const uint8_t *at = lines.data, *end = at + lines.size, *next; at < end; at = next) {
        const uint8_t *newline = memchr(at, '\n', (size_t)(end - at));
        next = newline != NULL ? newline + 1 : end;
        buffer_append_string(&out, failure_prefix);
        buffer_append(&out, at, (size_t)(next - at));
    }
    fwrite(out.data, 1, out.size, stderr);
    buffer_free(&out);
}

enum options_outcome cli_read_options(const struct option_table *table, int argument_count, char **arguments,
                                      const char **positional, size_t *positional_count)
{
    struct buffer problems = {0}, help = {0};
    struct option_table checked = *table;
    checked.rejects_empty = !is_etcd_tool;
    enum options_outcome outcome =
        options_parse(&checked, argument_count, arguments, positional, positional_count, &problems, &help);
    cli_print_and_free(&help);
    cli_print_error(buffer_bytes(&problems));
    buffer_free(&problems);
    return outcome;
}

int cli_exit_of_options(enum options_outcome outcome)
{
    return outcome == OPTIONS_BAD ? CLI_USAGE : CLI_OK;
}

bool cli_print_completion(const char *shell, const char *bash, const char *zsh, const char *fish)
{
    static const char *const shells[] = {"bash", "zsh", "fish"};
    const char *const scripts[] = {bash, zsh, fish};
    unsigned index = text_find(shell, shells, ARRAY_COUNT(shells));
    if (index < ARRAY_COUNT(shells)) fputs(scripts[index], stdout);
    return index < ARRAY_COUNT(shells);
}

bool cli_flush(void)
{
    errno = 0;
    if (fflush(stdout) == 0 && !ferror(stdout)) return true;
    return cli_error("can't write to stdout: %s", errno != 0 ? strerror(errno) : "unknown error");
}

void cli_print(struct bytes text)
{
    if (text.size == 0) return;
    fwrite(text.data, 1, text.size, stdout);
    if (!cli_flush()) exit(CLI_FAILED);
}

void cli_print_table(struct buffer *text, enum table_style style)
{
    table_format(text, style);
    cli_print_and_free(text);
}

void cli_print_and_free(struct buffer *text)
{
    cli_print(buffer_bytes(text));
    buffer_free(text);
}

static bool fail_to_read(const char *path, size_t bytes_max)
{
    const char *name = strcmp(path, "-") == 0 ? "stdin" : path;
    if (errno == EFBIG) return cli_error("%s is larger than %zu bytes", name, bytes_max);
    return cli_error("%s: %s", name, strerror(errno));
}

bool cli_read_file(const char *path, size_t bytes_max, struct buffer *out)
{
    bool is_stdin = strcmp(path, "-") == 0;
    return (is_stdin ? os_read_all(STDIN_FILENO, bytes_max, out) : os_file_read(path, 0, bytes_max, out)) ||
           fail_to_read(path, bytes_max);
}

bool cli_read_text(const char *path, size_t bytes_max, struct buffer *out)
{
    bool is_stdin = strcmp(path, "-") == 0;
    if (!text_file_read(is_stdin ? NULL : path, 0, bytes_max, out)) return fail_to_read(path, bytes_max);
    return strlen(buffer_string(out)) == out->size ||
           cli_error("%s " TEXT_FILE_HAS_ZERO_BYTE, is_stdin ? "stdin" : path);
}

int cli_run_subcommand(const char *command, const char *about, const struct cli_subcommand *rows, size_t row_count,
                       int argument_count, char **arguments)
{
    bool help = argument_count > 0 && (strcmp(arguments[0], "--help") == 0 || strcmp(arguments[0], "-h") == 0);
    for (size_t i = 0; argument_count > 0 && i < row_count; i++) {
        if (strcmp(arguments[0], rows[i].name) == 0) return rows[i].run(argument_count - 1, arguments + 1);
    }
    FILE *out = help ? stdout : stderr;
    bool unknown = argument_count > 0 && !help;
    if (unknown) {
        fprintf(out, "%sunknown command \"%s %s\"; available commands: ", failure_prefix, command, arguments[0]);
    } else {
        fprintf(out, "Usage: coracle %s ", command);
    }
    for (size_t i = 0; i < row_count; i++) {
        if (rows[i].summary != NULL) fprintf(out, "%s%s", i == 0 ? "" : unknown ? ", " : "|", rows[i].name);
    }
    if (unknown) {
        fputc('\n', out);
        return CLI_USAGE;
    }
    fprintf(out, " [arguments]\n\n%s\n", about);
    struct buffer table = {0};
    for (size_t i = 0; i < row_count; i++) {
        if (rows[i].summary != NULL) buffer_append_format(&table, "  %-9s\t%s\n", rows[i].name, rows[i].summary);
    }
    table_format(&table, TABLE_PLAIN);
    fputs(buffer_string(&table), out);
    buffer_free(&table);
    fprintf(out, "\nDetails: coracle %s %s --help\n", command, rows[0].name);
    return help ? CLI_OK : CLI_USAGE;
}

const char *cli_size(int64_t bytes, char out[static CLI_SIZE_TEXT_BYTES])
{
    static const char *const units[] = {"B", "kB", "MB", "GB", "TB", "PB", "EB"};
    double value = (double)bytes;
    size_t unit = 0;
    for (; value >= 1000 && unit + 1 < ARRAY_COUNT(units); unit++) value /= 1000;
    double rounded = value > 0 ? (double)(int64_t)(value * 10 + 0.5) / 10 : value;
    snprintf(out, CLI_SIZE_TEXT_BYTES, rounded < 10 && unit > 0 ? "%.1f %s" : "%.0f %s", rounded, units[unit]);
    return out;
}
