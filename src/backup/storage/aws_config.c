#include "backup/storage/aws_config.h"

#include <ctype.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "os/file.h"
#include "os/text_file.h"

#define ALPHANUMERIC "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

struct aws_section {
    enum { SECTION_OTHER, SECTION_PROFILE, SECTION_SERVICES } kind;
    const char *name;
};

/* One setting from an AWS config or credentials file. Each section also gets a setting with an empty name, so that a
   section without settings can be found. */
struct aws_setting {
    struct aws_setting *next;
    enum aws_file file;
    struct aws_section section;
    const char *parent; /* "" unless the setting is nested */
    const char *name, *value;
};

const char *aws_variable(const char *name)
{
    const char *value = getenv(name);
    return value != NULL && value[0] != '\0' ? value : NULL;
}

bool aws_read_file(const char *path, struct buffer *out)
{
    return text_file_read(path, O_NONBLOCK, AWS_FILE_BYTES_MAX, out);
}

static char *trim_characters(char *text, const char *characters)
{
    text += strspn(text, characters);
    for (size_t size = strlen(text); size > 0 && strchr(characters, text[size - 1]) != NULL;) text[--size] = '\0';
    return text;
}

static void strip_trailing_comment(char *value)
{
    for (char *at = value; *at != '\0'; at++) {
        if (isblank((unsigned char)at[0]) && (at[1] == '#' || at[1] == ';')) {
            *at = '\0';
            return;
        }
    }
}

static bool begins_with_word(const char *text, const char *word)
{
    return strncmp(text, word, strlen(word)) == 0 && isblank((unsigned char)text[strlen(word)]);
}

/* `line` begins with '['. */
static struct aws_section parse_section(enum aws_file file, char *line)
{
    char *end = strchr(line, ']');
    if (end == NULL) return (struct aws_section){SECTION_OTHER, ""};
    *end = '\0';
    char *name = trim_characters(line + 1, " \t");
    if (file == AWS_FILE_CREDENTIALS || strcmp(name, "default") == 0)
        return (struct aws_section){SECTION_PROFILE, name};
    if (begins_with_word(name, "profile"))
        return (struct aws_section){SECTION_PROFILE, trim_characters(name + 7, " \t\"'")};
    if (begins_with_word(name, "services"))
        return (struct aws_section){SECTION_SERVICES, trim_characters(name + 8, " \t\"'")};
    return (struct aws_section){SECTION_OTHER, ""};
}

static bool same_section(struct aws_section a, struct aws_section b)
{
    return a.kind == b.kind && strcmp(a.name, b.name) == 0;
}

static struct aws_section profile_section(const struct aws_config *config)
{
    return (struct aws_section){SECTION_PROFILE, config->profile};
}

static void add_setting(struct aws_config *config, struct aws_setting setting)
{
    setting.next = config->settings;
    config->settings = memcpy(arena_alloc(&config->arena, sizeof setting), &setting, sizeof setting);
}

unsigned aws_config_parse(struct aws_config *config, enum aws_file file, struct bytes content)
{
    config->files_hash = bytes_hash(content, config->files_hash + file);
    char *rest = arena_copy(&config->arena, content.data, content.size);

    struct aws_section section = {SECTION_OTHER, ""};
    /* The latest setting without a value; settings that are indented further are nested in it. */
    const char *parent = "";
    size_t parent_indent = 0;
    unsigned malformed_line = 0;
    for (unsigned number = 1; rest != NULL; number++) {
        char *line = strsep(&rest, "\n");
        size_t indent = strspn(line, " \t");
        line = trim_characters(line, " \t\r");
        if (line[0] == '\0' || line[0] == '#' || line[0] == ';') continue;
        if (line[0] == '[') {
            section = parse_section(file, line);
            parent = "";
            add_setting(config, (struct aws_setting){NULL, file, section, "", "", ""});
            continue;
        }

        char *value = line, *name = trim_characters(strsep(&value, "=:"), " \t");
        if (value == NULL || name[0] == '\0') {
            if (malformed_line == 0 && same_section(section, profile_section(config))) malformed_line = number;
            continue;
        }
        /* credential_process is a shell command, so leave any trailing comment for the shell to handle. */
        if (strcasecmp(name, "credential_process") != 0) strip_trailing_comment(value);
        value = trim_characters(value, " \t");
        if (indent <= parent_indent) parent = "";
        if (value[0] != '\0') {
            add_setting(config, (struct aws_setting){NULL, file, section, parent, name, value});
        } else if (parent[0] == '\0') {
            parent = name;
            parent_indent = indent;
        }
    }
    return malformed_line;
}

