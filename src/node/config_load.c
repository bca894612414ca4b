#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/options.h"
#include "base/shell_word.h"
#include "base/types.h"
#include "codec/json.h"
#include "node/config.h"
#include "node/credentials.h"
#include "node/data_dir.h"
#include "node/tls_config.h"
#include "os/file.h"
#include "replog/files/disk_tools.h"
#include "server/trusted_proxies.h"

/* An election timeout must span several heartbeat intervals. Otherwise every delayed heartbeat would start an
   election. */
#define HEARTBEATS_PER_ELECTION_TIMEOUT 3u
/* Below this limit, an empty node and one large request don't fit. Such a value usually lacks its unit. */
#define MEMORY_LIMIT_BYTES_MIN (16u * 1024 * 1024)

/* The maximum values of auto_compaction_retention. */
#define RETENTION_MS_HIGH (UINT64_C(10) * 365 * 24 * 3600 * 1000)
#define RETENTION_REVISIONS_HIGH ((uint64_t)INT64_MAX)

/* The values of the command-line flags, before they are applied to the config. All strings are borrowed. */
struct flag_values {
    const char **values; /* one for each setting; the array is owned */
    const char *config_file;
};

/* What is shown in place of the value of a secret setting. */
#define SECRET_TEXT "(secret)"

static void record_given_settings(struct config *config)
{
    for (size_t i = 0; i < settings_count; i++) {
        const struct setting_value *value = &config->values[i];
        bool given = value->source != CONFIG_DEFAULT && value->source != CONFIG_DERIVED && value->text != NULL;
        const char *text = settings_table[i].is_secret ? SECRET_TEXT : value->text;
        if (given) config_record_given(config, settings_table[i].field, text);
    }
}

/* ---- flags ---- */

/* The number of flags that aren't settings, such as --check and --version. */
#define REQUEST_COUNT 5u
#define FLAG_COUNT (REQUEST_COUNT + settings_count)

/* Returns the word that stands for the setting's value in --help, or NULL for a switch. */
static const char *placeholder(const struct setting *setting)
{
    static const char *const words[] = {
        [SETTING_IS_TEXT] = "NAME", [SETTING_IS_PATH] = "PATH",   [SETTING_IS_PORT] = "PORT",
        [SETTING_IS_MILLIS] = "MS", [SETTING_IS_BYTES] = "BYTES", [SETTING_IS_PERCENT] = "PERCENT",
        [SETTING_IS_NUMBER] = "N",  [SETTING_IS_SECONDS] = "N",   [SETTING_IS_CHOICE] = NULL,
        [SETTING_IS_SWITCH] = NULL,
    };
    if (setting->kind == SETTING_IS_CHOICE) return setting->choices;
    return setting->placeholder != NULL ? setting->placeholder : words[setting->kind];
}

/* Builds the option table of `serve`, whose rows write into `config` and `flags`. All values are kept as strings, so
   that they can be validated together with those from the config file and the environment. The caller owns the
   FLAG_COUNT rows. */
static struct option_row *build_flag_rows(struct config *config, struct flag_values *flags)
{
    const struct option_row requests[REQUEST_COUNT] = {
        OPT_TEXT("config-file", &flags->config_file, "PATH",
                 "Read settings from a JSON file, such as {\"node_id\": \"node-1\", \"api_port\": 7777}; also "
                 "CORACLE_CONFIG_FILE."),
        OPT_SWITCH("print-config", &config->print_config,
                   "Print the effective settings and their sources as JSON, and exit."),
        OPT_SWITCH("check", &config->check,
                   "Validate the settings, the cluster configuration and the paths, and exit."),
        OPT_SWITCH(
            "init", &config->init,
            "Create the empty store of a single-node cluster, and exit. The files get the data directory's owner. "
            "Existing data is never changed."),
        OPT_SWITCH("version", &config->version, NULL),
    };
    struct option_row *rows = mem_alloc(FLAG_COUNT * sizeof *rows);
    memcpy(rows, requests, sizeof requests);
    for (size_t i = 0; i < settings_count; i++) {
        const struct setting *setting = &settings_table[i];
        rows[REQUEST_COUNT + i] = (struct option_row){.name = setting->flag,
                                                      .value = &flags->values[i],
                                                      .placeholder = placeholder(setting),
                                                      .help = setting->help,
                                                      .second_name = setting->second_flag,
                                                      .mistaken = setting->field,
                                                      .is_secret = setting->is_secret,
                                                      .implied = setting->kind == SETTING_IS_SWITCH ? "true" : NULL};
    }
    return rows;
}

