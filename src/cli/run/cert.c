/*
 * cert.c - `coracle cert init`, `node`, `client` and `show`: creates and inspects a cluster's TLS certificates.
 * cert_files.c manages the files.
 */
#include <inttypes.h>

#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/shell_word.h"
#include "base/types.h"
#include "cli/cli.h"
#include "cli/client_context.h"
#include "cli/commands.h"
#include "cli/run/cert_contexts.h"
#include "cli/run/cert_files.h"
#include "codec/json.h"
#include "node/join.h"
#include "os/crypto/certificate.h"

/* ==== formatting certificates ==== */

#define DAY_S 86400
#define DATE_BYTES 64

/* Returns the certificate's effective uses. A certificate that names no hosts can't be used by a server. */
static unsigned real_uses(const struct certificate *certificate)
{
    return certificate->host_count > 0 ? certificate->uses : certificate->uses & ~(unsigned)CERTIFICATE_SERVER;
}

/* Returns a static description of the effective uses, such as "node (server and client)" or "client". */
static const char *cert_print_uses(const struct certificate *certificate)
{
    unsigned uses = real_uses(certificate);
    if ((uses & CERTIFICATE_CA) != 0) return "CA (signs certificates)";
    if (uses == (CERTIFICATE_SERVER | CERTIFICATE_CLIENT)) return "node (server and client)";
    return uses == CERTIFICATE_SERVER ? "server" : uses == CERTIFICATE_CLIENT ? "client" : "nothing";
}

/* Appends the hosts, such as "node-1, 10.0.0.1". */
static void cert_print_hosts(const struct certificate *certificate, struct buffer *out)
{
    for (size_t i = 0; i < certificate->host_count; i++) {
        buffer_append_format(out, "%s%s", i > 0 ? ", " : "", certificate->hosts[i]);
    }
}

/* Returns the number of full days until the certificate expires; negative if it has expired. */
static int64_t cert_print_days_left(const struct certificate *certificate, int64_t now_s)
{
    int64_t left_s = certificate->end_s - now_s;
    return left_s >= 0 ? left_s / DAY_S : -((-left_s + DAY_S - 1) / DAY_S);
}

/* Writes the date in the format of RFC 3339, as everywhere in JSON. */
static void format_date(int64_t unix_s, char out[static DATE_BYTES])
{
    struct tm date;
    time_t time = unix_s;
    out[0] = '\0';
    if (gmtime_r(&time, &date) != NULL) strftime(out, DATE_BYTES, "%Y-%m-%dT%H:%M:%SZ", &date);
}

/* Appends the JSON fields "subject", "issuer", "common_name", "hosts": […], "uses": ["server", …], "not_before",
   "not_after" and "days_left", without braces. */
static void cert_print_json(const struct certificate *certificate, int64_t now_s, struct buffer *out)
{
    static const struct {
        unsigned use;
        const char *name;
    } names[] = {{CERTIFICATE_CA, "ca"}, {CERTIFICATE_SERVER, "server"}, {CERTIFICATE_CLIENT, "client"}};
    char begin[DATE_BYTES], end[DATE_BYTES];
    format_date(certificate->begin_s, begin);
    format_date(certificate->end_s, end);
    json_append_format(out, "'subject': %s, 'issuer': %s, 'common_name': %s, 'hosts': [", certificate->subject,
                       certificate->issuer, certificate->common_name);
    for (size_t i = 0; i < certificate->host_count; i++) {
        json_append_format(out, ", %s", certificate->hosts[i]);
    }
    json_append_format(out, "], 'uses': [");
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        if ((real_uses(certificate) & names[i].use) != 0) json_append_format(out, ", %s", names[i].name);
    }
    json_append_format(out, "], 'not_before': %s, 'not_after': %s, 'days_left': %ld", begin, end,
                       (long)cert_print_days_left(certificate, now_s));
}

/* ==== cert show ==== */

#define FILES_MAX 1000
#define DEFAULT_WARN_DAYS 30

struct cert_show {
    uint64_t warn_days;
    int64_t now_s;
    bool json;
    int exit_code;
    struct buffer out; /* for --json: the array's items so far */
    /* The current file. */
    const char *path;
    struct buffer warnings; /* lines of text, or with `json`, array items */
};