static const char *find_setting(const struct aws_config *config, enum aws_file files, struct aws_section section,
                                const char *path)
{
    const char *dot = strchr(path, '.'), *name = dot != NULL ? dot + 1 : path;
    size_t parent_size = dot != NULL ? (size_t)(dot - path) : 0;
    for (const struct aws_setting *setting = config->settings; setting != NULL; setting = setting->next) {
        if ((setting->file & files) != 0 && same_section(setting->section, section) &&
            strlen(setting->parent) == parent_size && strncasecmp(setting->parent, path, parent_size) == 0 &&
            strcasecmp(setting->name, name) == 0) {
            return setting->value;
        }
    }
    return NULL;
}

const char *aws_config_get(const struct aws_config *config, enum aws_file files, const char *name)
{
    return find_setting(config, files, profile_section(config), name);
}

const char *aws_config_resolve(const struct aws_config *config, const char *variable, const char *name)
{
    const char *value = aws_variable(variable);
    return value != NULL ? value : aws_config_get(config, AWS_FILE_ANY, name);
}

/* Expands a leading "~/". Returns false if that is needed and there is no home directory. */
static bool expand_home(const char *path, char out[static PATH_MAX])
{
    const char *home = "";
    if (strncmp(path, "~/", 2) == 0) {
        home = aws_variable("HOME");
        path++;
    }
    return home != NULL && snprintf(out, PATH_MAX, "%s%s", home, path) < PATH_MAX;
}

static enum error load_aws_file(struct aws_config *config, enum aws_file file, const char *variable,
                                const char *default_path, char *text)
{
    const char *named = aws_variable(variable);
    char path[PATH_MAX];
    if (!expand_home(named != NULL ? named : default_path, path)) return ERR_OK;

    struct buffer content = {0};
    enum error error = ERR_OK;
    if (aws_read_file(path, &content)) {
        unsigned line = aws_config_parse(config, file, buffer_bytes(&content));
        if (line > 0) error = error_format(text, ERR_CONFIG, "%.200s, line %u: expected NAME = VALUE", path, line);
    } else if (errno != ENOENT && errno != ENOTDIR && (named != NULL || errno != EACCES)) {
        /* An unreadable file is an error, with one exception: EACCES on the default path, since a service often has no
           access to its home directory. */
        error = error_format(text, ERR_CONFIG, "%.200s can't be read: %s; check %s", path, strerror(errno), variable);
    }
    buffer_free(&content);
    return error;
}

enum error aws_config_load(struct aws_config *out, char *text)
{
    const char *named = aws_variable("AWS_PROFILE");
    if (named == NULL) named = aws_variable("AWS_DEFAULT_PROFILE");
    *out = (struct aws_config){.profile = named != NULL ? named : "default"};

    enum error error = load_aws_file(out, AWS_FILE_CONFIG, "AWS_CONFIG_FILE", "~/.aws/config", text);
    if (error != ERR_OK) return error;
    error = load_aws_file(out, AWS_FILE_CREDENTIALS, "AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials", text);
    if (error != ERR_OK) return error;

    if (strcmp(out->profile, "default") == 0 || aws_config_get(out, AWS_FILE_ANY, "") != NULL) return ERR_OK;
    return error_format(text, ERR_CONFIG,
                        "the AWS profile %.100s doesn't exist; check AWS_PROFILE, AWS_CONFIG_FILE and "
                        "AWS_SHARED_CREDENTIALS_FILE",
                        out->profile);
}

void aws_config_free(struct aws_config *config)
{
    arena_free(&config->arena);
}