static void config_parse_flags(struct config *config, int count, char **arguments, struct flag_values *flags,
                               struct buffer *problems)
{
    struct option_row *rows = build_flag_rows(config, flags);
    const struct option_table table = {
        .usage = "coracle serve --id=NAME [flags]", .description = "", .rows = rows, .row_count = FLAG_COUNT};
    struct buffer help = {0}; /* discarded; the caller prints its own help */
    config->help = options_parse(&table, count, arguments, NULL, NULL, problems, &help) == OPTIONS_HELP;
    buffer_free(&help);
    mem_free(rows);
}

static void config_apply_flags(struct config *config, const struct flag_values *flags)
{
    for (size_t i = 0; i < settings_count; i++) {
        if (flags->values[i] == NULL) continue;
        char origin[64];
        snprintf(origin, sizeof origin, "--%s", settings_table[i].flag);
        config_set(config, config_destination(config, &settings_table[i]), flags->values[i], CONFIG_FLAG, origin);
    }
}

/* ---- environment ---- */

/* Returns NULL if the variable is unset or empty. Empty counts as unset, since that is how Docker Compose files unset a
   variable. */
static const char *environment_get(char *const *environment, const char *name)
{
    size_t size = strlen(name);
    for (; environment != NULL && *environment != NULL; environment++) {
        if (strncmp(*environment, name, size) != 0 || (*environment)[size] != '=') continue;
        const char *value = *environment + size + 1;
        return value[0] != '\0' ? value : NULL;
    }
    return NULL;
}

/*
 * Returns true, and warns, if a port setting's environment variable holds a URL instead of a port. For a service named
 * `coracle-api`, Kubernetes and Docker set CORACLE_API_PORT=tcp://10.0.0.7:7777 in every container (a "service link").
 * Such a value is ignored, so that it doesn't prevent the node from starting.
 */
static bool is_service_link(struct config *config, const struct setting *setting, const char *name, const char *value)
{
    if (setting->kind != SETTING_IS_PORT || strstr(value, "://") == NULL) return false;
    config_add_problem(&config->warnings,
                       "%s: ignored %s=%s, which is a Kubernetes or Docker service link; set enableServiceLinks: false",
                       setting->field, name, value);
    return true;
}

static void config_apply_environment(struct config *config, char *const *environment, struct buffer *problems)
{
    const char *in_k8s = environment_get(environment, "RUNNING_IN_K8S_ENV");
    if (in_k8s != NULL) {
        if (strcmp(in_k8s, "true") == 0 || strcmp(in_k8s, "1") == 0) {
            config_set(config, &config->cluster_mode, "k8s", CONFIG_ENVIRONMENT, "RUNNING_IN_K8S_ENV");
        } else if (strcmp(in_k8s, "false") != 0 && strcmp(in_k8s, "0") != 0) {
            config_add_problem(problems,
                               "cluster_mode: is neither true nor false (\"%s\", from RUNNING_IN_K8S_ENV); give true "
                               "or false",
                               in_k8s);
        }
    }
    for (size_t i = 0; i < settings_count; i++) {
        const struct setting *setting = &settings_table[i];
        char name[64];
        options_variable_name("CORACLE_", setting->flag, name);
        const char *origin = name;
        const char *value = environment_get(environment, name);
        if (value != NULL && is_service_link(config, setting, name, value)) value = NULL;
        if (value == NULL && setting->environment != NULL) {
            origin = setting->environment;
            value = environment_get(environment, origin);
        }
        if (value != NULL) config_set(config, config_destination(config, setting), value, CONFIG_ENVIRONMENT, origin);
    }
}