__attribute__((format(printf, 2, 3))) static void cert_show_warn(struct cert_show *show, const char *format, ...)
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

/* Returns a copy of `path` with the suffix `from` replaced by `to`; the caller frees it. Returns NULL if `path` lacks
   that suffix, or if the new path isn't a readable file. */
static char *find_sibling_file(const char *path, const char *from, const char *to)
{
    size_t size = strlen(path), from_size = strlen(from);
    if (size <= from_size || strcmp(path + size - from_size, from) != 0) return NULL;
    char *other = mem_format("%.*s%s", (int)(size - from_size), path, to);
    if (access(other, R_OK) == 0) return other;
    mem_free(other);
    return NULL;
}

/* Finds a certificate's key file, or a key's certificate file, by the naming conventions of `coracle cert` and
   cfssl. */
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
    cert_show_warn(show, "doesn't match %s; copy or create the certificate and its key together", other);
}

/* ---- one file ---- */

static void warn_about_certificate(struct cert_show *show, const struct certificate *certificate)
{
    char date[CERTIFICATE_DATE_BYTES];
    int64_t days_left = cert_print_days_left(certificate, show->now_s);
    certificate_format_date(certificate->end_s, date);
    if (days_left < 0) {
        cert_show_warn(show, "%s expired on %s; renew it now", certificate->subject, date);
    } else if (days_left < (int64_t)show->warn_days) {
        cert_show_warn(show, "%s expires in %" PRId64 " day%s, on %s; renew it", certificate->subject, days_left,
                       cli_plural((uint64_t)days_left), date);
    }
    if (certificate->begin_s > show->now_s) {
        certificate_format_date(certificate->begin_s, date);
        cert_show_warn(show, "%s isn't valid before %s; check this host's clock", certificate->subject, date);
    }
    if (certificate->is_weak) {
        cert_show_warn(show,
                       "%s has a weak key or signature, which OpenSSL may reject; reissue it with a P-256 or 2048-bit "
                       "key, signed with SHA-256",
                       certificate->subject);
    }
    if (certificate->uses == CERTIFICATE_SERVER && certificate->host_count == 0) {
        cert_show_warn(show,
                       "%s covers no host, so every client rejects it; reissue it with its hosts (subjectAltName)",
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
    printf("  subject    %s\n  usable as  %s\n", certificate->subject, cert_print_uses(certificate));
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
        json_append_format(out, "}");
    }
    json_append_format(out, "], 'key': %hhd, 'revocation_lists': %zu, 'warnings': [", (bool)file->key,
                       file->revocation_list_count);
    buffer_append(out, show->warnings.data, show->warnings.size);
    json_append_format(out, "]}");
}

/* Warns if the file doesn't match its paired key or certificate file. */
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
    enum error error = client_context_has_suffix(path)
                           ? client_context_read_pem(path, CERTIFICATE_PART_CHAIN, &file, text)
                           : certificate_file_read(path, &file, text);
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
    /* Warn if other users can read the private key. This warning doesn't affect the exit code, since secrets that are
       mounted into containers often have such permissions. */
    if (file.key != NULL && file.is_public)
        cert_show_warn(show, "the key is readable by other users; run chmod 600 %s", path);
    if (show->json) {
        append_pem_file_json(show, &file);
    } else {
        print_pem_file(show, &file);
    }
    certificate_file_free(&file);
}