bool aws_is_region_name(const char *name)
{
    size_t size = strspn(name, ALPHANUMERIC "-_.");
    return size > 0 && size < AWS_REGION_BYTES && name[size] == '\0';
}

enum error aws_config_region(const struct aws_config *config, char out[static AWS_REGION_BYTES], char *text)
{
    const char *region = aws_variable("AWS_REGION");
    if (region == NULL) region = aws_config_resolve(config, "AWS_DEFAULT_REGION", "region");
    if (region == NULL) region = "us-east-1";
    if (!aws_is_region_name(region)) {
        return error_format(text, ERR_CONFIG,
                            "AWS_REGION, or the profile's region, must be the name of a region, such as eu-west-1");
    }
    strcpy(out, region);
    return ERR_OK;
}

/* Copies `size` characters from *rest to the zeroed `out`, and advances *rest. Returns false if they don't fit. */
static bool consume_url_part(const char **rest, size_t size, char *out, size_t capacity)
{
    if (size >= capacity) return false;
    memcpy(out, *rest, size);
    *rest += size;
    return true;
}

bool aws_url_parse(const char *url, struct aws_url *out)
{
    *out = (struct aws_url){.is_https = strncasecmp(url, "https://", 8) == 0};
    if (!out->is_https && strncasecmp(url, "http://", 7) != 0) return false;
    const char *rest = url + (out->is_https ? 8 : 7);

    size_t host_size = strspn(rest, ALPHANUMERIC "-_.");
    if (rest[0] == '[') {
        host_size = 1 + strspn(rest + 1, "0123456789abcdefABCDEF:.");
        if (rest[host_size++] != ']') return false;
    }
    if (host_size == 0 || !consume_url_part(&rest, host_size, out->host, sizeof out->host)) return false;

    if (rest[0] == ':' && !consume_url_part(&rest, 1 + strspn(rest + 1, "0123456789"), out->port, sizeof out->port))
        return false;
    if (strcmp(out->port, out->is_https ? ":443" : ":80") == 0 || strcmp(out->port, ":") == 0) out->port[0] = '\0';

    if (rest[0] != '\0' && rest[0] != '/') return false;
    return consume_url_part(&rest, strspn(rest, ALPHANUMERIC "-_.~/?&=%:@+,"), out->path, sizeof out->path) &&
           rest[0] == '\0';
}

const char *aws_url_format(const struct aws_url *url, char out[static AWS_URL_BYTES])
{
    snprintf(out, AWS_URL_BYTES, "%s://%s%s%s", url->is_https ? "https" : "http", url->host, url->port, url->path);
    return out;
}

static const struct aws_service_row {
    const char *name, *variable, *setting;
} services[] = {
    [AWS_SERVICE_S3] = {"s3", "AWS_ENDPOINT_URL_S3", "s3.endpoint_url"},
    [AWS_SERVICE_STS] = {"sts", "AWS_ENDPOINT_URL_STS", "sts.endpoint_url"},
};

static const char *find_custom_endpoint(const struct aws_config *config, const struct aws_service_row *service)
{
    const char *ignore =
        aws_config_resolve(config, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "ignore_configured_endpoint_urls");
    if (ignore != NULL && strcasecmp(ignore, "true") == 0) return NULL;

    const char *url = aws_variable(service->variable);
    if (url == NULL) url = aws_variable("AWS_ENDPOINT_URL");
    struct aws_section section = {SECTION_SERVICES, aws_config_get(config, AWS_FILE_ANY, "services")};
    if (url == NULL && section.name != NULL) url = find_setting(config, AWS_FILE_CONFIG, section, service->setting);
    /* Also accept a nested setting such as s3.endpoint_url in the profile itself. That form comes from
       awscli-plugin-endpoint, and many vendors' manuals still show it. */
    if (url == NULL) url = aws_config_get(config, AWS_FILE_ANY, service->setting);
    return url != NULL ? url : aws_config_get(config, AWS_FILE_ANY, "endpoint_url");
}

