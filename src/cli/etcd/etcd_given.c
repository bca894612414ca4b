#define _GNU_SOURCE 1
#include "cli/etcd/etcd_given.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/mem.h"
#include "cli/cli.h"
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
    *part = bytes_of(*text, (size_t)(end - *text));
    *text = *end == ',' ? end + 1 : end;
    while (part->size > 0 && part->data[0] == ' ') *part = bytes_of(part->data + 1, part->size - 1);
    while (part->size > 0 && part->data[part->size - 1] == ' ') part->size--;
    return true;
}

/* Returns the value of a flag's variable: of ETCD_DATA_DIR for data-dir. Returns NULL if there is none. */
static const char *value_of_variable(const char *flag)
{
    char name[64];
    if (flag == NULL) return NULL;
    snprintf(name, sizeof name, "ETCD_%s", flag);
    for (char *at = name; *at != '\0'; at++) *at = *at == '-' ? '_' : (char)toupper(*at);
    return getenv(name);
}

/* Without this warning, nobody would notice a wrong variable name. */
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
            buffer_append_format(&given->warnings, "%.*s has no effect: no flag has that name\n", (int)size, *variable);
        buffer_free(&flag);
    }
}

/* Does the same as etcd: a setting that isn't in the file has its default, whatever flags and variables say. */
static void read_config_file(struct etcd_given *given)
{
    struct buffer text = {0};
    const char *path = given->values[FLAG_CONFIG_FILE];
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        if (given->values[i] == NULL || i == FLAG_CONFIG_FILE) continue;
        etcd_warn_of_no_effect(given, i, "with --config-file, only that file counts");
        given->values[i] = NULL;
    }
    if (!cli_read_file(path, CONFIG_FILE_BYTES_MAX, &text)) {
        etcd_add_problem(given, FLAG_CONFIG_FILE, "can't be read", "give the path of a YAML file");
    } else {
        etcd_config_file_parse(buffer_bytes(&text), path, given->file, &given->problems, &given->warnings);
    }
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        if (given->file[i].text != NULL && given->file[i].text[0] != '\0') given->values[i] = given->file[i].text;
    }
    buffer_free(&text);
}

/* Gives every switch the value "true" or "false". */
static void read_switches(struct etcd_given *given)
{
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        if (!etcd_flags[i].is_switch || given->values[i] == NULL) continue;
        const char *value = etcd_switch(given->values[i]);
        if (value == NULL) etcd_add_problem(given, i, "is neither true nor false", "give one of them");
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
        /* Compose files unset a variable in this way. */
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
