#include "node/admission.h"

#include <errno.h>
#include <stdio.h>

#include "os/keys.h"

#define SECRET_BYTES_MAX 4096u

/* Reads the first line of a file. */
static enum error read_secret(const char *path, struct private_key *out, char text[static ERROR_TEXT_BYTES])
{
    char secret[SECRET_BYTES_MAX];
    FILE *file = fopen(path, "re");
    bool got = file != NULL && fgets(secret, sizeof secret, file) != NULL;
    if (file == NULL || ferror(file)) {
        snprintf(text, ERROR_TEXT_BYTES, "cluster_secret_file: can't be read: %.500s: %s", path, strerror(errno));
        if (file != NULL) fclose(file);
        return ERR_CONFIG;
    }
    fclose(file);
    struct bytes line = bytes_of(secret, got ? strcspn(secret, "\r\n") : 0);
    if (line.size < ADMISSION_SECRET_BYTES_MIN) {
        snprintf(text, ERROR_TEXT_BYTES,
                 "cluster_secret_file: the first line of %.500s is shorter than %u bytes; make a secret with: "
                 "openssl rand -hex 32",
                 path, ADMISSION_SECRET_BYTES_MIN);
        return ERR_CONFIG;
    }
    *out = os_key_of_text(line);
    return ERR_OK;
}

enum error admission_read(const struct config *config, struct admission *out, char text[static ERROR_TEXT_BYTES])
{
    const char *path = config_text(config, SETTING_CLUSTER_SECRET_FILE);
    const char *token = config_text(config, SETTING_JOIN_TOKEN);
    *out = (struct admission){.has_secret = path != NULL, .has_token = token != NULL};
    if (token != NULL) out->token.key = os_key_of_text(bytes_of_string(token));
    return path != NULL ? read_secret(path, &out->secret, text) : ERR_OK;
}
