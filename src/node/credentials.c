#include "node/credentials.h"

#include <errno.h>
#include <unistd.h>

#include "base/mem.h"
#include "os/crypto/crypto.h"
#include "os/text_file.h"
#include "replog/join/join_token.h"

#define SECRET_FILE_BYTES_MAX 4096u

/* Strips surrounding whitespace, and a leading byte order mark. */
static struct bytes trim_credential(struct bytes text)
{
    if (text.size >= 3 && memcmp(text.data, "\xef\xbb\xbf", 3) == 0) text = bytes_of(text.data + 3, text.size - 3);
    return bytes_trim(text, " \t\n\v\f\r");
}

static bool has_raft_state(const struct config *config)
{
    return config->raft_state_file != NULL && access(config->raft_state_file, F_OK) == 0;
}

/* Reads the beginning of a file. `setting` is for the message. */
static enum error read_secret_file(const char *setting, const char *path, struct buffer *out,
                                   char text[static ERROR_TEXT_BYTES])
{
    if (text_file_read(path, 0, SECRET_FILE_BYTES_MAX - 1, out) || errno == EFBIG) return ERR_OK;
    return error_format(text, ERR_CONFIG, "%s: can't be read: %.500s: %s", setting, path, strerror(errno));
}

static enum error copy_root_password(const char *path, struct bytes password,
                                     char out[static ROOT_PASSWORD_BYTES_MAX + 1], char text[static ERROR_TEXT_BYTES])
{
    if (password.size > 0 && memchr(password.data, 0, password.size) != NULL)
        return error_format(text, ERR_CONFIG, "root_password_file: %.500s " TEXT_FILE_HAS_ZERO_BYTE, path);
    if (password.size == 0 || password.size > ROOT_PASSWORD_BYTES_MAX) {
        return error_format(text, ERR_CONFIG,
                            "root_password_file: the first line of %.500s must be a password of 1 to %u bytes; "
                            "generate one with `openssl rand -hex 16`",
                            path, ROOT_PASSWORD_BYTES_MAX);
    }
    memcpy(out, password.data, password.size);
    out[password.size] = '\0';
    return ERR_OK;
}

/* Whitespace is part of the password, as in the --password-file of client commands. */
enum error credentials_load_root_password(const struct config *config, char out[static ROOT_PASSWORD_BYTES_MAX + 1],
                                          char text[static ERROR_TEXT_BYTES])
{
    const char *path = config->root_password_file;
    out[0] = '\0';
    if (path == NULL) return ERR_OK;

    struct buffer content = {0};
    enum error error = read_secret_file("root_password_file", path, &content, text);
    if (error == ERR_OK) error = copy_root_password(path, text_file_first_line(buffer_bytes(&content)), out, text);
    buffer_free(&content);
    return error;
}

/* The cluster secret is the first nonblank line of its file. */
static enum error derive_cluster_secret(const struct config *config, struct bytes content, struct node_credentials *out,
                                        char text[static ERROR_TEXT_BYTES])
{
    const char *path = config->cluster_secret_file;
    struct bytes secret = trim_credential(text_file_first_line(trim_credential(content)));
    if (secret.size < CLUSTER_SECRET_BYTES_MIN) {
        return error_format(
            text, ERR_CONFIG,
            "cluster_secret_file: the secret in %.500s is shorter than %u characters and could be guessed; "
            "generate one with `openssl rand -hex 32`, and give it to all nodes%s",
            path, CLUSTER_SECRET_BYTES_MIN,
            has_raft_state(config)
                ? ". Keep their data: existing members authenticate each other by key, not by the secret"
                : "");
    }
    out->secret = os_key_derive(secret);
    out->has_secret = true;
    return ERR_OK;
}

static enum error load_cluster_secret(const struct config *config, struct node_credentials *out,
                                      char text[static ERROR_TEXT_BYTES])
{
    if (config->cluster_secret_file == NULL) return ERR_OK;

    struct buffer content = {0};
    enum error error = read_secret_file("cluster_secret_file", config->cluster_secret_file, &content, text);
    if (error == ERR_OK) error = derive_cluster_secret(config, buffer_bytes(&content), out, text);
    buffer_free(&content);
    return error;
}

