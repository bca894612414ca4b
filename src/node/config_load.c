#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/options.h"
#include "base/types.h"
#include "codec/json.h"
#include "node/config.h"
#include "node/credentials.h"
#include "node/data_dir.h"
#include "node/tls_config.h"
#include "replog/files/disk_tools.h"
#include "server/server_config.h"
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
    const char *values[SETTING_COUNT];
    const char *config_file;
};

static void record_given_settings(struct config *config)
{
    for (unsigned i = 0; i < SETTING_COUNT; i++) {
        const struct setting_value *value = &config->values[i];
        bool given = value->source != CONFIG_DEFAULT && value->source != CONFIG_DERIVED && value->text != NULL;
        const char *text = i == SETTING_JOIN_TOKEN ? "(secret)" : value->text;
        if (given) config_record_given(config, settings_table[i].field, text);
    }
}

static void set_default_number(struct config *config, enum setting_id id, uint64_t number)
{
    char text[24];
    snprintf(text, sizeof text, "%" PRIu64, number);
    config_set(config, id, text, CONFIG_DEFAULT, "default");
}

/* Sets the defaults that don't depend on other settings. */
static void config_set_defaults(struct config *config)
{
    for (unsigned i = 0; i < SETTING_COUNT; i++) {
        const char *text = settings_table[i].default_text;
        snprintf(config->values[i].origin, sizeof config->values[i].origin, "default");
        if (text != NULL) config_set(config, (enum setting_id)i, text, CONFIG_DEFAULT, "default");
    }
    struct server_config server = {0};
    server_config_defaults(&server);
    set_default_number(config, SETTING_MAX_REQUEST_BYTES, server.value_bytes_max);
    set_default_number(config, SETTING_MAX_TXN_OPS, server.txn_ops_max);
    set_default_number(config, SETTING_MAX_STREAMS, server.streams_max);
    set_default_number(config, SETTING_SEGMENT_BYTES, server.member.segment_bytes);
    set_default_number(config, SETTING_SNAPSHOT_LOG_BYTES, server.member.snapshot_log_bytes_min);
    set_default_number(config, SETTING_SNAPSHOT_STATE_PERCENT, server.member.snapshot_state_percent);
    set_default_number(config, SETTING_CACHE_BYTES, server.member.cache_bytes_max);
    set_default_number(config, SETTING_LOG_TAIL_BYTES, server.member.log_tail_bytes);
    set_default_number(config, SETTING_SCRUB_INTERVAL, (uint64_t)(server.member.scrub_interval / TIME_NS_PER_MS));
    set_default_number(config, SETTING_UPGRADE_WAIT, (uint64_t)(server.member.upgrade_wait / TIME_NS_PER_MS));
    set_default_number(config, SETTING_SCRUB_RATE, server.member.scrub_bytes_per_second);
    set_default_number(config, SETTING_MAX_CONNECTIONS, server.connections_max);
    set_default_number(config, SETTING_QUOTA, server.quota_bytes);
    set_default_number(config, SETTING_HISTORY, server.member.memory_budget);
    set_default_number(config, SETTING_CONNECTION_MEMORY, server.connection_memory_max);
    set_default_number(config, SETTING_IDLE_TIMEOUT, (uint64_t)(server.idle_timeout / TIME_NS_PER_MS));
    set_default_number(config, SETTING_SLOW_CALL, (uint64_t)(server.slow_call / TIME_NS_PER_MS));
    set_default_number(config, SETTING_KEEPALIVE_INTERVAL, (uint64_t)(server.keepalive_interval / TIME_NS_PER_MS));
    set_default_number(config, SETTING_KEEPALIVE_TIMEOUT, (uint64_t)(server.keepalive_timeout / TIME_NS_PER_MS));
    set_default_number(config, SETTING_WATCH_PROGRESS, (uint64_t)(server.watch_progress_interval / TIME_NS_PER_MS));
}

/* ---- flags ---- */

