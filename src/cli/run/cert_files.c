#include "cli/run/cert_files.h"

#include <stdio.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/shell_word.h"
#include "cli/cli.h"
#include "os/disk.h"
#include "os/loop.h"

#define HOSTS_MAX 64
#define DAY_S 86400

char *cert_files_path(const char *directory, const char *name, const char *extension)
{
    return mem_format("%s/%s%s", directory, name, extension);
}

void cert_result_free(struct cert_result *result)
{
    mem_free(result->path);
    certificate_free(result->certificate);
    *result = (struct cert_result){0};
}

static bool cert_file_exists(const char *path)
{
    return access(path, F_OK) == 0;
}

/* ---- one certificate ---- */

/* Reads the certificate at `path`. Sets *out to NULL if the file doesn't exist. Fails unless it contains exactly one
   certificate. */
static int read_existing_certificate(const struct cert_files *files, const char *path, struct certificate **out)
{
    char text[ERROR_TEXT_BYTES];
    struct certificate_file file;
    *out = NULL;
    if (!cert_file_exists(path)) return CLI_OK;
    enum error error = certificate_file_read(path, &file, text);
    if (error != ERR_OK) return cli_fail_with(files->json, error, "%s", text);
    if (file.certificate_count == 1) *out = certificate_of_x509(file.certificates[0]->x509);
    certificate_file_free(&file);
    if (*out != NULL) return CLI_OK;
    return cli_fail_with(files->json, ERR_EXISTS,
                         "%s doesn't contain exactly one certificate, and wasn't changed; move it away first", path);
}

/* Returns ERR_EXISTS, with the reason in `text`, if the existing certificate can't be kept or renewed for this request. */
static enum error check_existing_certificate(const struct cert_files *files, const struct certificate_request *request,
                                             const struct certificate *old, char text[static ERROR_TEXT_BYTES])
{
    char date[CERTIFICATE_DATE_BYTES];
    if (strcmp(old->common_name, request->common_name) != 0 || old->uses != request->uses) {
        return error_format(text, ERR_EXISTS, "belongs to a %s, \"%.64s\"; choose another name, or move that file away",
                            old->uses == CERTIFICATE_CLIENT ? "client" : "server", old->common_name);
    }
    if (files->renew) return ERR_OK;
    if (!certificate_is_signed_by(old, files->ca.certificate)) {
        return error_format(text, ERR_EXISTS, "was signed by a different CA, %.300s; use --renew to replace it",
                            old->issuer);
    }
    if (old->end_s <= files->now_s) {
        certificate_format_date(old->end_s, date);
        return error_format(text, ERR_EXISTS, "expired on %s; use --renew to replace it", date);
    }
    for (size_t i = 0; i < request->host_count; i++) {
        if (certificate_covers_host(old, request->hosts[i])) continue;
        return error_format(text, ERR_EXISTS,
                            "doesn't cover %.253s. If the same machine has a new address, use --renew to add it. A new "
                            "machine needs a key of its own: first delete %s.crt and %s.key",
                            request->hosts[i], old->common_name, old->common_name);
    }
    return ERR_OK;
}

/* Reads the private key, if any, that an interrupted `coracle cert` left without a certificate. */
static int read_orphaned_key(const struct cert_files *files, const char *path, struct certificate_file *out)
{
    char text[ERROR_TEXT_BYTES];
    *out = (struct certificate_file){0};
    if (!cert_file_exists(path)) return CLI_OK;
    enum error error = certificate_file_read(path, out, text);
    return error == ERR_OK ? CLI_OK : cli_fail_with(files->json, error, "%s", text);
}

/* Issues a certificate and writes it. `old` is the certificate that it replaces, or NULL. */
static int issue_certificate(struct cert_files *files, struct certificate_request *request,
                             const struct certificate *old, const char *key_path, struct cert_result *out)
{
    char text[ERROR_TEXT_BYTES];
    struct certificate_file left = {0};
    int exit_code = old == NULL ? read_orphaned_key(files, key_path, &left) : CLI_OK;
    if (exit_code != CLI_OK) return exit_code;
    struct certificate_pair pair;
    request->key = old != NULL ? certificate_public_key(old) : left.key;
    enum error error = certificate_create(request, &files->ca, &pair, text);
    if (error == ERR_OK && request->key == NULL) error = certificate_write_key(pair.key, key_path, false, text);
    if (error == ERR_OK) error = certificate_write(pair.certificate, out->path, old != NULL, text);
    if (error == ERR_OK) {
        out->outcome = old != NULL ? CERT_RENEWED : CERT_MADE;
        out->certificate = certificate_of_x509(pair.certificate->x509);
    } else {
        exit_code = cli_fail_with(files->json, error, "%s", text);
    }
    certificate_pair_free(&pair);
    certificate_file_free(&left);
    return exit_code;
}