/* ---- file ---- */

/* Converts a JSON value to a string in *text. Returns false if it has the wrong type. */
static bool json_to_text(enum setting_kind kind, const json_t *value, const char **text, char *number, size_t capacity)
{
    *text = json_text(value);
    if (setting_kind_is_string(kind)) return *text != NULL;
    if (kind == SETTING_IS_BYTES && *text != NULL) return true;
    if (kind == SETTING_IS_SWITCH) {
        *text = json_is_true(value) ? "true" : "false";
        return json_is_boolean(value);
    }
    if (!json_is_integer(value)) return false;
    snprintf(number, capacity, "%lld", (long long)json_integer_value(value));
    *text = number;
    return true;
}

static const char *expected_json_type(enum setting_kind kind)
{
    if (setting_kind_is_string(kind)) return "a string";
    if (kind == SETTING_IS_SWITCH) return "true or false, without quotes";
    if (kind == SETTING_IS_BYTES) return "an integer, or a string such as \"64MiB\"";
    return "an integer, without quotes";
}

static void config_apply_field(struct config *config, const char *file, const char *field, const json_t *value,
                               struct buffer *problems)
{
    const struct setting *setting = settings_find_field(field);
    if (setting == NULL) {
        const char *nearest = settings_nearest_field(field);
        config_add_problem(problems, "%s: unknown field (in %s); %s%s%s", field, file,
                           nearest != NULL ? "did you mean " : "`coracle serve --print-config` shows all fields",
                           nearest != NULL ? nearest : "", nearest != NULL ? "?" : "");
        return;
    }
    char number[24];
    const char *text;
    if (!json_to_text(setting->kind, value, &text, number, sizeof number)) {
        struct buffer shown = {0};
        json_append_value(&shown, value, " ");
        config_add_problem(problems, "%s: has the wrong type (%.*s, in %s); give %s", field,
                           (int)(shown.size < 100 ? shown.size : 100), (const char *)shown.data, file,
                           expected_json_type(setting->kind));
        buffer_free(&shown);
        return;
    }
    config_set(config, config_destination(config, setting), text, CONFIG_FILE, file);
}

static void config_apply_file(struct config *config, const char *file, struct buffer *problems)
{
    if (file[0] == '\0') {
        config_add_problem(problems, "config_file: is empty (\"\"); give the path of a JSON file");
        return;
    }
    struct buffer text = {0};
    struct arena arena = {0};
    json_t *root = NULL, *value;
    const char *field;
    if (settings_file_read(SETTINGS_FILE_CONFIG, file, &text, problems)) {
        root = settings_file_parse(SETTINGS_FILE_CONFIG, file, buffer_bytes(&text), &arena, problems);
    }
    if (root != NULL && !json_is_object(root)) {
        config_add_problem(problems, "config_file: isn't a JSON object (\"%s\"); write {\"node_id\": …}", file);
    }
    json_object_foreach (root, field, value) config_apply_field(config, file, field, value, problems);
    /* The file probably has the node's name, so don't also say that it is missing. */
    if (!json_is_object(root)) config_set(config, &config->node_id, "unknown", CONFIG_DEFAULT, file);
    arena_free(&arena);
    buffer_free(&text);
}

/* ---- validation ---- */

static void validate_each_setting(struct config *config, struct buffer *problems)
{
    struct buffer remedy = {0};
    for (size_t i = 0; i < settings_count; i++) {
        const struct setting *setting = &settings_table[i];
        const char *text = config->values[i].text;
        const char *wrong = text != NULL ? settings_parse(setting, text, &(uint64_t){0}) : NULL;
        if (wrong == NULL) continue;
        buffer_clear(&remedy);
        settings_remedy(setting, &remedy);
        config_problem(config, problems, config_destination(config, setting), wrong, buffer_string(&remedy));
    }
    buffer_free(&remedy);
}

static bool names_other_members(const struct config *config)
{
    return config->join != NULL || config->cluster_config_path != NULL;
}

