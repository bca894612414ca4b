#include "backup/target_name.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "backup/storage/aws_config.h"

static bool is_in_container(void)
{
    return getenv("KUBERNETES_SERVICE_HOST") != NULL || access("/.dockerenv", F_OK) == 0 ||
           access("/run/.containerenv", F_OK) == 0;
}

/* Bucket names are globally unique only at Amazon. Invalid settings are ignored here, since target_open reports
   them. */
static void append_s3_server(struct buffer *name)
{
    struct aws_config config;
    struct aws_url url;
    bool is_custom = false;
    char text[ERROR_TEXT_BYTES];
    if (aws_config_load(&config, text) == ERR_OK &&
        aws_config_endpoint(&config, AWS_SERVICE_S3, &url, &is_custom, text) == ERR_OK && is_custom) {
        buffer_append_format(name, "%c%s%s", BACKUP_TARGET_SERVER_SEPARATOR, url.host, url.port);
    }
    aws_config_free(&config);
}

const char *backup_target_name(const char *location, char out[static BACKUP_TARGET_BYTES])
{
    char host[HOST_NAME_MAX + 1] = "", directory[PATH_MAX] = "";
    struct buffer name = {0};
    if (strstr(location, "://") == NULL) {
        if (!is_in_container() && gethostname(host, sizeof host - 1) == 0) buffer_append_format(&name, "%s:", host);
        if (location[0] != '/' && getcwd(directory, sizeof directory) != NULL)
            buffer_append_format(&name, "%s/", directory);
    }
    buffer_append_string(&name, location);
    while (name.size > 1 && name.data[name.size - 1] == '/') name.size--;
    if (strncmp(location, "s3://", strlen("s3://")) == 0) append_s3_server(&name);

    snprintf(out, BACKUP_TARGET_BYTES, "%.*s", (int)name.size, (const char *)name.data);
    buffer_free(&name);
    return out;
}