/* Adds the hosts of the old certificate to the request. Returns the new request->hosts array, which the caller frees
   once the certificate is issued. */
static const char **keep_hosts(struct certificate_request *request, const struct certificate *old)
{
    const char **hosts = mem_alloc((old->host_count + request->host_count + 1) * sizeof hosts[0]);
    size_t count = 0;
    for (; count < old->host_count; count++) hosts[count] = old->hosts[count];
    for (size_t i = 0; i < request->host_count; i++) {
        if (!certificate_covers_host(old, request->hosts[i])) hosts[count++] = request->hosts[i];
    }
    request->hosts = hosts;
    request->host_count = count;
    return hosts;
}

/* Issues, renews or keeps a certificate. A renewed certificate also covers its previous hosts. */
static int ensure_certificate(struct cert_files *files, struct certificate_request *request, struct cert_result *out)
{
    char text[ERROR_TEXT_BYTES];
    struct certificate *old;
    *out = (struct cert_result){.path = cert_files_path(files->directory, request->common_name, ".crt")};
    char *key_path = cert_files_path(files->directory, request->common_name, ".key");
    int exit_code = read_existing_certificate(files, out->path, &old);
    if (exit_code == CLI_OK && old != NULL && check_existing_certificate(files, request, old, text) != ERR_OK) {
        exit_code = cli_fail_with(files->json, ERR_EXISTS, "%s %s", out->path, text);
    } else if (exit_code == CLI_OK && old != NULL && !files->renew) {
        out->certificate = old; /* out->outcome stays CERT_KEPT */
        old = NULL;
    } else if (exit_code == CLI_OK) {
        const char **hosts = old != NULL ? keep_hosts(request, old) : NULL;
        exit_code = issue_certificate(files, request, old, key_path, out);
        mem_free(hosts);
    }
    certificate_free(old);
    mem_free(key_path);
    if (exit_code != CLI_OK) cert_result_free(out);
    return exit_code;
}

/* ---- nodes and clients ---- */

/* Checks the name, which becomes the name of a file and the common name of a certificate. */
static int check_name(const char *name, bool is_node_certificate)
{
    size_t size = strlen(name);
    bool good = size > 0 && size <= CERTIFICATE_NAME_CHARACTERS_MAX && name[0] != '.' && name[0] != '-';
    for (size_t i = 0; good && i < size; i++) good = (uint8_t)name[i] > ' ' && name[i] != '/' && name[i] != 0x7f;
    if (!good) {
        return cli_fail(CLI_USAGE,
                        "invalid certificate name \"%s\": use 1 to %u printable characters, without '/' or "
                        "spaces, and begin with a letter or digit",
                        name, CERTIFICATE_NAME_CHARACTERS_MAX);
    }
    if (strcmp(name, CERT_FILES_CA) == 0) {
        return cli_fail(CLI_USAGE, "\"%s\" is reserved for the CA; choose another name", name);
    }
    if (is_node_certificate && strcmp(name, CERT_FILES_ADMINISTRATOR) == 0) {
        return cli_fail(CLI_USAGE, "a node named \"%s\" would have the root user's permissions; choose another name",
                        name);
    }
    return CLI_OK;
}

struct host_list {
    const char *items[HOSTS_MAX];
    size_t count;
};

/* Adds a host, unless it is in the list. Returns false if the list is full. */
static bool host_list_add(struct host_list *list, const char *host)
{
    if (text_find(host, list->items, (unsigned)list->count) < list->count) return true;
    if (list->count == HOSTS_MAX) return false;
    list->items[list->count++] = host;
    return true;
}

/* Validates a node's name, and lists the hosts that its certificate covers. Splits `hosts` in place. */
static int list_hosts(const char *name, char *hosts, struct host_list *list)
{
    int exit_code = check_name(name, true);
    if (exit_code != CLI_OK) return exit_code;
    if (certificate_host_is_valid(name)) host_list_add(list, name);
    host_list_add(list, "localhost");
    host_list_add(list, "127.0.0.1");
    host_list_add(list, "::1");
    for (char *host = hosts, *next; host != NULL && *hosts != '\0'; host = next) {
        next = strchr(host, ',');
        if (next != NULL) *next++ = '\0';
        if (!certificate_host_is_valid(host)) {
            return cli_fail(CLI_USAGE, "\"%s\" is neither a DNS name nor an IP address; omit the scheme and port",
                            host);
        }
        if (!host_list_add(list, host))
            return cli_fail(CLI_USAGE, "a certificate can't have more than %d hosts", HOSTS_MAX);
    }
    return CLI_OK;
}