/* There is no default unless a setting says which cluster is meant. Otherwise a node whose settings were forgotten would
   start an empty cluster. A single node doesn't use the host name, which differs in each new container. */
static void default_node_id(struct config *config)
{
    char host[NODE_ID_BYTES_MAX + 1] = "";
    if (config->single_node) {
        config_set(config, &config->node_id, "one", CONFIG_DEFAULT, "single_node");
    } else if (names_other_members(config) && gethostname(host, sizeof host - 1) == 0) {
        config_set(config, &config->node_id, host, CONFIG_DEFAULT, "the host name");
    }
    config_value(config, &config->node_id)->valid = config->node_id != NULL;
}

static void validate_node_id(struct config *config, struct buffer *problems)
{
    struct setting_value *value = config_value(config, &config->node_id);
    if (value->text == NULL) default_node_id(config);
    if (value->text == NULL) {
        config_problem(config, problems, &config->node_id, "is required",
                       "give --id or NODE_ID, or --single-node to try Coracle with one node");
    } else if (value->valid && !node_id_is_valid(bytes_of_string(value->text))) {
        value->valid = false;
        config_problem(config, problems, &config->node_id, "is not a valid node name",
                       "use at most 255 ASCII letters, digits, '-', '_' and '.', beginning with a letter or digit");
    }
}

/* Parses auto_compaction_retention, which has the same forms as in etcd. In revision mode, it is a number of
   revisions. In periodic mode, it is a number of hours, or a duration with units. */
static void parse_retention(struct config *config, struct buffer *problems)
{
    struct setting_value *value = config_value(config, &config->compaction_retention);
    if (!value->valid || !config_is_valid(config, &config->compaction_mode)) return;
    bool by_revision = config->compaction_mode == COMPACTION_MODE_REVISION;
    value->valid = by_revision ? settings_parse_count(value->text, RETENTION_REVISIONS_HIGH, &value->number)
                               : settings_parse_duration(value->text, RETENTION_MS_HIGH, &value->number);
    if (value->valid) {
        if (by_revision) {
            config->server.history_revisions = (store_revision)value->number;
        } else {
            config->server.history_age = (time_ns)value->number * TIME_NS_PER_MS;
        }
        return;
    }
    config_problem(config, problems, &config->compaction_retention,
                   by_revision ? "isn't a number of revisions" : "isn't a valid duration",
                   by_revision ? "give an integer; durations require auto_compaction_mode periodic"
                               : "give hours as a number, or a duration such as 30m or 1h30m, of at most ten years");
}

static void parse_trusted_proxies(struct config *config, struct buffer *problems)
{
    struct setting_value *value = config_value(config, &config->trusted_proxies);
    const char *wrong = value->valid ? trusted_proxies_parse(value->text, &config->server.trusted_proxies) : NULL;
    if (wrong == NULL) return;
    value->valid = false;
    config_problem(config, problems, &config->trusted_proxies, wrong,
                   "give a list such as 10.0.0.7,10.1.0.0/16,fd00::/8");
}

static bool both_valid(const struct config *config, const void *a, const void *b)
{
    return config_is_valid(config, a) && config_is_valid(config, b);
}

static void validate_related_settings(const struct config *config, struct buffer *problems)
{
    const struct server_config *server = &config->server;
    const struct member_config *member = &server->member;
    char what[96];
    if (both_valid(config, &member->heartbeat_interval, &member->election_timeout) &&
        member->heartbeat_interval * HEARTBEATS_PER_ELECTION_TIMEOUT > member->election_timeout) {
        snprintf(what, sizeof what, "is more than a third of election_timeout_in_millis, %" PRId64,
                 member->election_timeout / TIME_NS_PER_MS);
        config_problem(config, problems, &member->heartbeat_interval, what,
                       "shorten it, or increase the election timeout; a tenth of the timeout is typical");
    }
    if (server->memory_limit_bytes > 0 && server->memory_limit_bytes < MEMORY_LIMIT_BYTES_MIN) {
        config_problem(config, problems, &server->memory_limit_bytes, "is less than 16MiB",
                       "give a size with a unit, such as 512MiB, or 0 for all of the memory");
    }
    if (both_valid(config, &member->forward_timeout, &server->api_timeout) &&
        member->forward_timeout > server->api_timeout) {
        snprintf(what, sizeof what, "is more than api_timeout_in_millis, %" PRId64,
                 server->api_timeout / TIME_NS_PER_MS);
        config_problem(config, problems, &member->forward_timeout, what,
                       "shorten it; the request would already have timed out");
    }
    if (config->cluster_mode == CLUSTER_MODE_K8S && config->cluster_config_path == NULL) {
        config_problem(config, problems, &config->cluster_config_path, "is required in mode k8s",
                       "give the mount path of the downward API volume");
    }
}

