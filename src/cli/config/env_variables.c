#include "cli/config/env_variables.h"

#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/shell_word.h"
#include "base/utf8.h"
#include "client/blocking/key_pages.h"
#include "os/text_file.h"

/* Linux's limits for one NAME=VALUE with its NUL, and for all arguments and variables together (execve(2)). */
#define VARIABLE_BYTES_MAX (128u * 1024)
#define ENVIRONMENT_BYTES_MAX (6u * 1024 * 1024)
#define PROBLEMS_SHOWN_MAX 10u

#define TOO_LARGE_FORMAT                                                                                               \
    "the keys don't fit into the environment, which shares %ld bytes with the arguments; use a longer PREFIX"

/* As in shells and env(1). */
enum { EXIT_CANNOT_RUN = 126, EXIT_NO_PROGRAM = 127 };

struct variable {
    struct bytes key;
    struct bytes name; /* the beginning of `entry` */
    char *entry;       /* NAME=VALUE */
    size_t layer;      /* the number of its prefix */
};

struct variables {
    struct variable *items;
    size_t count, capacity;
    struct arena arena; /* for their texts */
    struct buffer *problems;
    size_t problem_count;
};

/* Says why this key can't be a variable. `format` continues a sentence whose subject is the key. */
__attribute__((format(printf, 3, 4))) static void reject_key(struct variables *variables, struct bytes key,
                                                             const char *format, ...)
{
    if (++variables->problem_count > PROBLEMS_SHOWN_MAX) return;
    buffer_append_string(variables->problems, "the key ");
    buffer_append_quoted(variables->problems, key);
    buffer_append_byte(variables->problems, ' ');

    va_list arguments;
    va_start(arguments, format);
    buffer_append_vformat(variables->problems, format, arguments);
    va_end(arguments);
    buffer_append_byte(variables->problems, '\n');
}

static long environment_bytes_max(void)
{
    return MIN(sysconf(_SC_ARG_MAX), (long)ENVIRONMENT_BYTES_MAX);
}

int env_fail_to_run(const char *program, enum error error, const char *reason)
{
    if (error == ERR_TOO_LARGE) return cli_fail(CLI_FAILED, TOO_LARGE_FORMAT, environment_bytes_max());
    return cli_fail(error == ERR_NO_FILE ? EXIT_NO_PROGRAM : EXIT_CANNOT_RUN, "can't run %s: %s",
                    shell_word_of(program).text, error == ERR_NO_FILE ? "command not found" : reason);
}

/* ---- from keys to variables ---- */

static void append_variable_name(struct bytes text, struct buffer *out)
{
    for (size_t at = 0; at < text.size; at += MAX(utf8_character_bytes(bytes_of(text.data + at, text.size - at)), 1)) {
        uint8_t letter = text.data[at];
        if (letter >= 'a' && letter <= 'z') letter -= 'a' - 'A';
        bool is_kept = (letter >= 'A' && letter <= 'Z') || (letter >= '0' && letter <= '9');
        buffer_append_byte(out, is_kept ? letter : '_');
    }
}

static bool is_dotenv_file(struct bytes key)
{
    struct bytes ending = bytes_of_string("/.env");
    return key.size >= ending.size && bytes_equal(bytes_of(key.data + key.size - ending.size, ending.size), ending);
}

/* Adds the key's variable, or rejects the key. Returns how much of the environment's capacity it needs. */
static size_t add_variable(struct variables *variables, const Mvccpb__KeyValue *kv, size_t prefix_bytes, size_t layer)
{
    struct bytes key = proto_bytes(kv->key), value = text_file_only_line(proto_bytes(kv->value));
    struct buffer entry = {0};
    append_variable_name(bytes_of(key.data + prefix_bytes, key.size - prefix_bytes), &entry);
    size_t name_bytes = entry.size, entry_bytes = name_bytes + value.size + sizeof "=";

    if (name_bytes == 0) {
        reject_key(variables, key, "is PREFIX itself, which leaves no name for its variable; delete or rename it");
    } else if (is_dotenv_file(key)) {
        reject_key(variables, key,
                   "holds a whole file of settings; make a key of each with `coracle import .env PREFIX --expand`, "
                   "and then delete this key with `coracle del`");
    } else if (value.size > 0 && memchr(value.data, '\0', value.size) != NULL) {
        reject_key(variables, key,
                   "has a zero byte in its value, which a variable can't hold; move it out of PREFIX, or if it was "
                   "saved as UTF-16, save it as UTF-8");
    } else if (entry_bytes > VARIABLE_BYTES_MAX) {
        reject_key(variables, key, "needs %zu bytes, but a variable holds at most %u; move it out of PREFIX",
                   entry_bytes, VARIABLE_BYTES_MAX);
    } else {
        buffer_append_byte(&entry, '=');
        buffer_append(&entry, value.data, value.size);
        struct variable variable = {.key = bytes_of(arena_copy(&variables->arena, key.data, key.size), key.size),
                                    .entry = arena_copy(&variables->arena, entry.data, entry.size),
                                    .layer = layer};
        variable.name = bytes_of(variable.entry, name_bytes);
        MEM_APPEND(variables->items, variables->count, variables->capacity, variable);
    }
    buffer_free(&entry);
    return entry_bytes + sizeof(char *);
}