int cert_files_check_node(const char *name, const char *hosts)
{
    struct host_list list = {0};
    char *copy = mem_copy_string(hosts);
    int exit_code = list_hosts(name, copy, &list);
    mem_free(copy);
    return exit_code;
}

int cert_files_add_node(struct cert_files *files, const char *name, const char *hosts, struct cert_result *out)
{
    struct host_list list = {0};
    char *copy = mem_copy_string(hosts);
    *out = (struct cert_result){0};
    int exit_code = list_hosts(name, copy, &list);
    if (exit_code == CLI_OK) {
        struct certificate_request request = {.common_name = name,
                                              .hosts = list.items,
                                              .host_count = list.count,
                                              .uses = CERT_FILES_NODE_USES,
                                              .now_s = files->now_s,
                                              .days = files->days};
        exit_code = ensure_certificate(files, &request, out);
    }
    mem_free(copy);
    return exit_code;
}

int cert_files_add_client(struct cert_files *files, const char *name, struct cert_result *out)
{
    *out = (struct cert_result){0};
    int exit_code = check_name(name, false);
    if (exit_code != CLI_OK) return exit_code;
    struct certificate_request request = {
        .common_name = name, .uses = CERTIFICATE_CLIENT, .now_s = files->now_s, .days = files->days};
    return ensure_certificate(files, &request, out);
}

struct name_list {
    char **items;
    size_t count, capacity;
};

static void list_certificate(void *user, const char *file_name)
{
    struct name_list *list = user;
    size_t size = strlen(file_name);
    if (size <= strlen(".crt") || strcmp(file_name + size - strlen(".crt"), ".crt") != 0) return;
    MEM_GROW(list->items, list->count, list->capacity);
    char *name = list->items[list->count++] = mem_copy_string(file_name);
    name[size - strlen(".crt")] = '\0';
}

static int visit_certificate(const struct cert_files *files, const char *name, unsigned uses, cert_files_visitor *visit,
                             void *user)
{
    char text[ERROR_TEXT_BYTES];
    struct certificate_file file;
    char *path = cert_files_path(files->directory, name, ".crt");
    bool good = certificate_file_read(path, &file, text) == ERR_OK;
    mem_free(path);
    if (!good) return CLI_OK;
    good = file.certificate_count == 1 && file.certificates[0]->uses == uses &&
           strcmp(file.certificates[0]->common_name, name) == 0;
    int exit_code = good ? visit(user, file.certificates[0]) : CLI_OK;
    certificate_file_free(&file);
    return exit_code;
}

int cert_files_for_each(const struct cert_files *files, unsigned uses, cert_files_visitor *visit, void *user)
{
    struct os_disk disk;
    struct name_list list = {0};
    os_disk_init(&disk);
    enum error error = disk_list(&disk.port, files->directory, list_certificate, &list);
    int exit_code = error == ERR_OK ? CLI_OK : cli_fail_with(files->json, error, "%s", disk.port.error_text);
    os_disk_destroy(&disk);
    for (size_t i = 0; i < list.count; i++) {
        if (exit_code == CLI_OK) exit_code = visit_certificate(files, list.items[i], uses, visit, user);
        mem_free(list.items[i]);
    }
    mem_free(list.items);
    return exit_code;
}

/* ---- the CA ---- */

int cert_files_open(struct cert_files *files)
{
    char text[ERROR_TEXT_BYTES];
    char *certificate = cert_files_path(files->directory, CERT_FILES_CA, ".crt");
    char *key = cert_files_path(files->directory, CERT_FILES_CA, ".key");
    int exit_code = CLI_OK;
    files->ca = (struct certificate_pair){0};
    if (!cert_file_exists(certificate)) {
        exit_code =
            cli_fail_with(files->json, ERR_NO_FILE, "%s not found; create a CA with `coracle cert init --cert-dir=%s`",
                          certificate, shell_word_of(files->directory).text);
    } else if (!cert_file_exists(key)) {
        exit_code = cli_fail_with(files->json, ERR_NO_FILE,
                                  "the CA key %s is missing, so nothing can be signed; put it back, "
                                  "or create a new CA in a different --cert-dir",
                                  key);
    } else {
        enum error error = certificate_pair_read(certificate, key, &files->ca, text);
        if (error != ERR_OK) exit_code = cli_fail_with(files->json, error, "%s", text);
    }
    mem_free(certificate);
    mem_free(key);
    return exit_code;
}