/* ---- paths ---- */

static char *without_trailing_slashes(const char *path)
{
    char *copy = mem_copy_string(path);
    size_t size = strlen(copy);
    while (size > 1 && copy[size - 1] == '/') copy[--size] = '\0';
    return copy;
}

static void default_path(struct config *config, const char **destination, const char *data, const char *name)
{
    if (*destination != NULL) return;
    char *path = path_join(data, name);
    config_set(config, destination, path, CONFIG_DEFAULT, "data_dir");
    mem_free(path);
}

/* Chooses the default of data_dir. Under systemd, it is the service's StateDirectory=, which is passed in
   STATE_DIRECTORY. The default is <id>.coracle instead if that variable is unset or lists several paths, or if
   <id>.coracle already exists and so might hold the node's data. */
static void default_data_directory(struct config *config, char *const *environment)
{
    char name[NODE_ID_BYTES_MAX + sizeof ".coracle"];
    const struct setting_value *node_id = config_value(config, &config->node_id);
    const char *provided = environment_get(environment, "STATE_DIRECTORY");
    snprintf(name, sizeof name, "%s.coracle", node_id->valid ? node_id->text : "default");
    if (provided != NULL && strchr(provided, ':') == NULL && !config_is_directory(name)) {
        config_set(config, &config->data_dir, provided, CONFIG_ENVIRONMENT, "STATE_DIRECTORY");
    } else {
        config_set(config, &config->data_dir, name, CONFIG_DEFAULT, "default");
    }
    config_value(config, &config->data_dir)->valid = true;
}

static void resolve_paths(struct config *config, char *const *environment)
{
    if (config->data_dir == NULL) default_data_directory(config, environment);
    const char *data = config->member_directory = config_data_directory(config->data_dir);
    default_path(config, &config->log_entry_path, data, "log");
    default_path(config, &config->log_metadata_path, data, "log/metadata");
    default_path(config, &config->raft_state_path, data, "state");
    default_path(config, &config->snapshot_path, data, "snapshot");
    config->log_directory = without_trailing_slashes(config->log_entry_path);
    config->log_metadata_file = config_resolve_path(config->log_metadata_path, "metadata");
    config->raft_state_file = config_resolve_path(config->raft_state_path, "state");
    config->snapshot_directory = without_trailing_slashes(config->snapshot_path);
    config->lock_file = mem_format("%s.lock", config->raft_state_file);
}

/* Checks that no two of the node's files and directories have the same path. */
static void validate_distinct_paths(struct config *config, struct buffer *problems)
{
    char *snapshot_metadata = path_join(config->snapshot_directory, "metadata");
    const struct {
        const char *path;
        const void *destination;
    } paths[] = {
        {config->log_directory, &config->log_entry_path},    {config->snapshot_directory, &config->snapshot_path},
        {snapshot_metadata, &config->snapshot_path},         {config->log_metadata_file, &config->log_metadata_path},
        {config->raft_state_file, &config->raft_state_path}, {config->lock_file, &config->raft_state_path},
    };
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
        for (size_t j = i + 1; j < ARRAY_COUNT(paths); j++) {
            /* The WAL and the snapshots may share a directory, since their file names differ. */
            if (i == 0 && j == 1) continue;
            if (strcmp(paths[i].path, paths[j].path) != 0) continue;
            char what[160];
            snprintf(what, sizeof what, "has the same path as a file or directory of %s",
                     config_setting(config, paths[i].destination)->field);
            config_problem(config, problems, paths[j].destination, what, "use a different path for each");
            config_value(config, paths[j].destination)->valid = false;
        }
    }
    mem_free(snapshot_metadata);
}