/* The number of flags that aren't settings, such as --check and --version. */
#define REQUEST_COUNT 5u
#define FLAG_COUNT (REQUEST_COUNT + SETTING_COUNT)

#define INSTEAD_OF_FORCE_START "if the quorum is lost, start the node without it, and run `coracle recover`"

/* Returns the word that stands for the setting's value in --help, or NULL for a switch. */
static const char *placeholder(const struct setting *setting)
{
    static const char *const words[] = {
        [SETTING_IS_TEXT] = "NAME", [SETTING_IS_PATH] = "PATH",   [SETTING_IS_PORT] = "PORT",
        [SETTING_IS_MILLIS] = "MS", [SETTING_IS_BYTES] = "BYTES", [SETTING_IS_PERCENT] = "PERCENT",
        [SETTING_IS_NUMBER] = "N",  [SETTING_IS_CHOICE] = NULL,   [SETTING_IS_SWITCH] = NULL,
    };
    return setting->choices != NULL ? setting->choices : words[setting->kind];
}

/* Builds the option table of `serve`, whose rows write into `config` and `flags`. All values are kept as strings, so
   that they can be validated together with those from the config file and the environment. */
static void build_flag_rows(struct config *config, struct flag_values *flags, struct option_row rows[static FLAG_COUNT])
{
    const struct option_row requests[REQUEST_COUNT] = {
        OPT_TEXT("config-file", &flags->config_file, "PATH",
                 "Read settings from a JSON file, such as {\"node_id\": \"node-1\", \"api_port\": 7777}; also "
                 "CORACLE_CONFIG_FILE."),
        OPT_SWITCH("print-config", &config->print_config,
                   "Print the effective settings and their sources as JSON, and exit."),
        OPT_SWITCH("check", &config->check,
                   "Validate the settings, the cluster configuration and the paths, and exit."),
        OPT_SWITCH("version", &config->version, NULL),
        OPT_REMOVED("force-start", INSTEAD_OF_FORCE_START),
    };
    memcpy(rows, requests, sizeof requests);
    for (unsigned i = 0; i < SETTING_COUNT; i++) {
        const struct setting *setting = &settings_table[i];
        rows[REQUEST_COUNT + i] = (struct option_row){.name = setting->flag,
                                                      .value = &flags->values[i],
                                                      .placeholder = placeholder(setting),
                                                      .help = setting->help,
                                                      .second_name = setting->second_flag,
                                                      .mistaken = setting->field,
                                                      .implied = setting->kind == SETTING_IS_SWITCH ? "true" : NULL};
    }
}

static void config_parse_flags(struct config *config, int count, char **arguments, struct flag_values *flags,
                               struct buffer *problems)
{
    struct option_row rows[FLAG_COUNT];
    build_flag_rows(config, flags, rows);
    const struct option_table table = {
        .usage = "coracle serve --id=NAME [flags]", .description = "", .rows = rows, .row_count = FLAG_COUNT};
    struct buffer help = {0}; /* discarded; the caller prints its own help */
    config->help = options_parse(&table, count, arguments, NULL, NULL, problems, &help) == OPTIONS_HELP;
    buffer_free(&help);
}