/* Reads a prefix at the state's revision, which the first one sets. It stops once no process could take the keys. */
static enum env_outcome read_layer(struct call_run *run, size_t layer, struct variables *variables,
                                   struct env_state *state)
{
    struct bytes prefix = bytes_of_string(run->arguments[layer]);
    struct key_pages pages = key_pages_of(run->session, prefix, state->revision);
    pages.retries_timeouts = false;
    size_t total_bytes = 0;
    for (const Mvccpb__KeyValue *kv; total_bytes <= ENVIRONMENT_BYTES_MAX && (kv = key_pages_peek(&pages)) != NULL;
         key_pages_advance(&pages)) {
        total_bytes += add_variable(variables, kv, prefix.size, layer);
    }
    bool has_failed = pages.failed;
    state->revision = pages.revision;
    if (layer == 0) state->cluster_id = pages.cluster_id;
    key_pages_free(&pages);

    if (has_failed) return ENV_READ_FAILED;
    if (total_bytes > ENVIRONMENT_BYTES_MAX) {
        buffer_append_format(&state->problems, TOO_LARGE_FORMAT "\n", environment_bytes_max());
        return ENV_INVALID;
    }
    if (total_bytes > 0) return ENV_OK;
    buffer_append_format(&state->problems, "there are no keys below %s\n", shell_word_of(run->arguments[layer]).text);
    return ENV_EMPTY;
}

/* ---- from variables to an environment ---- */

static int compare_variable_names(const void *a, const void *b)
{
    return bytes_compare(((const struct variable *)a)->name, ((const struct variable *)b)->name);
}

static int compare_variables(const void *a, const void *b)
{
    const struct variable *first = a, *second = b;
    int order = compare_variable_names(a, b);
    if (order == 0) order = (first->layer > second->layer) - (first->layer < second->layer);
    return order != 0 ? order : bytes_compare(first->key, second->key);
}

/* Sorts the variables, and keeps the last layer's for each name. Within one layer, no key wins. */
static void choose_winners(struct variables *variables)
{
    if (variables->count > 0) qsort(variables->items, variables->count, sizeof *variables->items, compare_variables);
    size_t kept = 0;
    for (size_t i = 0; i < variables->count; i++) {
        const struct variable *first = &variables->items[i], *second = first + 1;
        if (i + 1 == variables->count || !bytes_equal(first->name, second->name)) {
            variables->items[kept++] = *first;
        } else if (first->layer == second->layer) {
            struct buffer other = {0};
            buffer_append_quoted(&other, second->key);
            reject_key(variables, first->key, "and the key %s both give the name %.*s; rename one of them",
                       buffer_string(&other), (int)first->name.size, first->entry);
            buffer_free(&other);
        }
    }
    variables->count = kept;
}

static void append_entry(const char *entry, struct buffer *out)
{
    buffer_append(out, entry, strlen(entry) + 1);
}

static void merge_with_inherited(struct variables *variables, bool overrides, struct buffer *out)
{
    for (char **inherited = environ; *inherited != NULL; inherited++) {
        const struct variable wanted = {.name = bytes_of(*inherited, strcspn(*inherited, "="))}, *found = NULL;
        if (credentials_is_variable(wanted.name)) continue;
        if (variables->count > 0)
            found = bsearch(&wanted, variables->items, variables->count, sizeof wanted, compare_variable_names);
        if (found == NULL) {
            append_entry(*inherited, out);
        } else if (!overrides && strcmp(found->entry, *inherited) != 0) {
            reject_key(variables, found->key, "would change the inherited variable %.*s; unset it, or add --override",
                       (int)found->name.size, found->entry);
        }
    }
    for (size_t i = 0; i < variables->count; i++) append_entry(variables->items[i].entry, out);
}

enum env_outcome env_variables_read(struct call_run *run, bool overrides, struct env_state *out)
{
    buffer_clear(&out->variables);
    buffer_clear(&out->problems);
    out->revision = 0;

    struct variables variables = {.problems = &out->problems};
    enum env_outcome outcome = ENV_OK;
    for (size_t i = 0; i < run->argument_count && outcome == ENV_OK; i++) outcome = read_layer(run, i, &variables, out);
    if (outcome == ENV_OK) {
        choose_winners(&variables);
        merge_with_inherited(&variables, overrides, &out->variables);
        if (variables.problem_count > 0) outcome = ENV_INVALID;
    }
    if (variables.problem_count > PROBLEMS_SHOWN_MAX) {
        buffer_append_format(&out->problems, "only %u of %zu problems are shown\n", PROBLEMS_SHOWN_MAX,
                             variables.problem_count);
    }
    mem_free(variables.items);
    arena_free(&variables.arena);
    return outcome;
}

char **env_variables_list(const struct buffer *variables)
{
    char **list = NULL, *text = (char *)variables->data;
    size_t count = 0, capacity = 0;
    for (size_t at = 0; at < variables->size; at += strlen(text + at) + 1) MEM_APPEND(list, count, capacity, text + at);
    MEM_APPEND(list, count, capacity, NULL);
    return list;
}