/* The default request timeout is this plus two election timeouts, as in etcd's ReqTimeout. */
#define REQUEST_MS 5000u

static void derive_api_timeouts(struct config *config)
{
    if (config_value(config, &config->server.api_timeout)->text == NULL) {
        uint64_t election_ms = (uint64_t)(config->server.member.election_timeout / TIME_NS_PER_MS);
        config_derive_number(config, &config->server.api_timeout, REQUEST_MS + 2 * election_ms,
                             "5 s plus two election timeouts");
    }
    if (config_value(config, &config->server.member.forward_timeout)->text == NULL) {
        uint64_t request_ms = (uint64_t)(config->server.api_timeout / TIME_NS_PER_MS);
        config_derive_number(config, &config->server.member.forward_timeout, request_ms, "api_timeout_in_millis");
    }
}

/* Applies the file, the environment and the flags, each of which overrides those before it. */
static void config_apply_sources(struct config *config, const struct flag_values *flags, char *const *environment,
                                 struct buffer *problems)
{
    const char *file =
        flags->config_file != NULL ? flags->config_file : environment_get(environment, "CORACLE_CONFIG_FILE");
    if (file != NULL) config_apply_file(config, file, problems);
    config_apply_environment(config, environment, problems);
    config_apply_flags(config, flags);
}

bool config_load(struct config *config, int argument_count, char **arguments, char *const *environment,
                 struct buffer *problems)
{
    return config_load_for((struct config_front_end){0}, config, argument_count, arguments, environment, problems);
}

bool config_load_for(struct config_front_end front_end, struct config *config, int argument_count, char **arguments,
                     char *const *environment, struct buffer *problems)
{
    size_t problems_before = problems->size;
    config_init(config);
    config->front_end = front_end;

    struct flag_values flags = {.values = mem_alloc_zero(settings_count * sizeof *flags.values)};
    config_parse_flags(config, argument_count, arguments, &flags, problems);
    bool needs_settings = !config->help && !config->version;
    if (needs_settings) config_apply_sources(config, &flags, environment, problems);
    mem_free(flags.values);
    if (!needs_settings) return problems->size == problems_before;

    validate_each_setting(config, problems);
    derive_api_timeouts(config);
    if (config->single_node && names_other_members(config)) {
        config_problem(config, problems, &config->single_node, "can't be combined with join or cluster_config_path",
                       "remove it to run a member of that cluster");
    }
    validate_node_id(config, problems);
    parse_retention(config, problems);
    parse_trusted_proxies(config, problems);
    validate_related_settings(config, problems);
    resolve_paths(config, environment);
    record_given_settings(config);
    validate_distinct_paths(config, problems);
    if (data_dir_belongs_to_etcd(config)) {
        config_problem(config, problems, &config->data_dir, "contains etcd data",
                       "move that directory away and import it with `coracle restore`, or use another directory");
    }
    return problems->size == problems_before;
}

static void append_setting_value(const struct config *config, size_t row, struct buffer *out)
{
    const struct setting_value *value = &config->values[row];
    const char *text = value->text;
    if (value == config_value(config, &config->log_metadata_path)) text = config->log_metadata_file;
    if (value == config_value(config, &config->raft_state_path)) text = config->raft_state_file;
    if (text != NULL && settings_table[row].is_secret) text = SECRET_TEXT;
    enum setting_kind kind = settings_table[row].kind;
    if (text == NULL || setting_kind_is_string(kind)) {
        json_append_format(out, "%s", text);
    } else if (kind == SETTING_IS_SWITCH) {
        json_append_format(out, "%hhd", (bool)value->number);
    } else {
        json_append_format(out, "%llu", (unsigned long long)value->number);
    }
}

