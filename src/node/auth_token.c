#include "node/auth_token.h"

#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "node/settings.h"

#define TTL_DEFAULT_MS 300000u
#define TTL_MAX_MS (UINT64_C(366) * 24 * 3600 * 1000)

enum { METHOD, PRIVATE_KEY, PUBLIC_KEY, TTL, OPTION_COUNT };
static const char *const jwt_option_names[OPTION_COUNT] = {"sign-method", "priv-key", "pub-key", "ttl"};

/* Stores the value of "name=value". Returns false, with `text`, if the option isn't known or comes twice. */
static bool parse_jwt_option(char *option, const char *values[OPTION_COUNT], char text[static ERROR_TEXT_BYTES])
{
    char *equals = strchr(option, '=');
    if (equals != NULL) *equals = 0;
    for (size_t i = 0; equals != NULL && i < OPTION_COUNT; i++) {
        if (strcmp(option, jwt_option_names[i]) != 0 || values[i] != NULL) continue;
        values[i] = equals + 1;
        return true;
    }
    snprintf(text, ERROR_TEXT_BYTES,
             "auth_token: \"%.200s\" isn't one of sign-method=, priv-key=, pub-key= and ttl=, each of them once",
             option);
    return false;
}

static enum error open_jwt_signer(const char *const values[OPTION_COUNT], struct os_signer **out,
                                  char text[static ERROR_TEXT_BYTES])
{
    uint64_t ttl_ms = TTL_DEFAULT_MS;
    if (values[METHOD] == NULL) {
        snprintf(text, ERROR_TEXT_BYTES, "auth_token: jwt needs sign-method=, for example RS256");
        return ERR_CONFIG;
    }
    if (values[TTL] != NULL && !settings_parse_duration(values[TTL], TTL_MAX_MS, &ttl_ms)) {
        snprintf(text, ERROR_TEXT_BYTES, "auth_token: ttl=%.100s isn't a valid duration; write it as 10m", values[TTL]);
        return ERR_CONFIG;
    }
    char why[ERROR_TEXT_BYTES] = "";
    *out =
        os_signer_new(values[METHOD], values[PRIVATE_KEY], values[PUBLIC_KEY], (time_ns)ttl_ms * TIME_NS_PER_MS, why);
    if (*out == NULL) snprintf(text, ERROR_TEXT_BYTES, "auth_token: %.700s", why);
    return *out != NULL ? ERR_OK : ERR_CONFIG;
}

enum error credentials_open_jwt_signer(const char *setting, struct os_signer **out, char text[static ERROR_TEXT_BYTES])
{
    *out = NULL;
    if (strcmp(setting, "simple") == 0) return ERR_OK;
    if (strncmp(setting, "jwt,", 4) != 0) {
        snprintf(text, ERROR_TEXT_BYTES, "auth_token: \"%.200s\" is neither simple nor jwt,sign-method=…", setting);
        return ERR_CONFIG;
    }
    char *copy = mem_copy_string(setting + 4), *rest = copy, *option;
    const char *values[OPTION_COUNT] = {NULL};
    enum error error = ERR_OK;
    while (error == ERR_OK && (option = strsep(&rest, ",")) != NULL) {
        if (!parse_jwt_option(option, values, text)) error = ERR_CONFIG;
    }
    if (error == ERR_OK) error = open_jwt_signer(values, out, text);
    mem_free(copy);
    return error;
}