static void config_apply_flags(struct config *config, const struct flag_values *flags)
{
    for (unsigned i = 0; i < SETTING_COUNT; i++) {
        if (flags->values[i] == NULL) continue;
        char origin[64];
        snprintf(origin, sizeof origin, "--%s", settings_table[i].flag);
        config_set(config, (enum setting_id)i, flags->values[i], CONFIG_FLAG, origin);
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
static bool is_service_link(struct config *config, enum setting_id id, const char *name, const char *value)
{
    if (settings_table[id].kind != SETTING_IS_PORT || strstr(value, "://") == NULL) return false;
    config_add_problem(&config->warnings,
                       "%s: ignored %s=%s, which is a Kubernetes or Docker service link; set enableServiceLinks: false",
                       config_field(id), name, value);
    return true;
}

static void config_apply_environment(struct config *config, char *const *environment, struct buffer *problems)
{
    if (environment_get(environment, "CORACLE_FORCE_START") != NULL)
        config_add_problem(problems, "CORACLE_FORCE_START: this setting was removed; " INSTEAD_OF_FORCE_START);

    const char *in_k8s = environment_get(environment, "RUNNING_IN_K8S_ENV");
    if (in_k8s != NULL) {
        if (strcmp(in_k8s, "true") == 0 || strcmp(in_k8s, "1") == 0) {
            config_set(config, SETTING_CLUSTER_MODE, "k8s", CONFIG_ENVIRONMENT, "RUNNING_IN_K8S_ENV");
        } else if (strcmp(in_k8s, "false") != 0 && strcmp(in_k8s, "0") != 0) {
            config_add_problem(problems,
                               "cluster_mode: is neither true nor false (\"%s\", from RUNNING_IN_K8S_ENV); give true "
                               "or false",
                               in_k8s);
        }
    }
    for (unsigned i = 0; i < SETTING_COUNT; i++) {
        const struct setting *setting = &settings_table[i];
        char name[64];
        options_variable_name("CORACLE_", setting->flag, name);
        const char *origin = name;
        const char *value = environment_get(environment, name);
        if (value != NULL && is_service_link(config, (enum setting_id)i, name, value)) value = NULL;
        if (value == NULL && setting->environment != NULL) {
            origin = setting->environment;
            value = environment_get(environment, origin);
        }
        if (value != NULL) config_set(config, (enum setting_id)i, value, CONFIG_ENVIRONMENT, origin);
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
    if (strcmp(field, "force_start") == 0) {
        /* A file that release 0.7 has printed with --print-config has this field, and must not stop an upgrade. */
        if (!json_is_false(value))
            config_add_problem(problems, "force_start: this setting was removed (in %s); " INSTEAD_OF_FORCE_START,
                               file);
        return;
    }

    enum setting_id id = settings_find_field(field);
    if (id == SETTING_COUNT) {
        const char *nearest = settings_nearest_field(field);
        config_add_problem(problems, "%s: unknown field (in %s); %s%s%s", field, file,
                           nearest != NULL ? "did you mean " : "`coracle serve --print-config` shows all fields",
                           nearest != NULL ? nearest : "", nearest != NULL ? "?" : "");
        return;
    }
    char number[24];
    const char *text;
    if (!json_to_text(settings_table[id].kind, value, &text, number, sizeof number)) {
        struct buffer shown = {0};
        json_append_value(&shown, value, " ");
        config_add_problem(problems, "%s: has the wrong type (%.*s, in %s); give %s", field,
                           (int)(shown.size < 100 ? shown.size : 100), (const char *)shown.data, file,
                           expected_json_type(settings_table[id].kind));
        buffer_free(&shown);
        return;
    }
    config_set(config, id, text, CONFIG_FILE, file);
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
    arena_free(&arena);
    buffer_free(&text);
}

/* ---- validation ---- */

static void validate_each_setting(struct config *config, struct buffer *problems)
{
    struct buffer remedy = {0};
    for (unsigned i = 0; i < SETTING_COUNT; i++) {
        struct setting_value *value = &config->values[i];
        if (value->text == NULL) continue;
        const char *wrong = settings_parse((enum setting_id)i, value->text, &value->number);
        value->valid = wrong == NULL;
        if (value->valid) continue;
        buffer_clear(&remedy);
        settings_remedy((enum setting_id)i, &remedy);
        config_problem(config, problems, (enum setting_id)i, wrong, buffer_string(&remedy));
    }
    buffer_free(&remedy);
}

static bool names_other_members(const struct config *config)
{
    return config_text(config, SETTING_JOIN) != NULL || config_text(config, SETTING_CLUSTER_CONFIG_PATH) != NULL;
}

/* There is no default unless a setting says which cluster is meant. Otherwise a node whose settings were forgotten would
   start an empty cluster. A single node doesn't use the host name, which differs in each new container. */
static void default_node_id(struct config *config)
{
    char host[NODE_ID_BYTES_MAX + 1] = "";
    if (config_number(config, SETTING_SINGLE_NODE) != 0) {
        config_set(config, SETTING_NODE_ID, "one", CONFIG_DEFAULT, "single_node");
    } else if (names_other_members(config) && gethostname(host, sizeof host - 1) == 0) {
        config_set(config, SETTING_NODE_ID, host, CONFIG_DEFAULT, "the host name");
    }
    config->values[SETTING_NODE_ID].valid = config_text(config, SETTING_NODE_ID) != NULL;
}

static void validate_node_id(struct config *config, struct buffer *problems)
{
    struct setting_value *value = &config->values[SETTING_NODE_ID];
    if (value->text == NULL) default_node_id(config);
    if (value->text == NULL) {
        config_problem(config, problems, SETTING_NODE_ID, "is required",
                       "give --id or NODE_ID, or --single-node to try Coracle with one node");
    } else if (value->valid && !node_id_is_valid(bytes_of_string(value->text))) {
        value->valid = false;
        config_problem(config, problems, SETTING_NODE_ID, "is not a valid node name",
                       "use at most 255 letters, digits, '-', '_' and '.', beginning with a letter or digit");
    }
}

/* Validates auto_compaction_retention, which has the same forms as in etcd. In revision mode, it is a number of
   revisions. In periodic mode, it is a number of hours, or a duration with units. */
static void validate_retention(struct config *config, struct buffer *problems)
{
    struct setting_value *value = &config->values[SETTING_COMPACTION_RETENTION];
    if (!value->valid || !config->values[SETTING_COMPACTION_MODE].valid) return;
    bool by_revision = config_number(config, SETTING_COMPACTION_MODE) == COMPACTION_MODE_REVISION;
    value->valid = by_revision ? settings_parse_count(value->text, RETENTION_REVISIONS_HIGH, &value->number)
                               : settings_parse_duration(value->text, RETENTION_MS_HIGH, &value->number);
    if (value->valid) return;
    config_problem(config, problems, SETTING_COMPACTION_RETENTION,
                   by_revision ? "isn't a number of revisions" : "isn't a valid duration",
                   by_revision ? "give an integer; durations require auto_compaction_mode periodic"
                               : "give hours as a number, or a duration such as 30m or 1h30m, of at most ten years");
}

static void validate_trusted_proxies(struct config *config, struct buffer *problems)
{
    struct setting_value *value = &config->values[SETTING_TRUSTED_PROXIES];
    struct trusted_proxies proxies;
    const char *wrong = value->text != NULL && value->valid ? trusted_proxies_parse(value->text, &proxies) : NULL;
    if (wrong == NULL) return;
    value->valid = false;
    config_problem(config, problems, SETTING_TRUSTED_PROXIES, wrong,
                   "give a list such as 10.0.0.7,10.1.0.0/16,fd00::/8");
}

static bool both_valid(const struct config *config, enum setting_id a, enum setting_id b)
{
    return config->values[a].valid && config->values[b].valid;
}

static void validate_related_settings(const struct config *config, struct buffer *problems)
{
    char what[96];
    if (both_valid(config, SETTING_HEARTBEAT, SETTING_ELECTION_TIMEOUT)) {
        uint64_t timeout = config_number(config, SETTING_ELECTION_TIMEOUT);
        if (config_number(config, SETTING_HEARTBEAT) * HEARTBEATS_PER_ELECTION_TIMEOUT > timeout) {
            snprintf(what, sizeof what, "is more than a third of election_timeout_in_millis, %" PRIu64, timeout);
            config_problem(config, problems, SETTING_HEARTBEAT, what,
                           "shorten it, or increase the election timeout; a tenth of the timeout is typical");
        }
    }
    if (config->values[SETTING_MEMORY_LIMIT].valid) {
        uint64_t limit_bytes = config_number(config, SETTING_MEMORY_LIMIT);
        if (limit_bytes > 0 && limit_bytes < MEMORY_LIMIT_BYTES_MIN) {
            config_problem(config, problems, SETTING_MEMORY_LIMIT, "is less than 16MiB",
                           "give a size with a unit, such as 512MiB, or 0 for all of the memory");
        }
    }
    if (both_valid(config, SETTING_API_FWD_TIMEOUT, SETTING_API_TIMEOUT)) {
        uint64_t timeout = config_number(config, SETTING_API_TIMEOUT);
        if (config_number(config, SETTING_API_FWD_TIMEOUT) > timeout) {
            snprintf(what, sizeof what, "is more than api_timeout_in_millis, %" PRIu64, timeout);
            config_problem(config, problems, SETTING_API_FWD_TIMEOUT, what,
                           "shorten it; the request would already have timed out");
        }
    }
    if (config->values[SETTING_CLUSTER_MODE].valid && config_number(config, SETTING_CLUSTER_MODE) == CLUSTER_MODE_K8S &&
        config_text(config, SETTING_CLUSTER_CONFIG_PATH) == NULL) {
        config_problem(config, problems, SETTING_CLUSTER_CONFIG_PATH, "is required in mode k8s",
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

static void default_path(struct config *config, enum setting_id id, const char *data, const char *name)
{
    if (config_text(config, id) != NULL) return;
    char *path = path_join(data, name);
    config_set(config, id, path, CONFIG_DEFAULT, "data_dir");
    config->values[id].valid = true;
    mem_free(path);
}

/* Chooses the default of data_dir. Under systemd, it is the service's StateDirectory=, which is passed in
   STATE_DIRECTORY. The default is <id>.coracle instead if that variable is unset or lists several paths, or if
   <id>.coracle already exists and so might hold the node's data. */
static void default_data_directory(struct config *config, char *const *environment)
{
    char name[NODE_ID_BYTES_MAX + sizeof ".coracle"];
    const struct setting_value *node_id = &config->values[SETTING_NODE_ID];
    const char *provided = environment_get(environment, "STATE_DIRECTORY");
    snprintf(name, sizeof name, "%s.coracle", node_id->valid ? node_id->text : "default");
    if (provided != NULL && strchr(provided, ':') == NULL && !config_is_directory(name)) {
        config_set(config, SETTING_DATA_DIR, provided, CONFIG_ENVIRONMENT, "STATE_DIRECTORY");
    } else {
        config_set(config, SETTING_DATA_DIR, name, CONFIG_DEFAULT, "default");
    }
    config->values[SETTING_DATA_DIR].valid = true;
}

static void resolve_paths(struct config *config, char *const *environment)
{
    if (config_text(config, SETTING_DATA_DIR) == NULL) default_data_directory(config, environment);
    char *data = config_data_directory(config_text(config, SETTING_DATA_DIR));
    default_path(config, SETTING_LOG_ENTRY_PATH, data, "log");
    default_path(config, SETTING_LOG_METADATA_PATH, data, "log/metadata");
    default_path(config, SETTING_RAFT_STATE_PATH, data, "state");
    default_path(config, SETTING_SNAPSHOT_PATH, data, "snapshot");
    mem_free(data);
    config->log_directory = without_trailing_slashes(config_text(config, SETTING_LOG_ENTRY_PATH));
    config->log_metadata_file = config_resolve_path(config_text(config, SETTING_LOG_METADATA_PATH), "metadata");
    config->raft_state_file = config_resolve_path(config_text(config, SETTING_RAFT_STATE_PATH), "state");
    config->snapshot_directory = without_trailing_slashes(config_text(config, SETTING_SNAPSHOT_PATH));
    config->lock_file = mem_format("%s.lock", config->raft_state_file);
}

/* Checks that no two of the node's files and directories have the same path. */
static void validate_distinct_paths(struct config *config, struct buffer *problems)
{
    char *snapshot_metadata = path_join(config->snapshot_directory, "metadata");
    const struct {
        const char *path;
        enum setting_id id;
    } paths[] = {
        {config->log_directory, SETTING_LOG_ENTRY_PATH},    {config->snapshot_directory, SETTING_SNAPSHOT_PATH},
        {snapshot_metadata, SETTING_SNAPSHOT_PATH},         {config->log_metadata_file, SETTING_LOG_METADATA_PATH},
        {config->raft_state_file, SETTING_RAFT_STATE_PATH}, {config->lock_file, SETTING_RAFT_STATE_PATH},
    };
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
        for (size_t j = i + 1; j < ARRAY_COUNT(paths); j++) {
            /* The WAL and the snapshots may share a directory, since their file names differ. */
            if (i == 0 && j == 1) continue;
            if (strcmp(paths[i].path, paths[j].path) != 0) continue;
            char what[160];
            snprintf(what, sizeof what, "has the same path as a file or directory of %s", config_field(paths[i].id));
            config_problem(config, problems, paths[j].id, what, "use a different path for each");
            config->values[paths[j].id].valid = false;
        }
    }
    mem_free(snapshot_metadata);
}

/* The default request timeout is this plus two election timeouts, as in etcd's ReqTimeout. */
#define REQUEST_MS 5000u

static void derive_api_timeouts(struct config *config)
{
    if (config->values[SETTING_API_TIMEOUT].text == NULL) {
        uint64_t election_ms = config_number(config, SETTING_ELECTION_TIMEOUT);
        config_derive_number(config, SETTING_API_TIMEOUT, REQUEST_MS + 2 * election_ms,
                             "5 s plus two election timeouts");
    }
    if (config->values[SETTING_API_FWD_TIMEOUT].text == NULL) {
        uint64_t request_ms = config_number(config, SETTING_API_TIMEOUT);
        config_derive_number(config, SETTING_API_FWD_TIMEOUT, request_ms, "api_timeout_in_millis");
    }
}

bool config_load(struct config *config, int argument_count, char **arguments, char *const *environment,
                 struct buffer *problems)
{
    *config = (struct config){0};
    struct flag_values flags = {0};
    size_t problems_before = problems->size;

    config_parse_flags(config, argument_count, arguments, &flags, problems);
    config_set_defaults(config);
    if (config->help || config->version) return problems->size == problems_before;
    if (flags.config_file == NULL) flags.config_file = environment_get(environment, "CORACLE_CONFIG_FILE");
    if (flags.config_file != NULL) config_apply_file(config, flags.config_file, problems);
    config_apply_environment(config, environment, problems);
    config_apply_flags(config, &flags);

    validate_each_setting(config, problems);
    derive_api_timeouts(config);
    if (config_number(config, SETTING_SINGLE_NODE) != 0 && names_other_members(config)) {
        config_problem(config, problems, SETTING_SINGLE_NODE, "can't be combined with join or cluster_config_path",
                       "remove it to run a member of that cluster");
    }
    validate_node_id(config, problems);
    validate_retention(config, problems);
    validate_trusted_proxies(config, problems);
    validate_related_settings(config, problems);
    resolve_paths(config, environment);
    record_given_settings(config);
    validate_distinct_paths(config, problems);
    if (data_dir_belongs_to_etcd(config)) {
        config_problem(config, problems, SETTING_DATA_DIR, "contains etcd data",
                       "move that directory away and import it with `coracle restore`, or use another directory");
    }
    return problems->size == problems_before;
}

static void append_setting_value(const struct config *config, enum setting_id id, struct buffer *out)
{
    const struct setting_value *value = &config->values[id];
    const char *text = value->text;
    if (id == SETTING_LOG_METADATA_PATH) text = config->log_metadata_file;
    if (id == SETTING_RAFT_STATE_PATH) text = config->raft_state_file;
    enum setting_kind kind = settings_table[id].kind;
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
    for (unsigned i = 0; i < SETTING_COUNT; i++) {
        json_append_format(out, ",\n  %s: {'value': ", settings_table[i].field);
        append_setting_value(config, (enum setting_id)i, out);
        json_append_format(out, ", 'from': %s}", config->values[i].origin);
    }
    buffer_append_string(out, "\n}\n");
}

void config_help(struct buffer *out)
{
    struct config config = {0};
    struct flag_values flags = {0};
    struct option_row rows[FLAG_COUNT];
    config_set_defaults(&config);
    for (unsigned i = 0; i < SETTING_COUNT; i++) flags.values[i] = config.values[i].text;
    build_flag_rows(&config, &flags, rows);
    options_describe(rows, FLAG_COUNT, out);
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
        return "free some space on that file system";
    default:
        return "choose another path";
    }
}

static void check_directory_setting(const struct config *config, enum setting_id id, const char *directory,
                                    struct created_directory **created, struct buffer *problems)
{
    if (!config->values[id].valid) return; /* already reported; avoid follow-on errors */
    int failure = create_trial_directories(directory, created);
    if (failure == 0 && access(directory, R_OK | W_OK | X_OK) != 0) failure = errno;
    if (failure == 0) return;
    char what[640];
    snprintf(what, sizeof what, "can't be used: %.500s: %s", directory, strerror(failure));
    config_problem(config, problems, id, what, remedy_for_errno(failure));
}

static void check_file_setting(const struct config *config, enum setting_id id, const char *file,
                               struct created_directory **created, struct buffer *problems)
{
    if (!config->values[id].valid) return;
    char *directory = path_directory(file);
    check_directory_setting(config, id, directory, created, problems);
    mem_free(directory);
    struct stat about;
    if (stat(file, &about) != 0) return;
    if (!S_ISREG(about.st_mode)) {
        config_problem(config, problems, id, "is not a regular file", "choose another path");
    } else if (access(file, R_OK | W_OK) != 0) {
        char what[128];
        snprintf(what, sizeof what, "can't be used: %s", strerror(errno));
        config_problem(config, problems, id, what, remedy_for_errno(errno));
    }
}

static void check_credentials(const struct config *config, struct buffer *problems)
{
    struct os_signer *signer;
    struct node_credentials credentials;
    char text[ERROR_TEXT_BYTES] = "";
    if (credentials_open_jwt_signer(config_text(config, SETTING_AUTH_TOKEN), &signer, text) != ERR_OK)
        config_add_problem(problems, "%s", text);
    os_signer_free(signer);
    if (credentials_load(config, &credentials, text) != ERR_OK) config_add_problem(problems, "%s", text);
}

bool config_check_paths(const struct config *config, struct buffer *problems)
{
    const struct {
        enum setting_id id;
        const char *path;
        void (*check)(const struct config *config, enum setting_id id, const char *path,
                      struct created_directory **created, struct buffer *problems);
    } paths[] = {
        {SETTING_LOG_ENTRY_PATH, config->log_directory, check_directory_setting},
        {SETTING_LOG_METADATA_PATH, config->log_metadata_file, check_file_setting},
        {SETTING_RAFT_STATE_PATH, config->raft_state_file, check_file_setting},
        {SETTING_SNAPSHOT_PATH, config->snapshot_directory, check_directory_setting},
    };
    size_t problems_before = problems->size;
    struct created_directory *created = NULL;
    char *data = config_data_directory(config_text(config, SETTING_DATA_DIR));
    bool is_checked = false, is_good = true;
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
        bool is_inside = strncmp(paths[i].path, data, strlen(data)) == 0 && paths[i].path[strlen(data)] == '/';
        if (is_inside && !is_checked) {
            size_t size = problems->size;
            check_directory_setting(config, SETTING_DATA_DIR, data, &created, problems);
            is_checked = true;
            is_good = problems->size == size;
        }
        /* If the data directory is unusable, skip the paths inside it, which would only repeat the same error. */
        if (!is_inside || is_good) paths[i].check(config, paths[i].id, paths[i].path, &created, problems);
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
