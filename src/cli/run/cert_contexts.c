#include "cli/run/cert_contexts.h"

#include <errno.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/shell_word.h"
#include "cli/client_context.h"
#include "client/endpoints.h"
#include "os/file.h"
#include "os/text_file.h"
#include "replog/configuration/configuration.h"

static void append_member_endpoints(const struct configuration *members, struct buffer *out)
{
    for (uint32_t i = 0; i < members->count && i < CLIENT_ENDPOINTS_MAX; i++) {
        const struct member_urls *urls = &members->items[i].client_urls;
        if (urls->count == 0) continue;
        char address[ADDRESS_TEXT_BYTES];
        address_format(address, sizeof address, urls->items[0].host, urls->items[0].port);
        buffer_append_format(out, "%shttps://%s", out->size > 0 ? "," : "", address);
    }
}

char *cert_contexts_endpoints(const struct cert_files *files, const struct configuration *members,
                              char why[static ERROR_TEXT_BYTES])
{
    struct buffer listed = {0}, problems = {0};
    struct client_context root = {0};
    char *path = cert_files_path(files->directory, CERT_FILES_ADMINISTRATOR, CLIENT_CONTEXT_SUFFIX), *endpoints = NULL;
    if (members != NULL) append_member_endpoints(members, &listed);
    if (listed.size > 0) {
        endpoints = mem_copy_string(buffer_string(&listed));
    } else if (client_context_read(path, &root, &problems)) {
        endpoints = mem_copy_string(root.endpoints);
    } else {
        struct bytes reason = access(path, F_OK) == 0 ? text_file_first_line(buffer_bytes(&problems))
                                                      : bytes_of_string("the members' client addresses are unknown");
        text_format(why, ERROR_TEXT_BYTES,
                    "%.*s; list the members with their api_url in cluster.json, and run `coracle cert init "
                    "--cluster-config-path=cluster.json --cert-dir=%s`",
                    (int)reason.size, (const char *)reason.data, shell_word_of(files->directory).text);
    }
    client_context_free(&root);
    buffer_free(&listed);
    buffer_free(&problems);
    mem_free(path);
    return endpoints;
}

/* Appends all certificates of DIR/NAME.crt. Returns the first one in *first, unless that is NULL. */
static enum error append_certificates(const struct cert_files *files, const char *name, struct buffer *out,
                                      struct certificate **first, char *text)
{
    struct certificate_file file;
    char *path = cert_files_path(files->directory, name, ".crt");
    enum error error = certificate_file_read(path, &file, text);
    if (error == ERR_OK) {
        for (size_t i = 0; i < file.certificate_count; i++) certificate_append_pem(file.certificates[i], out);
        if (file.certificate_count == 0) error = error_format(text, ERR_CORRUPT_FILE, "%s has no certificate", path);
        if (error == ERR_OK && first != NULL) *first = certificate_of_x509(file.certificates[0]->x509);
        certificate_file_free(&file);
    }
    mem_free(path);
    return error;
}

static enum error append_client_key(const struct cert_files *files, const char *name, const struct client_context *old,
                                    const struct certificate *certificate, struct buffer *out, char *text)
{
    struct certificate_file file;
    char *path = cert_files_path(files->directory, name, ".key");
    enum error error = certificate_file_read(path, &file, text);
    if (error == ERR_NO_FILE && old->key != NULL)
        error = client_context_parse_pem(old, CERTIFICATE_PART_KEY, &file, text);
    if (error == ERR_OK) {
        if (file.key == NULL || !certificate_has_key(certificate, file.key) ||
            !certificate_append_key_pem(file.key, out))
            error = error_format(text, ERR_NOT_FOUND, "%s isn't the key of the certificate", path);
        certificate_file_free(&file);
    }
    mem_free(path);
    return error == ERR_OK ? ERR_OK : ERR_NOT_FOUND;
}

enum error cert_contexts_write(const struct cert_files *files, const char *name, const char *endpoints, char **path,
                               char text[static ERROR_TEXT_BYTES])
{
    struct buffer ca = {0}, chain = {0}, key = {0}, content = {0}, ignored = {0};
    struct certificate *certificate = NULL;
    struct client_context old;
    *path = cert_files_path(files->directory, name, CLIENT_CONTEXT_SUFFIX);
    if (!client_context_read(*path, &old, &ignored)) client_context_free(&old);

    enum error error = append_certificates(files, CERT_FILES_CA, &ca, NULL, text);
    if (error == ERR_OK) error = append_certificates(files, name, &chain, &certificate, text);
    if (error == ERR_OK) error = append_client_key(files, name, &old, certificate, &key, text);
    if (error == ERR_OK) {
        const struct client_context context = {.endpoints = endpoints,
                                               .user = old.user,
                                               .password_file = old.password_file,
                                               .ca = buffer_string(&ca),
                                               .certificate = buffer_string(&chain),
                                               .key = buffer_string(&key)};
        buffer_append_string(&content, "# A context for Coracle. It has a private key. `coracle cert` rewrites it.\n");
        client_context_format(&context, &content);
        if (!os_file_write(*path, buffer_bytes(&content), 0600, OS_FILE_DURABLE | OS_FILE_EXACT_MODE))
            error = error_format(text, ERR_IO, "%s can't be written: %s", *path, strerror(errno));
    }

    struct buffer *buffers[] = {&ca, &chain, &key, &content, &ignored};
    for (size_t i = 0; i < ARRAY_COUNT(buffers); i++) buffer_free(buffers[i]);
    certificate_free(certificate);
    client_context_free(&old);
    return error;
}
