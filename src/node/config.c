#define _GNU_SOURCE 1
#include "node/config.h"

#include <stdio.h>
#include <sys/stat.h>

#include "base/logger.h"
#include "base/mem.h"
#include "replog/cluster/configuration.h"
#include "replog/files/disk_tools.h"

void config_add_problem(struct buffer *problems, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    buffer_append_vformat(problems, format, arguments);
    va_end(arguments);
    buffer_append_byte(problems, '\n');
}

const char *config_field(enum setting_id id)
{
    return settings_table[id].field;
}

void config_problem(const struct config *config, struct buffer *problems, enum setting_id id, const char *what,
                    const char *remedy)
{
    const struct setting_value *value = &config->values[id];
    enum setting_kind kind = settings_table[id].kind;
    bool quoted = kind == SETTING_IS_TEXT || kind == SETTING_IS_PATH || kind == SETTING_IS_CHOICE;
    if (value->text == NULL) {
        config_add_problem(problems, "%s: %s (not set); %s", config_field(id), what, remedy);
    } else if (quoted || value->text[0] == '\0') {
        config_add_problem(problems, "%s: %s (\"%s\", from %s); %s", config_field(id), what, value->text, value->origin,
                           remedy);
    } else {
        config_add_problem(problems, "%s: %s (%s, from %s); %s", config_field(id), what, value->text, value->origin,
                           remedy);
    }
}

void config_warn(struct config *config, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    buffer_append_vformat(&config->warnings, format, arguments);
    va_end(arguments);
    buffer_append_byte(&config->warnings, '\n');
}

void config_record_given(struct config *config, const char *name, const char *value)
{
    struct buffer *given = &config->given;
    const uint8_t *line = given->size > 0 ? memrchr(given->data, '\n', given->size - 1) : NULL;
    size_t line_size = given->size - (line == NULL ? 0 : (size_t)(line + 1 - given->data));
    bool fits = line_size + strlen(name) + strlen(value) + sizeof " =\"\"" < LOGGER_FIELDS_BYTES_MAX;
    if (given->size > 0 && fits) given->data[given->size - 1] = ' ';
    const char *quote = value[0] == '\0' || strpbrk(value, " \"") != NULL ? "\"" : "";
    buffer_append_format(given, "%s=%s%s%s\n", name, quote, value, quote);
}

void config_set(struct config *config, enum setting_id id, const char *text, enum config_source source,
                const char *origin)
{
    struct setting_value *value = &config->values[id];
    bool from_outside = source == CONFIG_ENVIRONMENT || source == CONFIG_FLAG;
    char *copy = from_outside ? settings_unquote(text) : mem_copy_string(text); /* `text` may be the old value */
    mem_free(value->text);
    value->text = copy;
    value->source = source;
    snprintf(value->origin, sizeof value->origin, "%s", origin);
}

void config_derive_number(struct config *config, enum setting_id id, uint64_t number, const char *origin)
{
    char text[24];
    snprintf(text, sizeof text, "%llu", (unsigned long long)number);
    config_set(config, id, text, CONFIG_DERIVED, origin);
    config->values[id].number = number;
    config->values[id].valid = true;
}

bool config_is_directory(const char *path)
{
    struct stat about;
    return stat(path, &about) == 0 && S_ISDIR(about.st_mode);
}

char *config_data_directory(const char *directory)
{
    return path_join(directory, "member");
}

char *config_resolve_path(const char *path, const char *file_name)
{
    size_t size = strlen(path);
    if ((size > 0 && path[size - 1] == '/') || config_is_directory(path)) return path_join(path, file_name);
    return mem_copy_string(path);
}

void config_free(struct config *config)
{
    for (unsigned i = 0; i < SETTING_COUNT; i++) mem_free(config->values[i].text);
    mem_free(config->log_directory);
    mem_free(config->log_metadata_file);
    mem_free(config->raft_state_file);
    mem_free(config->snapshot_directory);
    mem_free(config->lock_file);
    buffer_free(&config->warnings);
    buffer_free(&config->given);
    *config = (struct config){0};
}
