/*
 * etcd_given.c - reads the values of etcd's flags.
 */
#include "cli/etcd/etcd_given.h"

#include <ctype.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/mem.h"
#include "base/options.h"
#include "cli/cli.h"
#include "cli/etcd/etcd_config_file.h"
#include "cli/etcd/etcd_flags.h"
#include "node/config.h"

#define CONFIG_FILE_BYTES_MAX (1024u * 1024)

void etcd_append_origin(const struct etcd_given *given, unsigned flag, struct buffer *out)
{
    const char *from = given->file[flag].from;
    buffer_append_format(out, "%s%s", from != NULL ? "" : "--", from != NULL ? from : etcd_flags[flag].name);
}

void etcd_add_problem(struct etcd_given *given, unsigned flag, const char *what, const char *remedy)
{
    etcd_append_origin(given, flag, &given->problems);
    buffer_append_format(&given->problems, ": %s (\"%.200s\"); %s\n", what, given->values[flag], remedy);
}

void etcd_warn_of_no_effect(struct etcd_given *given, unsigned flag, const char *why)
{
    etcd_append_origin(given, flag, &given->warnings);
    buffer_append_format(&given->warnings, " has no effect: %s\n", why);
}

const char *etcd_value_or(const struct etcd_given *given, enum etcd_flag_number flag, const char *otherwise)
{
    return given->values[flag] != NULL ? given->values[flag] : otherwise;
}

bool etcd_next_part(const char **text, struct bytes *part)
{
    if (**text == '\0') return false;
    const char *end = strchrnul(*text, ',');
    *part = bytes_trim(bytes_of(*text, (size_t)(end - *text)), " ");
    *text = *end == ',' ? end + 1 : end;
    return true;
}

/* Returns the value of a flag's environment variable, such as ETCD_DATA_DIR for data-dir, or NULL if it is unset. */
static const char *value_of_variable(const char *flag)
{
    char name[64];
    return flag != NULL ? getenv(options_variable_name("ETCD_", flag, name)) : NULL;
}

/* Warns of each ETCD_ environment variable that matches no flag, so that a misspelled name doesn't go unnoticed. */
static void warn_of_unknown_variables(struct etcd_given *given)
{
    for (char **variable = environ; *variable != NULL; variable++) {
        if (strncmp(*variable, "ETCD_", 5) != 0) continue;
        size_t size = strcspn(*variable, "=");
        struct buffer flag = {0};
        for (size_t i = 5; i < size; i++) {
            buffer_append_byte(&flag, (*variable)[i] == '_' ? '-' : (uint8_t)tolower((*variable)[i]));
        }
        if (etcd_flag_find(buffer_bytes(&flag)) == ETCD_FLAG_COUNT)
            buffer_append_format(&given->warnings, "%.*s has no effect: it matches no flag\n", (int)size, *variable);
        buffer_free(&flag);
    }
}

/* As in etcd, the config file overrides all flags and variables: a setting that it omits gets its default. */
static void read_config_file(struct etcd_given *given)
{
    struct buffer text = {0};
    const char *path = given->values[FLAG_CONFIG_FILE];
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        if (given->values[i] == NULL || i == FLAG_CONFIG_FILE) continue;
        etcd_warn_of_no_effect(given, i, "--config-file overrides all flags and variables");
        given->values[i] = NULL;
    }
    if (!cli_read_file(path, CONFIG_FILE_BYTES_MAX, &text)) {
        etcd_add_problem(given, FLAG_CONFIG_FILE, "can't be read", "specify the path of a YAML file of at most 1 MiB");
    } else {
        etcd_config_file_parse(buffer_bytes(&text), path, given->file, &given->problems, &given->warnings);
    }
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        if (given->file[i].text != NULL && given->file[i].text[0] != '\0') given->values[i] = given->file[i].text;
    }
    buffer_free(&text);
}

/* Normalizes the value of each boolean flag to "true" or "false". */
static void read_switches(struct etcd_given *given)
{
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        if (!etcd_flags[i].is_switch || given->values[i] == NULL) continue;
        const char *value = etcd_switch(given->values[i]);
        if (value == NULL && etcd_flags[i].effect == REJECTED) continue; /* such as --proxy=readonly */
        if (value == NULL) etcd_add_problem(given, i, "is neither true nor false", "use one of these values");
        given->values[i] = value;
    }
}

void etcd_given_begin(struct etcd_given *given)
{
    *given = (struct etcd_given){0};
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        given->values[i] = value_of_variable(etcd_flags[i].name);
        if (given->values[i] == NULL) given->values[i] = value_of_variable(etcd_flags[i].older);
    }
}

void etcd_given_complete(struct etcd_given *given)
{
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        if (given->values[i] != NULL && !etcd_flags[i].is_secret)
            given->values[i] = given->bare[i] = settings_unquote(given->values[i]);
        /* An empty value means unset, as is common in Compose files. */
        if (given->values[i] != NULL && given->values[i][0] == '\0') given->values[i] = NULL;
    }
    if (given->values[FLAG_CONFIG_FILE] != NULL) {
        read_config_file(given);
    } else {
        warn_of_unknown_variables(given);
    }
    read_switches(given);
}

void etcd_given_free(struct etcd_given *given)
{
    buffer_free(&given->problems);
    buffer_free(&given->warnings);
    etcd_config_file_free(given->file);
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) mem_free(given->bare[i]);
}

char *etcd_data_directory(const struct etcd_given *given)
{
    if (given->values[FLAG_DATA_DIR] != NULL) return mem_copy_string(given->values[FLAG_DATA_DIR]);
    return mem_format("%s.etcd", etcd_value_or(given, FLAG_NAME, "default"));
}