static enum error load_join_token(const struct config *config, struct node_credentials *out,
                                  char text[static ERROR_TEXT_BYTES])
{
    const char *given = config->join_token;
    if (given == NULL) return ERR_OK;

    struct bytes token = trim_credential(bytes_of_string(given));
    out->has_join_token = join_token_parse(token, &out->token);
    if (out->has_join_token) return ERR_OK;

    return error_format(
        text, ERR_CONFIG,
        "join_token: is truncated, mistyped, or from another release; copy the complete join token printed by "
        "`coracle member add`, which begins with " JOIN_TOKEN_PREFIX
        ". A node that has already joined needs no join token");
}

enum error credentials_load(const struct config *config, struct node_credentials *out,
                            char text[static ERROR_TEXT_BYTES])
{
    *out = (struct node_credentials){0};
    enum error error = load_join_token(config, out, text);
    if (error == ERR_OK) error = credentials_load_root_password(config, out->root_password, text);
    return error == ERR_OK ? load_cluster_secret(config, out, text) : error;
}

/* ---- the JWT signing key ---- */

#define TTL_DEFAULT_MS 300000u
#define TTL_MAX_MS (UINT64_C(366) * 24 * 3600 * 1000)

enum { METHOD, PRIVATE_KEY, PUBLIC_KEY, TTL, OPTION_COUNT };
static const char *const jwt_option_names[OPTION_COUNT] = {"sign-method", "priv-key", "pub-key", "ttl"};

/* Stores the value of a "name=value" option. Returns ERR_CONFIG, with a message in `text`, if the option is unknown or
   repeated. */
static enum error parse_jwt_option(char *option, const char *values[OPTION_COUNT], char text[static ERROR_TEXT_BYTES])
{
    char *equals = strchr(option, '=');
    if (equals != NULL) *equals = 0;
    for (size_t i = 0; equals != NULL && i < OPTION_COUNT; i++) {
        if (strcmp(option, jwt_option_names[i]) != 0 || values[i] != NULL) continue;
        values[i] = equals + 1;
        return ERR_OK;
    }
    return error_format(
        text, ERR_CONFIG,
        "auth_token: unknown or repeated option \"%.200s\"; the options are sign-method=, priv-key=, pub-key= "
        "and ttl=",
        option);
}

static enum error open_jwt_signer(const char *const values[OPTION_COUNT], struct os_signer **out,
                                  char text[static ERROR_TEXT_BYTES])
{
    uint64_t ttl_ms = TTL_DEFAULT_MS;
    if (values[METHOD] == NULL) {
        return error_format(text, ERR_CONFIG, "auth_token: jwt needs sign-method=, for example RS256");
    }
    if (values[TTL] != NULL && !settings_parse_duration(values[TTL], TTL_MAX_MS, &ttl_ms)) {
        return error_format(text, ERR_CONFIG, "auth_token: ttl=%.100s isn't a valid duration; use a value such as 10m",
                            values[TTL]);
    }
    char why[ERROR_TEXT_BYTES] = "";
    *out =
        os_signer_new(values[METHOD], values[PRIVATE_KEY], values[PUBLIC_KEY], (time_ns)ttl_ms * TIME_NS_PER_MS, why);
    return *out != NULL ? ERR_OK : error_format(text, ERR_CONFIG, "auth_token: %.700s", why);
}

enum error credentials_open_jwt_signer(const char *setting, struct os_signer **out, char text[static ERROR_TEXT_BYTES])
{
    *out = NULL;
    if (strcmp(setting, "simple") == 0) return ERR_OK;
    if (strncmp(setting, "jwt,", 4) != 0) {
        return error_format(text, ERR_CONFIG, "auth_token: \"%.200s\" is neither simple nor jwt,sign-method=…",
                            setting);
    }
    char *copy = mem_copy_string(setting + 4), *rest = copy, *option;
    const char *values[OPTION_COUNT] = {NULL};
    enum error error = ERR_OK;
    while (error == ERR_OK && (option = strsep(&rest, ",")) != NULL) {
        error = parse_jwt_option(option, values, text);
    }
    /* As in etcd, an empty option is unset. Templates write "priv-key=" for a node that only verifies tokens. */
    for (size_t i = 0; i < OPTION_COUNT; i++) {
        if (values[i] != NULL && values[i][0] == '\0') values[i] = NULL;
    }
    if (error == ERR_OK) error = open_jwt_signer(values, out, text);
    mem_free(copy);
    return error;
}