/* AWS's partitions, by the beginning of their regions' names. The last row matches any region. */
static const struct aws_partition {
    const char *region_prefix, *domain, *dual_stack_domain;
} partitions[] = {
    {"cn-", "amazonaws.com.cn", "api.amazonwebservices.com.cn"},
    {"eusc-", "amazonaws.eu", "api.amazonwebservices.eu"},
    {"us-iso-", "c2s.ic.gov", "api.aws.ic.gov"},
    {"us-isob-", "sc2s.sgov.gov", "api.aws.scloud"},
    {"eu-isoe-", "cloud.adc-e.uk", "api.cloud-aws.adc-e.uk"},
    {"us-isof-", "csp.hci.ic.gov", "api.aws.hci.ic.gov"},
    {"", "amazonaws.com", "api.aws"},
};

static bool begins_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Rejects a value such as "1". Taking it for false would send data to an endpoint that the operator has ruled out. */
static enum error resolve_switch(const struct aws_config *config, const char *variable, const char *name, bool *out,
                                 char *text)
{
    const char *value = aws_config_resolve(config, variable, name);
    *out = value != NULL && strcasecmp(value, "true") == 0;
    if (value == NULL || *out || strcasecmp(value, "false") == 0) return ERR_OK;
    return error_format(text, ERR_CONFIG, "%s, or the profile's %s, must be true or false", variable, name);
}

static enum error find_amazon_endpoint(const struct aws_config *config, enum aws_service service, struct aws_url *out,
                                       char *text)
{
    char region[AWS_REGION_BYTES];
    bool is_fips, is_dual_stack;
    enum error error = aws_config_region(config, region, text);
    if (error != ERR_OK) return error;
    error = resolve_switch(config, "AWS_USE_FIPS_ENDPOINT", "use_fips_endpoint", &is_fips, text);
    if (error != ERR_OK) return error;
    error = resolve_switch(config, "AWS_USE_DUALSTACK_ENDPOINT", "use_dualstack_endpoint", &is_dual_stack, text);
    if (error != ERR_OK) return error;

    const struct aws_partition *partition = partitions;
    while (!begins_with(region, partition->region_prefix)) partition++;
    *out = (struct aws_url){.is_https = true};

    if (service == AWS_SERVICE_STS) {
        /* In GovCloud, the ordinary endpoint is the one for FIPS. */
        if (begins_with(region, "us-gov-") && !is_dual_stack) is_fips = false;
        snprintf(out->host, sizeof out->host, "sts%s.%s.%s", is_fips ? "-fips" : "", region,
                 is_dual_stack ? partition->dual_stack_domain : partition->domain);
        return ERR_OK;
    }

    if (is_fips && begins_with(region, "cn-")) {
        return error_format(text, ERR_CONFIG,
                            "S3 has no FIPS endpoint in %s; unset AWS_USE_FIPS_ENDPOINT, or the profile's "
                            "use_fips_endpoint",
                            region);
    }
    const char *for_s3 = aws_config_get(config, AWS_FILE_ANY, "s3.use_dualstack_endpoint");
    is_dual_stack |= for_s3 != NULL && strcasecmp(for_s3, "true") == 0;
    snprintf(out->host, sizeof out->host, "s3%s%s.%s.%s", is_fips ? "-fips" : "", is_dual_stack ? ".dualstack" : "",
             region, partition->domain);
    return ERR_OK;
}

enum error aws_config_endpoint(const struct aws_config *config, enum aws_service service, struct aws_url *out,
                               bool *is_custom, char *text)
{
    const char *url = find_custom_endpoint(config, &services[service]);
    if (is_custom != NULL) *is_custom = url != NULL;
    if (url == NULL) return find_amazon_endpoint(config, service, out, text);

    if (!aws_url_parse(url, out) || out->path[strspn(out->path, ALPHANUMERIC "-_.~/")] != '\0') {
        return error_format(text, ERR_CONFIG,
                            "%s, AWS_ENDPOINT_URL or the profile's endpoint_url must have the form https://HOST[:PORT]",
                            services[service].variable);
    }
    for (size_t size = strlen(out->path); size > 0 && out->path[size - 1] == '/';) out->path[--size] = '\0';
    return ERR_OK;
}