/* Issues the self-signed CA certificate, and stores it in files->ca. A renewed CA keeps its name and key, so the
   certificates that it has signed stay valid. */
static int issue_ca_certificate(struct cert_files *files, struct cert_result *out)
{
    char text[ERROR_TEXT_BYTES], name[CERTIFICATE_NAME_CHARACTERS_MAX + 1];
    struct certificate_file left = {0};
    struct certificate_pair old = files->ca;
    char *key_path = cert_files_path(files->directory, CERT_FILES_CA, ".key");
    /* The date tells an old CA from a new one, and the random number tells apart two clusters of the same day. */
    char date[CERTIFICATE_DATE_BYTES];
    uint32_t number;
    os_random(&number, sizeof number);
    certificate_format_date(files->now_s, date);
    snprintf(name, sizeof name, "Coracle CA %.10s %08x", date, number);
    int exit_code = old.key == NULL ? read_orphaned_key(files, key_path, &left) : CLI_OK;
    if (exit_code == CLI_OK) {
        struct certificate_request request = {.common_name = old.key != NULL ? old.certificate->common_name : name,
                                              .uses = CERTIFICATE_CA,
                                              .now_s = files->now_s,
                                              .days = CERT_FILES_CA_DAYS,
                                              .key = old.key != NULL ? old.key : left.key};
        enum error error = certificate_create(&request, NULL, &files->ca, text);
        if (error == ERR_OK && request.key == NULL) {
            error = certificate_write_key(files->ca.key, key_path, false, text);
        }
        if (error == ERR_OK) error = certificate_write(files->ca.certificate, out->path, old.key != NULL, text);
        if (error != ERR_OK) exit_code = cli_fail_with(files->json, error, "%s", text);
        out->outcome = old.key != NULL ? CERT_RENEWED : CERT_MADE;
        certificate_pair_free(&old);
    }
    certificate_file_free(&left);
    mem_free(key_path);
    return exit_code;
}

/* Checks that the CA can be renewed. The new CA certificate must have the same subject, and issue_ca_certificate can
   only create a self-signed one whose subject is a common name. A CA from another tool might fail this check. */
static int check_ca_renewable(const struct cert_files *files, const char *path)
{
    char subject[ERROR_TEXT_BYTES];
    struct certificate *old;
    int exit_code = read_existing_certificate(files, path, &old);
    if (exit_code != CLI_OK) return exit_code;
    if (old == NULL) return cli_fail_with(files->json, ERR_NO_FILE, "%s was removed while this command ran", path);
    snprintf(subject, sizeof subject, "CN=%s", old->common_name);
    if (!old->is_self_signed || strcmp(old->subject, subject) != 0) {
        exit_code = cli_fail_with(files->json, ERR_CONFIG,
                                  "%s was created by another tool; renew it with that tool, and then renew the other "
                                  "certificates with `coracle cert node|client NAME --renew --cert-dir=%s`",
                                  path, shell_word_of(files->directory).text);
    }
    certificate_free(old);
    return exit_code;
}

static int create_cert_directory(const struct cert_files *files)
{
    struct os_disk disk;
    os_disk_init(&disk);
    enum error error = disk_make_directories(&disk.port, files->directory);
    int exit_code = error == ERR_OK ? CLI_OK : cli_fail_with(files->json, error, "%s", disk.port.error_text);
    os_disk_destroy(&disk);
    return exit_code;
}

int cert_files_create(struct cert_files *files, struct cert_result *out)
{
    files->ca = (struct certificate_pair){0};
    *out = (struct cert_result){.path = cert_files_path(files->directory, CERT_FILES_CA, ".crt")};
    bool is_new = !cert_file_exists(out->path);
    int exit_code = is_new ? create_cert_directory(files) : cert_files_open(files);
    bool is_late = exit_code == CLI_OK && !is_new && files->renew &&
                   files->ca.certificate->end_s < files->now_s + (int64_t)files->days * DAY_S;
    if (is_late) exit_code = check_ca_renewable(files, out->path);
    if (exit_code == CLI_OK && (is_new || is_late)) exit_code = issue_ca_certificate(files, out);
    if (exit_code == CLI_OK) out->certificate = certificate_of_x509(files->ca.certificate->x509);
    if (exit_code != CLI_OK) cert_result_free(out);
    return exit_code;
}
