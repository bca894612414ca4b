#include "cli/credentials.h"

#include <stdlib.h>

#include "base/types.h"
#include "cli/cli.h"
#include "cli/password.h"

static const char *getenv_nonempty(const char *name)
{
    const char *value = getenv(name);
    return value != NULL && value[0] != '\0' ? value : NULL;
}

struct credentials_options credentials_options_default(void)
{
    struct credentials_options options = {0};
    options.from[CREDENTIALS_CORACLE].user = getenv_nonempty("CORACLE_USER");
    options.from[CREDENTIALS_CORACLE].password = getenv_nonempty("CORACLE_PASSWORD");
    options.from[CREDENTIALS_CORACLE].password_file = getenv_nonempty("CORACLE_PASSWORD_FILE");
    options.from[CREDENTIALS_CORACLE].token = getenv_nonempty("CORACLE_AUTH_JWT_TOKEN");
    options.from[CREDENTIALS_ETCDCTL].user = getenv_nonempty("ETCDCTL_USER");
    options.from[CREDENTIALS_ETCDCTL].password = getenv_nonempty("ETCDCTL_PASSWORD");
    options.from[CREDENTIALS_ETCDCTL].password_file = getenv_nonempty("ETCDCTL_PASSWORD_FILE");
    options.from[CREDENTIALS_ETCDCTL].token = getenv_nonempty("ETCDCTL_AUTH_JWT_TOKEN");
    return options;
}

/* The beginnings of the names in messages. */
static const char *const prefixes[] = {"--", "CORACLE_", "ETCDCTL_"};

static const char *credential_source_name(int source, const char *flag, const char *variable_end)
{
    return source == CREDENTIALS_FLAGS ? flag : variable_end;
}

static bool reject_conflicting_credentials(int source, const char *flag, const char *variable_end,
                                           const char *other_flag, const char *other_end, struct buffer *problem)
{
    buffer_append_format(problem, "give only one of %s%s and %s%s", prefixes[source],
                         credential_source_name(source, flag, variable_end), prefixes[source],
                         credential_source_name(source, other_flag, other_end));
    return false;
}

bool credentials_choose(const struct credentials_options *options, struct credentials_choice *out,
                        struct buffer *problem)
{
    int who = 0, secret = 0;
    *out = (struct credentials_choice){0};
    while (who < CREDENTIALS_SOURCE_COUNT && options->from[who].user == NULL && options->from[who].token == NULL) who++;
    while (secret < CREDENTIALS_SOURCE_COUNT && options->from[secret].password == NULL &&
           options->from[secret].password_file == NULL) {
        secret++;
    }
    const char *user = who < CREDENTIALS_SOURCE_COUNT ? options->from[who].user : NULL;
    const char *token = who < CREDENTIALS_SOURCE_COUNT ? options->from[who].token : NULL;
    if (user != NULL && token != NULL)
        return reject_conflicting_credentials(who, "user", "USER", "auth-jwt-token", "AUTH_JWT_TOKEN", problem);
    if (secret == CREDENTIALS_FLAGS && user == NULL) {
        buffer_append_string(problem, "--password and --password-file belong to --user, which is missing");
        return false;
    }
    if (token != NULL) {
        out->token = token;
        if (who == CREDENTIALS_FLAGS) out->exposed = "--auth-jwt-token";
        return true;
    }
    if (user == NULL || user[0] == '\0') return true;
    out->user = bytes_of_string(user);
    const char *colon = strchr(user, ':');
    if (colon != NULL && secret > who) {
        out->user.size = (size_t)(colon - user);
        out->password = colon + 1;
        if (who == CREDENTIALS_FLAGS) out->exposed = "--user";
        if (out->user.size > 0) return true;
        buffer_append_format(problem, "%s%s: there is no name before the colon", prefixes[who],
                             credential_source_name(who, "user", "USER"));
        return false;
    }
    if (secret == CREDENTIALS_SOURCE_COUNT) return true;
    out->password = options->from[secret].password;
    out->password_file = options->from[secret].password_file;
    if (secret == CREDENTIALS_FLAGS && out->password != NULL) out->exposed = "--password";
    if (out->password == NULL || out->password_file == NULL) return true;
    return reject_conflicting_credentials(secret, "password", "PASSWORD", "password-file", "PASSWORD_FILE", problem);
}

bool credentials_find(const struct credentials_options *options, struct session_credentials *out)
{
    static struct {
        bool warned;
        struct buffer user;     /* with a zero byte at the end */
        struct buffer password; /* with a zero byte at the end; empty if it wasn't read yet */
    } kept;
    struct credentials_choice choice;
    struct buffer problem = {0};
    *out = (struct session_credentials){0};
    bool good = credentials_choose(options, &choice, &problem);
    if (!good) cli_fail(CLI_USAGE, "%.*s", (int)problem.size, (const char *)problem.data);
    buffer_free(&problem);
    if (!good) return false;
    if (choice.exposed != NULL && !kept.warned) {
        password_warn(choice.exposed,
                      choice.token != NULL ? "CORACLE_AUTH_JWT_TOKEN" : "--password-file or CORACLE_PASSWORD");
        kept.warned = true;
    }
    out->token = choice.token;
    if (choice.user.data == NULL) return true;

    bool same =
        kept.user.size == choice.user.size + 1 && memcmp(kept.user.data, choice.user.data, choice.user.size) == 0;
    if (!same) {
        buffer_clear(&kept.user);
        buffer_append(&kept.user, choice.user.data, choice.user.size);
        buffer_append_byte(&kept.user, '\0');
        buffer_clear(&kept.password);
    }
    out->user = (const char *)kept.user.data;
    if (choice.password == NULL && kept.password.size == 0) {
        good = choice.password_file != NULL
                   ? password_read(choice.password_file, &kept.password)
                   : password_prompt(out->user, false, "--password-file or CORACLE_PASSWORD", &kept.password);
        if (!good) buffer_clear(&kept.password);
    }
    if (choice.password_file != NULL && strcmp(choice.password_file, "-") != 0)
        out->password_file = choice.password_file;
    out->password = choice.password != NULL ? choice.password : (const char *)kept.password.data;
    return good;
}
