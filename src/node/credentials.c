#include "node/credentials.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "node/join_token.h"
#include "os/keys.h"

#define SECRET_FILE_BYTES_MAX 4096u
/* The length of a join token of release 0.4, which had only hexadecimal digits. */
#define TOKEN_OF_0_4_BYTES 32u

static bool is_ascii_whitespace(uint8_t c)
{
    return c == ' ' || (c >= '\t' && c <= '\r');
}

/* Removes what editors and shells put around a value: whitespace, and a byte order mark. */
static struct bytes trim_credential(struct bytes text)
{
    if (text.size >= 3 && memcmp(text.data, "\xef\xbb\xbf", 3) == 0) text = bytes_of(text.data + 3, text.size - 3);
    while (text.size > 0 && is_ascii_whitespace(text.data[0])) text = bytes_of(text.data + 1, text.size - 1);
    while (text.size > 0 && is_ascii_whitespace(text.data[text.size - 1])) text.size--;
    return text;
}

static bool has_raft_state(const struct config *config)
{
    return config->raft_state_file != NULL && access(config->raft_state_file, F_OK) == 0;
}

/* The secret is the first line of the file that isn't blank. */
static enum error load_cluster_secret(const struct config *config, struct credentials *out,
                                      char text[static ERROR_TEXT_BYTES])
{
    const char *path = config_text(config, SETTING_CLUSTER_SECRET_FILE);
    if (path == NULL) return ERR_OK;

    uint8_t content[SECRET_FILE_BYTES_MAX];
    FILE *file = fopen(path, "re");
    size_t size = file != NULL ? fread(content, 1, sizeof content, file) : 0;
    if (file == NULL || ferror(file)) {
        snprintf(text, ERROR_TEXT_BYTES, "cluster_secret_file: can't be read: %.500s: %s", path, strerror(errno));
        if (file != NULL) fclose(file);
        return ERR_CONFIG;
    }
    fclose(file);

    struct bytes rest = trim_credential(bytes_of(content, size));
    size_t line_bytes = 0;
    while (line_bytes < rest.size && rest.data[line_bytes] != '\n' && rest.data[line_bytes] != '\r') line_bytes++;
    struct bytes secret = trim_credential(bytes_of(rest.data, line_bytes));
    if (secret.size < CLUSTER_SECRET_BYTES_MIN) {
        snprintf(text, ERROR_TEXT_BYTES,
                 "cluster_secret_file: the secret in %.500s is shorter than %u characters, so it could be guessed; "
                 "make one with `openssl rand -hex 32`, and give it to all nodes%s",
                 path, CLUSTER_SECRET_BYTES_MIN,
                 has_raft_state(config)
                     ? ". Keep their data: members know each other by their keys, not by the old secret"
                     : "");
        return ERR_CONFIG;
    }
    out->secret = os_key_of_text(secret);
    out->has_secret = true;
    return ERR_OK;
}

static enum error load_join_token(const struct config *config, struct credentials *out,
                                  char text[static ERROR_TEXT_BYTES])
{
    const char *given = config_text(config, SETTING_JOIN_TOKEN);
    if (given == NULL) return ERR_OK;

    struct bytes token = trim_credential(bytes_of_string(given));
    out->has_join_token = join_token_parse(token, &out->token);
    if (out->has_join_token) return ERR_OK;

    /* A member may still have the token with which it joined under 0.4. */
    bool is_of_0_4 =
        token.size == TOKEN_OF_0_4_BYTES && strspn((const char *)token.data, "0123456789abcdef") == token.size;
    if (is_of_0_4 && has_raft_state(config)) return ERR_OK;

    snprintf(text, ERROR_TEXT_BYTES,
             "join_token: is incomplete, mistyped, or from another release; copy the whole word that `coracle member "
             "add` printed, which begins with " JOIN_TOKEN_PREFIX ". A node that has joined needs no token");
    return ERR_CONFIG;
}

enum error credentials_load(const struct config *config, struct credentials *out, char text[static ERROR_TEXT_BYTES])
{
    *out = (struct credentials){0};
    enum error error = load_join_token(config, out, text);
    return error == ERR_OK ? load_cluster_secret(config, out, text) : error;
}