static int cert_show_command(int argument_count, char **arguments)
{
    struct cert_show show = {.warn_days = DEFAULT_WARN_DAYS, .now_s = time(NULL), .exit_code = CLI_OK};
    const char *paths[FILES_MAX];
    size_t path_count;
    const struct option_row rows[] = {
        OPT_DURATION("warn-days", &show.warn_days, "N", "Warn about certificates that expire within N days.",
                     .unit = DURATION_DAYS, .high = CERTIFICATE_DAYS_MAX),
        OPT_SWITCH("json", &show.json, "Print the output as JSON."),
    };
    const struct option_table table = {
        .usage = "coracle cert show FILE… [flags]",
        .description =
            "Prints the contents of any PEM files: a certificate's uses, hosts and expiry date, and whether it\n"
            "matches the key file next to it. For a context, prints the client's certificate.\n"
            "Exit code 0: all files are valid; 1: a certificate has expired or expires soon, or a file has\n"
            "another problem.\n",
        .examples = "  coracle cert show certs/*\n"
                    "  coracle cert show /etc/coracle/node-1.crt --warn-days=14 || mail -s 'renew it' ops\n",
        OPTION_ROWS(rows),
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

/* ==== cert init, node and client ==== */

#define DEFAULT_DIRECTORY "certs"
#define DEFAULT_DAYS 365

struct cert_options {
    struct cert_files files;
    struct buffer results; /* for --json: the array's items so far */
    char *endpoints;       /* for contexts; if NULL, `why_no_context` has the reason */
    char why_no_context[ERROR_TEXT_BYTES];
};

static struct cert_options cert_options_default(void)
{
    return (struct cert_options){.files = {.directory = DEFAULT_DIRECTORY, .days = DEFAULT_DAYS, .now_s = time(NULL)}};
}

#define CERT_ROWS(options)                                                                                             \
    OPT_TEXT("cert-dir", &(options)->files.directory, "DIR", "The directory of the CA and its certificates."),         \
        OPT_DURATION("days", &(options)->files.days, "N",                                                              \
                     "Validity of new certificates, in days; limited by the CA's expiry.", .unit = DURATION_DAYS,      \
                     .low = 1, .high = CERTIFICATE_DAYS_MAX),                                                          \
        OPT_SWITCH("renew", &(options)->files.renew,                                                                   \
                   "Renew existing certificates. Their keys and hosts are kept, so only the .crt files and the "       \
                   "contexts have to be copied."),                                                                     \
        OPT_SWITCH("json", &(options)->files.json, "Print the output as JSON.")

/* ---- results ---- */

/* Prints the outcome for a certificate, or buffers it for --json. Frees `result`. */
static void cert_add_result(struct cert_options *options, struct cert_result *result)
{
    static const char *const outcomes[] = {[CERT_KEPT] = "kept", [CERT_MADE] = "made", [CERT_RENEWED] = "renewed"};
    const char *outcome = outcomes[result->outcome];
    if (options->files.json) {
        struct buffer *out = &options->results;
        json_append_format(out, ", {");
        cert_print_json(result->certificate, options->files.now_s, out);
        json_append_format(out, ", 'file': %s, 'outcome': %s", result->path, outcome);
        if (result->certificate->uses == CERTIFICATE_CLIENT) {
            json_append_format(out, ", 'context': %s", result->context);
            if (result->context == NULL) json_append_format(out, ", 'why_no_context': %s", options->why_no_context);
        }
        json_append_format(out, "}");
    } else {
        char date[CERTIFICATE_DATE_BYTES];
        struct buffer hosts = {0};
        certificate_format_date(result->certificate->end_s, date);
        if (result->certificate->host_count > 0) buffer_append_string(&hosts, "; covers ");
        cert_print_hosts(result->certificate, &hosts);
        printf("%-7s  %s: %s, until %s%.*s\n", outcome, result->path, cert_print_uses(result->certificate), date,
               (int)hosts.size, hosts.data != NULL ? (const char *)hosts.data : "");
        buffer_free(&hosts);
    }
    cert_result_free(result);
}

/* Sets *path, which the caller frees, to the client's new context. If there can be none, sets it to NULL, and says why. */
static int cert_write_context(struct cert_options *options, const char *name, char **path)
{
    enum error error = ERR_NOT_FOUND;
    *path = NULL;
    if (options->endpoints != NULL)
        error = cert_contexts_write(&options->files, name, options->endpoints, path, options->why_no_context);
    if (error == ERR_OK) return CLI_OK;

    mem_free(*path);
    *path = NULL;
    return error == ERR_NOT_FOUND ? CLI_OK : cli_fail_with(options->files.json, error, "%s", options->why_no_context);
}

static void print_context_outcome(const struct cert_options *options, const char *name, const char *path)
{
    if (options->files.json) return;
    if (path != NULL) {
        printf("%-7s  %s: context for %s\n", "wrote", path, options->endpoints);
    } else {
        printf("No context was written for %s: %s\n", name, options->why_no_context);
    }
}

/* Issues, renews or keeps a client's certificate, and writes its context. Sets *context as cert_write_context does. */
static int cert_add_client(struct cert_options *options, const char *name, char **context)
{
    struct cert_result result;
    *context = NULL;
    int exit_code = cert_files_add_client(&options->files, name, &result);
    if (exit_code != CLI_OK) return exit_code;

    exit_code = cert_write_context(options, name, context);
    result.context = *context;
    cert_add_result(options, &result);
    if (exit_code == CLI_OK) print_context_outcome(options, name, *context);
    return exit_code;
}

/* With --json, prints the buffered results, but only if the command succeeded. After a failure the error was already
   printed as JSON, and stdout must contain only one JSON value. */
static int cert_finish_output(struct cert_options *options, int exit_code)
{
    if (options->files.json && exit_code == CLI_OK) {
        printf("[%.*s]\n", (int)options->results.size, (const char *)options->results.data);
    }
    buffer_free(&options->results);
    mem_free(options->endpoints);
    certificate_pair_free(&options->files.ca);
    return exit_code;
}

static void print_node_use(const char *path, const char *subject)
{
    struct shell_word quoted_directory = shell_word_of(path), quoted_name = shell_word_of(subject);
    const char *directory = quoted_directory.text, *name = quoted_name.text;
    printf("\nA node needs its certificate, its key and ca.crt. For %s, on its host:\n"
           "  coracle serve … --cert-file=%s/%s.crt --key-file=%s/%s.key --trusted-ca-file=%s/ca.crt \\\n"
           "    --client-cert-auth --peer-cert-file=%s/%s.crt --peer-key-file=%s/%s.key "
           "--peer-trusted-ca-file=%s/ca.crt \\\n"
           "    --peer-cert-allowed-hostname=localhost\n"
           "The last flag keeps clients from impersonating nodes: only node certificates cover a host.\n",
           name, directory, name, directory, name, directory, directory, name, directory, name, directory);
}

/* `context` is the path of the client's context, or NULL. */
static void print_client_use(const char *path, const char *subject, const char *context)
{
    if (context != NULL) {
        printf("\nThe context is all that %s needs. It has the private key, so keep it secret:\n"
               "  coracle status --context=%s\n",
               subject, shell_word_of(context).text);
        return;
    }
    struct shell_word quoted_directory = shell_word_of(path), quoted_name = shell_word_of(subject);
    const char *directory = quoted_directory.text, *name = quoted_name.text;
    printf("\nUse it with commands as follows:\n"
           "  coracle status --endpoints=https://HOST:PORT --cacert=%s/ca.crt --cert=%s/%s.crt --key=%s/%s.key\n",
           directory, directory, name, directory, name);
}

/* ---- init ---- */

/* Issues certificates for nodes given as "NAME" or "NAME=HOST,HOST". With `only_checks`, only validates the
   arguments. */
static int cert_add_nodes(struct cert_options *options, char *const *nodes, size_t count, bool only_checks)
{
    int exit_code = CLI_OK;
    for (size_t i = 0; exit_code == CLI_OK && i < count; i++) {
        struct cert_result result;
        char *name = mem_copy_string(nodes[i]), *equals = strchr(name, '=');
        const char *hosts = equals != NULL ? equals + 1 : "";
        if (equals != NULL) *equals = '\0';
        exit_code = only_checks ? cert_files_check_node(name, hosts)
                                : cert_files_add_node(&options->files, name, hosts, &result);
        if (exit_code == CLI_OK && !only_checks) cert_add_result(options, &result);
        mem_free(name);
    }
    return exit_code;
}

static int cert_renew_node(void *user, const struct certificate *certificate)
{
    struct cert_options *options = user;
    struct cert_result result;
    int exit_code = cert_files_add_node(&options->files, certificate->common_name, "", &result);
    if (exit_code == CLI_OK) cert_add_result(options, &result);
    return exit_code;
}

/* Gives a client other than root the current endpoints and CAs. */
static int cert_update_context(void *user, const struct certificate *certificate)
{
    struct cert_options *options = user;
    const char *name = certificate->common_name;
    if (strcmp(name, CERT_FILES_ADMINISTRATOR) == 0 ||
        !certificate_is_signed_by(certificate, options->files.ca.certificate))
        return CLI_OK;

    char *path;
    int exit_code = cert_write_context(options, name, &path);
    if (exit_code == CLI_OK) print_context_outcome(options, name, path);
    mem_free(path);
    return exit_code;
}

/* Returns "NAME=HOST,HOST", with the hosts of the member's addresses; owned by the caller. */
static char *describe_member(const struct configured_member *member)
{
    struct buffer text = {0};
    const struct member_urls *const lists[] = {&member->peer_urls, &member->client_urls};
    buffer_append_format(&text, "%s=", member->node_id);
    for (size_t i = 0; i < ARRAY_COUNT(lists); i++) {
        for (uint32_t j = 0; j < lists[i]->count; j++) buffer_append_format(&text, "%s,", lists[i]->items[j].host);
    }
    text.data[text.size - 1] = '\0'; /* replaces the last comma */
    return (char *)text.data;
}

/* Prints how to use the new certificates. `node` is "NAME" or "NAME=HOST", or "" if no node was named. */
static void print_first_use(const char *directory, const char *node, const char *context)
{
    char name[CERTIFICATE_NAME_CHARACTERS_MAX + 1];
    snprintf(name, sizeof name, "%.*s", (int)strcspn(node, "="), node);
    if (name[0] != '\0') {
        print_node_use(directory, name);
    } else if (context == NULL) {
        printf("\nNo node was named. For each: coracle cert node NAME --host=HOST --cert-dir=%s\n",
               shell_word_of(directory).text);
    }
    print_client_use(directory, CERT_FILES_ADMINISTRATOR, context);
}

static int cert_init_command(int argument_count, char **arguments)
{
    struct cert_options options = cert_options_default();
    const char *named[MEMBERS_MAX], *cluster_file = NULL;
    char *nodes[2 * MEMBERS_MAX];
    size_t named_count, node_count = 0;
    const struct option_row rows[] = {
        OPT_TEXT("cluster-config-path", &cluster_file, "FILE",
                 "Also issue certificates for the members in this file, the same one as for `coracle serve`."),
        CERT_ROWS(&options),
    };
    const struct option_table table = {
        .usage = "coracle cert init [NODE[=HOST,HOST…]…] [flags]",
        .description =
            "Creates a CA, a certificate for each node, and a client certificate for the root user. A node's\n"
            "certificate covers its name, the given DNS names and IP addresses, and localhost. Existing files\n"
            "are kept, so you can repeat the command, for example with more nodes. `--renew` without a node\n"
            "renews all nodes' certificates.\n\n"
            "With --cluster-config-path, each client gets a context, NAME.context (see `coracle connection`).\n"
            "Each run rewrites all contexts, so repeat the command when the list of members has changed.\n\n"
            "Anyone who has ca.key can issue certificates that the cluster accepts. No node needs this file: keep\n"
            "it where only you can read it.\n",
        .examples = "  coracle cert init node-1=10.0.0.1 node-2=10.0.0.2 node-3=10.0.0.3,db3.example.org\n"
                    "  coracle cert init --cluster-config-path=cluster.json\n"
                    "  coracle cert init --renew\n",
        OPTION_ROWS(rows),
        .positional_max = MEMBERS_MAX,
    };
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, named, &named_count);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    struct configuration members = {0};
    if (cluster_file != NULL) {
        struct buffer problems = {0};
        bool good = join_static_read(cluster_file, &members, &problems);
        cli_print_error(buffer_bytes(&problems));
        buffer_free(&problems);
        if (!good) return CLI_USAGE;
    }
    for (size_t i = 0; i < named_count; i++) nodes[node_count++] = mem_copy_string(named[i]);
    for (uint32_t i = 0; i < members.count; i++) nodes[node_count++] = describe_member(&members.items[i]);
    struct cert_result result;
    int exit_code = cert_add_nodes(&options, nodes, node_count, true);
    if (exit_code == CLI_OK) exit_code = cert_files_create(&options.files, &result);
    if (exit_code == CLI_OK) cert_add_result(&options, &result);
    if (exit_code == CLI_OK) exit_code = cert_add_nodes(&options, nodes, node_count, false);
    if (exit_code == CLI_OK && options.files.renew && node_count == 0) {
        exit_code = cert_files_for_each(&options.files, CERT_FILES_NODE_USES, cert_renew_node, &options);
    }

    char *context = NULL;
    options.endpoints = cert_contexts_endpoints(&options.files, &members, options.why_no_context);
    if (exit_code == CLI_OK) exit_code = cert_add_client(&options, CERT_FILES_ADMINISTRATOR, &context);
    if (exit_code == CLI_OK && options.endpoints != NULL)
        exit_code = cert_files_for_each(&options.files, CERTIFICATE_CLIENT, cert_update_context, &options);
    if (exit_code == CLI_OK && !options.files.json && !options.files.renew) {
        print_first_use(options.files.directory, node_count > 0 ? nodes[0] : "", context);
    }
    mem_free(context);
    for (size_t i = 0; i < node_count; i++) mem_free(nodes[i]);
    return cert_finish_output(&options, exit_code);
}

/* ---- node and client ---- */

static int cert_node_command(int argument_count, char **arguments)
{
    struct cert_options options = cert_options_default();
    const char *name, *hosts = "";
    const struct option_row rows[] = {
        OPT_TEXT("host", &hosts, "HOST,HOST",
                 "Additional DNS names and IP addresses at which clients and peers reach the node. "
                 "Wildcards such as \"*.example.org\" are allowed."),
        CERT_ROWS(&options),
    };
    const struct option_table table = {
        .usage = "coracle cert node NAME [flags]",
        .description =
            "Issues a certificate and a key for an additional node, signed by the CA from `coracle cert init`.\n"
            "The node presents it to both clients and peers.\n",
        .examples = "  coracle cert node node-4 --host=10.0.0.4,db4.example.org\n"
                    "  coracle cert node node-4 --renew\n",
        OPTION_ROWS(rows),
        .positional_min = 1,
        .positional_max = 1,
    };
    struct cert_result result;
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &name, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    int exit_code = cert_files_open(&options.files);
    if (exit_code == CLI_OK) exit_code = cert_files_add_node(&options.files, name, hosts, &result);
    if (exit_code == CLI_OK) cert_add_result(&options, &result);
    if (exit_code == CLI_OK && !options.files.json && !options.files.renew)
        print_node_use(options.files.directory, name);
    return cert_finish_output(&options, exit_code);
}

static int cert_client_command(int argument_count, char **arguments)
{
    struct cert_options options = cert_options_default();
    const char *name;
    const struct option_row rows[] = {CERT_ROWS(&options)};
    const struct option_table table = {
        .usage = "coracle cert client NAME [flags]",
        .description =
            "Issues a certificate and a key for a client, signed by the CA from `coracle cert init`.\n"
            "If authentication is enabled, the client acts as the user NAME: see `coracle user add --help`.\n\n"
            "The command also writes the client's context, NAME.context, with the endpoints of root.context.\n",
        .examples = "  coracle cert client alice\n"
                    "  coracle cert client backup --days=30\n",
        OPTION_ROWS(rows),
        .positional_min = 1,
        .positional_max = 1,
    };
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &name, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);

    char *context = NULL;
    options.endpoints = cert_contexts_endpoints(&options.files, NULL, options.why_no_context);
    int exit_code = cert_files_open(&options.files);
    if (exit_code == CLI_OK) exit_code = cert_add_client(&options, name, &context);
    if (exit_code == CLI_OK && !options.files.json && !options.files.renew)
        print_client_use(options.files.directory, name, context);
    mem_free(context);
    return cert_finish_output(&options, exit_code);
}

int cert_command(int argument_count, char **arguments)
{
    static const struct cli_subcommand commands[] = {
        {"init", cert_init_command, "create a CA, and certificates for the nodes and the root user"},
        {"node", cert_node_command, "issue a certificate for an additional node"},
        {"client", cert_client_command, "issue a client certificate"},
        {"show", cert_show_command, "show the uses and expiry dates of certificate files"},
    };
    return cli_run_subcommand("cert", "TLS certificates, with which nodes and clients authenticate each other.\n",
                              commands, ARRAY_COUNT(commands), argument_count, arguments);
}
