#include "cli/run/cert_show.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/types.h"
#include "cli/cli.h"
#include "cli/run/cert_files.h"
#include "cli/run/cert_print.h"
#include "codec/json.h"

#define FILES_MAX 1000
#define DEFAULT_WARN_DAYS 30

struct cert_show {
    uint64_t warn_days;
    int64_t now_s;
    bool json;
    int exit_code;
    struct buffer out; /* the files as JSON, without brackets */
    /* for the file that is shown now */
    const char *path;
    struct buffer warnings; /* lines, or with `json` the strings of a list */
};

static void cert_show_warn(struct cert_show *show, const char *format, ...) __attribute__((format(printf, 2, 3)));

static void cert_show_warn(struct cert_show *show, const char *format, ...)
{
    va_list arguments;
    char text[ERROR_TEXT_BYTES];
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    if (show->json) {
        json_append_format(&show->warnings, ", %s", text);
    } else {
        buffer_append_format(&show->warnings, "%s: %s\n", show->path, text);
    }
}

/* ---- pairs of files ---- */

/* Replaces the path's ending `from` by `to`. Returns the new path, owned by the caller, or NULL if there is no such
   file. */
static char *find_sibling_file(const char *path, const char *from, const char *to)
{
    size_t size = strlen(path), from_size = strlen(from);
    if (size <= from_size || strcmp(path + size - from_size, from) != 0) return NULL;
    struct buffer other = {0};
    buffer_append(&other, path, size - from_size);
    buffer_append_string(&other, to);
    buffer_append_byte(&other, '\0');
    if (access((const char *)other.data, R_OK) == 0) return (char *)other.data;
    buffer_free(&other);
    return NULL;
}

/* Finds the key of a certificate, or the certificate of a key, by the names that this program and cfssl give them. */
static char *find_paired_file(const char *path, bool of_key)
{
    char *found = of_key ? find_sibling_file(path, ".key", ".crt") : find_sibling_file(path, ".crt", ".key");
    if (found != NULL) return found;
    return of_key ? find_sibling_file(path, "-key.pem", ".pem") : find_sibling_file(path, ".pem", "-key.pem");
}

static void check_key_matches(struct cert_show *show, const char *other, const struct certificate *certificate,
                              const struct evp_pkey_st *key)
{
    if (certificate == NULL || key == NULL || certificate_has_key(certificate, key)) return;
    cert_show_warn(show, "it doesn't belong to %s; copy or make both files together", other);
}

/* ---- one file ---- */

static void warn_about_certificate(struct cert_show *show, const struct certificate *certificate)
{
    char date[CERTIFICATE_DATE_BYTES];
    int64_t days_left = cert_print_days_left(certificate, show->now_s);
    certificate_format_date(certificate->end_s, date);
    if (days_left < 0) {
        cert_show_warn(show, "%s ended on %s; renew it now", certificate->subject, date);
    } else if (days_left < (int64_t)show->warn_days) {
        cert_show_warn(show, "%s ends in %" PRId64 " day%s, on %s; renew it", certificate->subject, days_left,
                       cli_plural((uint64_t)days_left), date);
    }
    if (certificate->begin_s > show->now_s) {
        certificate_format_date(certificate->begin_s, date);
        cert_show_warn(show, "%s isn't valid before %s; check this machine's clock", certificate->subject, date);
    }
    if (certificate->is_weak) {
        cert_show_warn(
            show,
            "%s has a key or a signature that is too weak, and OpenSSL may refuse it; make it anew with a key on P-256 "
            "or of 2048 bits, signed with SHA-256",
            certificate->subject);
    }
    if (certificate->uses == CERTIFICATE_SERVER && certificate->host_count == 0) {
        cert_show_warn(show,
                       "%s covers no host, so every client refuses it; make it anew with its hosts (subjectAltName)",
                       certificate->subject);
    }
}

static void print_certificate(const struct cert_show *show, const struct certificate *certificate)
{
    char begin[CERTIFICATE_DATE_BYTES], end[CERTIFICATE_DATE_BYTES];
    struct buffer hosts = {0};
    certificate_format_date(certificate->begin_s, begin);
    certificate_format_date(certificate->end_s, end);
    cert_print_hosts(certificate, &hosts);
    printf("  subject    %s\n  good for   %s\n", certificate->subject, cert_print_uses(certificate));
    if (hosts.size > 0) printf("  covers     %.*s\n", (int)hosts.size, (const char *)hosts.data);
    int64_t days_left = cert_print_days_left(certificate, show->now_s);
    printf("  valid      from %s to %s, %" PRId64 " day%s left\n", begin, end, days_left,
           cli_plural((uint64_t)days_left));
    printf("  signed by  %s\n", certificate->is_self_signed ? "itself" : certificate->issuer);
    buffer_free(&hosts);
}