void config_print(const struct config *config, struct buffer *out)
{
    json_append_format(out, "{");
    for (size_t i = 0; i < settings_count; i++) {
        json_append_format(out, ",\n  %s: {'value': ", settings_table[i].field);
        append_setting_value(config, i, out);
        json_append_format(out, ", 'from': %s}", config->values[i].origin);
    }
    buffer_append_string(out, "\n}\n");
}

void config_help(struct buffer *out)
{
    struct config config;
    struct flag_values flags = {.values = mem_alloc_zero(settings_count * sizeof *flags.values)};
    config_init(&config);
    for (size_t i = 0; i < settings_count; i++) flags.values[i] = config.values[i].text;
    struct option_row *rows = build_flag_rows(&config, &flags);
    options_describe(rows, FLAG_COUNT, out);
    mem_free(rows);
    mem_free(flags.values);
    config_free(&config);
}

/* ---- checking the files and directories that the settings name ---- */

struct created_directory {
    char *path;
    struct created_directory *next;
};

/* Creates the directory and its parents, and adds each newly created directory to *created, deepest first. Returns 0 or
   an errno value. */
static int create_trial_directories(const char *path, struct created_directory **created)
{
    char *partial = mem_copy_string(path);
    int failure = 0;
    for (char *at = partial + 1; failure == 0; at++) {
        if (*at != '/' && *at != '\0') continue;
        bool last = *at == '\0';
        *at = '\0';
        if (mkdir(partial, 0700) == 0) {
            struct created_directory *item = mem_alloc(sizeof *item);
            *item = (struct created_directory){.path = mem_copy_string(partial), .next = *created};
            *created = item;
        } else if (errno != EEXIST) {
            failure = errno;
        } else if (!config_is_directory(partial)) {
            failure = ENOTDIR;
        }
        if (last) break;
        *at = '/';
    }
    mem_free(partial);
    return failure;
}

static const char *remedy_for_errno(int failure)
{
    switch (failure) {
    case EACCES:
    case EPERM:
        return "give this user write permission, or choose another path";
    case EROFS:
        return "mount the file system read-write, or choose another path";
    case ENOTDIR:
        return "a component of the path is not a directory; choose another path";
    case ENOSPC:
        return "free some space or inodes on that file system";
    default:
        return "choose another path";
    }
}

static void check_directory_setting(const struct config *config, const void *destination, const char *directory,
                                    struct created_directory **created, struct buffer *problems)
{
    if (!config_is_valid(config, destination)) return; /* already reported; avoid follow-on errors */
    int failure = create_trial_directories(directory, created);
    if (failure == 0 && access(directory, R_OK | W_OK | X_OK) != 0) failure = errno;
    if (failure == 0) return;
    char what[640];
    snprintf(what, sizeof what, "can't be used: %.500s: %s", directory, strerror(failure));
    config_problem(config, problems, destination, what, remedy_for_errno(failure));
}

static void check_file_setting(const struct config *config, const void *destination, const char *file,
                               struct created_directory **created, struct buffer *problems)
{
    if (!config_is_valid(config, destination)) return;
    char *directory = path_directory(file);
    check_directory_setting(config, destination, directory, created, problems);
    mem_free(directory);
    struct stat about;
    if (stat(file, &about) != 0) return;
    if (!S_ISREG(about.st_mode)) {
        config_problem(config, problems, destination, "is not a regular file", "choose another path");
    } else if (access(file, R_OK | W_OK) != 0) {
        char what[128];
        snprintf(what, sizeof what, "can't be used: %s", strerror(errno));
        config_problem(config, problems, destination, what, remedy_for_errno(errno));
    }
}

static void check_credentials(const struct config *config, struct buffer *problems)
{
    struct os_signer *signer;
    struct node_credentials credentials;
    char text[ERROR_TEXT_BYTES] = "";
    if (credentials_open_jwt_signer(config->auth_token, &signer, text) != ERR_OK)
        config_add_problem(problems, "%s", text);
    os_signer_free(signer);
    if (credentials_load(config, &credentials, text) != ERR_OK) config_add_problem(problems, "%s", text);
}