static void print_pem_file(const struct cert_show *show, const struct certificate_file *file)
{
    for (size_t i = 0; i < file->certificate_count; i++) {
        printf("%s: certificate", show->path);
        if (file->certificate_count > 1) printf(" %zu of %zu", i + 1, file->certificate_count);
        putchar('\n');
        print_certificate(show, file->certificates[i]);
    }
    if (file->key != NULL) printf("%s: private key\n", show->path);
    if (file->revocation_list_count > 0) printf("%s: revocation list\n", show->path);
    fflush(stdout);
    cli_print_error(buffer_bytes(&show->warnings));
}

static void append_pem_file_json(struct cert_show *show, const struct certificate_file *file)
{
    struct buffer *out = &show->out;
    json_append_format(out, ", {'file': %s, 'certificates': [", show->path);
    for (size_t i = 0; i < file->certificate_count; i++) {
        json_append_format(out, ", {");
        cert_print_json(file->certificates[i], show->now_s, out);
        buffer_append_byte(out, '}');
    }
    json_append_format(out, "], 'key': %hhd, 'revocation_lists': %zu, 'warnings': [", (bool)file->key,
                       file->revocation_list_count);
    buffer_append(out, show->warnings.data, show->warnings.size);
    buffer_append_string(out, "]}");
}

/* Compares the file with the one that has the key of this certificate, or the certificate of this key. */
static void check_paired_file(struct cert_show *show, const struct certificate_file *file)
{
    struct certificate_file other;
    char text[ERROR_TEXT_BYTES];
    char *path = find_paired_file(show->path, file->key != NULL);
    if (path != NULL && certificate_file_read(path, &other, text) == ERR_OK) {
        if (file->key != NULL && other.certificate_count > 0) {
            check_key_matches(show, path, other.certificates[0], file->key);
        } else if (file->certificate_count > 0) {
            check_key_matches(show, path, file->certificates[0], other.key);
        }
        certificate_file_free(&other);
    }
    mem_free(path);
}

/* Prints what is in a file, or with `json` adds it to show->out. */
static void show_file(struct cert_show *show, const char *path)
{
    struct certificate_file file;
    char text[ERROR_TEXT_BYTES];
    enum error error = certificate_file_read(path, &file, text);
    show->path = path;
    buffer_clear(&show->warnings);
    if (error != ERR_OK) {
        show->exit_code = CLI_FAILED;
        if (show->json) {
            cert_show_warn(show, "%s", text);
            append_pem_file_json(show, &(struct certificate_file){0});
        } else {
            cli_fail(CLI_FAILED, "%s", text);
        }
        return;
    }
    for (size_t i = 0; i < file.certificate_count; i++) warn_about_certificate(show, file.certificates[i]);
    check_paired_file(show, &file);
    if (show->warnings.size > 0) show->exit_code = CLI_FAILED;
    /* Volumes with secrets often have such permissions, so this isn't a failure. */
    if (file.key != NULL && file.is_public)
        cert_show_warn(show, "every user of this machine can read the key; chmod 600 %s", path);
    if (show->json) {
        append_pem_file_json(show, &file);
    } else {
        print_pem_file(show, &file);
    }
    certificate_file_free(&file);
}

int cert_show_command(int argument_count, char **arguments)
{
    struct cert_show show = {.warn_days = DEFAULT_WARN_DAYS, .now_s = time(NULL), .exit_code = CLI_OK};
    const char *paths[FILES_MAX];
    size_t path_count;
    const struct option_row rows[] = {
        OPT_NUMBER("warn-days", &show.warn_days, "N", "Warn about certificates that end within N days.",
                   .high = CERTIFICATE_DAYS_MAX),
        OPT_SWITCH("json", &show.json, "Print JSON, for programs."),
    };
    const struct option_table table = {
        .usage = "coracle cert show FILE… [flags]",
        .description =
            "Prints what PEM files contain, whichever program made them: what a certificate can be used for,\n"
            "which hosts it covers, when it ends, and whether it belongs to the key next to it.\n"
            "Exit code 0: all files are good; 1: a certificate has ended or ends soon, or a file has another\n"
            "problem.\n",
        .examples = "  coracle cert show certs/*\n"
                    "  coracle cert show /etc/coracle/node-1.crt --warn-days=14 || mail -s 'renew it' ops\n",
        .rows = rows,
        .row_count = ARRAY_COUNT(rows),
        .positional_min = 1,
        .positional_max = FILES_MAX,
    };
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, paths, &path_count);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    for (size_t i = 0; i < path_count; i++) show_file(&show, paths[i]);
    if (show.json) printf("[%.*s]\n", (int)show.out.size, (const char *)show.out.data);
    buffer_free(&show.out);
    buffer_free(&show.warnings);
    return show.exit_code;
}