static bool is_same_file(const char *one, const char *other)
{
    struct stat a, b;
    return stat(one, &a) == 0 && stat(other, &b) == 0 && a.st_dev == b.st_dev && a.st_ino == b.st_ino;
}

/* A node keeps its files in DATA_DIR/member. Naming that subdirectory would create an empty store inside the real one.
   If such a store exists already, it is in use, and is accepted. */
static void check_data_dir_is_not_nested(const struct config *config, struct buffer *problems)
{
    char *inner = config_data_directory(config->data_dir), *outer = path_join(config->data_dir, "../member");
    char *state = path_join(config->data_dir, "state");
    if (is_same_file(config->data_dir, outer) && access(state, F_OK) == 0 && !config_is_directory(inner) &&
        access(config->raft_state_file, F_OK) != 0) {
        config_problem(config, problems, &config->data_dir, "is the subdirectory `member` of a node's data directory",
                       "name the directory that contains it");
    }
    mem_free(inner);
    mem_free(outer);
    mem_free(state);
}

static char *rollback_marker_in(const char *directory)
{
    char *absolute = os_absolute_path(directory), *marker = path_join(absolute, ROLLBACK_MARKER_FILE);
    mem_free(absolute);
    return marker;
}

/* If a marker in the wrong directory were ignored, the node would reuse revisions, while its operator believes that
   they have jumped. */
static void check_rollback_marker(const struct config *config, struct buffer *problems)
{
    char *directory = path_directory(config->raft_state_file), *marker = rollback_marker_in(directory);
    struct shell_word word = shell_word_of(marker);
    if (config_is_directory(marker)) {
        config_add_problem(problems,
                           "the rollback marker %s is a directory, but must be a file; run `rmdir %s && touch %s`",
                           marker, word.text, word.text);
    }

    const char *others[] = {config->data_dir, config->member_directory};
    for (size_t i = 0; i < ARRAY_COUNT(others) && config_is_directory(directory); i++) {
        char *misplaced = rollback_marker_in(others[i]);
        if (access(misplaced, F_OK) == 0 && !is_same_file(others[i], directory)) {
            config_add_problem(problems,
                               "the rollback marker %s has no effect, because it isn't beside the raft state file; run "
                               "`mv %s %s`. If it isn't meant as a marker, rename it",
                               misplaced, shell_word_of(misplaced).text, word.text);
        }
        mem_free(misplaced);
    }
    mem_free(marker);
    mem_free(directory);
}

bool config_check_paths(const struct config *config, struct buffer *problems)
{
    const struct {
        const void *destination;
        const char *path;
        void (*check)(const struct config *config, const void *destination, const char *path,
                      struct created_directory **created, struct buffer *problems);
    } paths[] = {
        {&config->log_entry_path, config->log_directory, check_directory_setting},
        {&config->log_metadata_path, config->log_metadata_file, check_file_setting},
        {&config->raft_state_path, config->raft_state_file, check_file_setting},
        {&config->snapshot_path, config->snapshot_directory, check_directory_setting},
    };
    size_t problems_before = problems->size;
    check_data_dir_is_not_nested(config, problems);
    check_rollback_marker(config, problems);
    struct created_directory *created = NULL;
    char *data = config_data_directory(config->data_dir);
    bool is_checked = false, is_good = true;
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
        bool is_inside = strncmp(paths[i].path, data, strlen(data)) == 0 && paths[i].path[strlen(data)] == '/';
        if (is_inside && !is_checked) {
            size_t size = problems->size;
            check_directory_setting(config, &config->data_dir, data, &created, problems);
            is_checked = true;
            is_good = problems->size == size;
        }
        /* If the data directory is unusable, skip the paths inside it, which would only repeat the same error. */
        if (!is_inside || is_good) paths[i].check(config, paths[i].destination, paths[i].path, &created, problems);
    }
    mem_free(data);
    while (created != NULL) {
        struct created_directory *next = created->next;
        rmdir(created->path); /* fails harmlessly if another process has started to use it */
        mem_free(created->path);
        mem_free(created);
        created = next;
    }
    tls_config_check(config, problems);
    check_credentials(config, problems);
    return problems->size == problems_before;
}
