/*
 * config.h - the values of one node's settings. config.h reads them, and config.h tries what they name.
 * (Config)
 *
 * A setting is a row of the table in config.c: the name of its JSON field, its flag, its allowed values, its default,
 * its meaning. A flag replaces the environment variable, which replaces the value in the file of --config-file, which
 * replaces the default. The environment variable of --some-flag is CORACLE_SOME_FLAG. NODE_ID, CLUSTER_CONFIG_PATH and
 * RUNNING_IN_K8S_ENV are also read. systemd's STATE_DIRECTORY only replaces the default of data_dir.
 *
 * All problems are found at once. Each one is a line:
 *
 *     field: what is wrong (value, from where); what to do
 *
 * Durations are whole milliseconds; sizes are bytes, or take KiB, MiB, GiB.
 *
 * If a path exists as a directory, or ends in a slash, our file is made inside it. Otherwise the path is the file. This
 * rule holds for the log's metadata and the raft state. The paths of the log and of the snapshots are directories.
 * Reading the settings creates nothing.
 */
#ifndef CORACLE_NODE_CONFIG_H
#define CORACLE_NODE_CONFIG_H

#include "base/bytes.h"
#include "base/types.h"
#include "codec/json.h"

/* ---- the table of settings ---- */

enum setting_id {
    SETTING_NODE_ID,
    SETTING_API_PORT,
    SETTING_RPC_PORT,
    SETTING_LISTEN_HOST,
    SETTING_LISTEN_METRICS_URLS,
    SETTING_HOST_WHITELIST,
    SETTING_CLUSTER_MODE,
    SETTING_CLUSTER_CONFIG_PATH,
    SETTING_JOIN,
    SETTING_JOIN_TOKEN,
    SETTING_CLUSTER_SECRET_FILE,
    SETTING_DATA_DIR,
    SETTING_LOG_ENTRY_PATH,
    SETTING_LOG_METADATA_PATH,
    SETTING_RAFT_STATE_PATH,
    SETTING_SNAPSHOT_PATH,
    SETTING_ELECTION_TIMEOUT,
    SETTING_HEARTBEAT,
    SETTING_RPC_TIMEOUT,
    SETTING_API_TIMEOUT,
    SETTING_API_FWD_TIMEOUT,
    SETTING_CONN_RETRY_ATTEMPTS,
    SETTING_MAX_REQUEST_BYTES,
    SETTING_MAX_TXN_OPS,
    SETTING_MAX_STREAMS,
    SETTING_SEGMENT_BYTES,
    SETTING_SNAPSHOT_LOG_BYTES,
    SETTING_SNAPSHOT_STATE_PERCENT,
    SETTING_CACHE_BYTES,
    SETTING_LOG_TAIL_BYTES,
    SETTING_SCRUB_INTERVAL,
    SETTING_SCRUB_RATE,
    SETTING_MAX_CONNECTIONS,
    SETTING_QUOTA,
    SETTING_HISTORY,
    SETTING_COMPACTION_MODE,
    SETTING_COMPACTION_RETENTION,
    SETTING_CONNECTION_MEMORY,
    SETTING_IDLE_TIMEOUT,
    SETTING_WATCH_PROGRESS,
    SETTING_SLOW_CALL,
    SETTING_CONSOLE,
    SETTING_CERT_FILE,
    SETTING_KEY_FILE,
    SETTING_CLIENT_CERT_AUTH,
    SETTING_TRUSTED_CA_FILE,
    SETTING_CLIENT_CRL_FILE,
    SETTING_CLIENT_CERT_ALLOWED_HOSTNAME,
    SETTING_PEER_CERT_FILE,
    SETTING_PEER_KEY_FILE,
    SETTING_PEER_CLIENT_CERT_FILE,
    SETTING_PEER_CLIENT_KEY_FILE,
    SETTING_PEER_CLIENT_CERT_AUTH,
    SETTING_PEER_TRUSTED_CA_FILE,
    SETTING_PEER_CRL_FILE,
    SETTING_PEER_CERT_ALLOWED_CN,
    SETTING_PEER_CERT_ALLOWED_HOSTNAME,
    SETTING_PEER_SKIP_SAN,
    SETTING_PEER_TLS_OPTIONAL,
    SETTING_AUTO_TLS,
    SETTING_PEER_AUTO_TLS,
    SETTING_SELF_SIGNED_CERT_VALIDITY,
    SETTING_TLS_MIN_VERSION,
    SETTING_TLS_MAX_VERSION,
    SETTING_CIPHER_SUITES,
    SETTING_CLUSTER_TOKEN,
    SETTING_FORCE_START,
    SETTING_FORCE_NEW_CLUSTER,
    SETTING_LEARNER,
    SETTING_SERVE_CLIENTS,
    SETTING_PRIORITY,
    SETTING_WITNESS,
    SETTING_MAX_LEARNERS,
    SETTING_STRICT_CHANGES,
    SETTING_UPGRADE_WAIT,
    SETTING_AUTH_TOKEN,
    SETTING_AUTH_TOKEN_TTL,
    SETTING_BCRYPT_COST,
    SETTING_AUDIT_LOG,
    SETTING_AUDIT_READS,
    SETTING_AUDIT_LOG_BYTES,
    SETTING_AUDIT_LOG_KEEP,
    SETTING_LOG_LEVEL,
    SETTING_LOG_FORMAT,
    SETTING_COUNT,
};

/* The values of the choices, in the order of their rows in config.c. */
enum cluster_mode { CLUSTER_MODE_STATIC, CLUSTER_MODE_CLUSTER_FILE, CLUSTER_MODE_K8S };
enum compaction_mode { COMPACTION_MODE_PERIODIC, COMPACTION_MODE_REVISION };

enum setting_kind {
    SETTING_IS_TEXT,
    SETTING_IS_PATH,
    SETTING_IS_PORT,
    SETTING_IS_MILLIS,
    SETTING_IS_BYTES,
    SETTING_IS_NUMBER,
    SETTING_IS_PERCENT,
    SETTING_IS_SWITCH,
    SETTING_IS_CHOICE,
};

struct setting {
    const char *field;       /* in JSON */
    const char *flag;        /* without "--" */
    const char *second_flag; /* another name for it, or NULL */
    const char *environment; /* also read, besides CORACLE_<FLAG>; NULL if there is none */
    enum setting_kind kind;
    const char *default_text; /* NULL if there is none, or if it follows from other settings */
    uint64_t low, high;       /* for numbers, inclusive */
    const char *choices;      /* for a choice: "a|b" */
    const char *help;         /* the meaning, in one sentence or two; NULL if the help doesn't show the setting */
};

extern const struct setting settings_table[SETTING_COUNT];

/* Returns the setting with this field, or SETTING_COUNT if there is none. */
enum setting_id settings_find_field(const char *name);

/* Returns the field that was probably meant, or NULL. The text is static. */
const char *settings_nearest_field(const char *name);

/* Writes the name of the flag's variable to `out` (64 bytes): "CORACLE_API_PORT" for api-port. */
void settings_environment_name(const char *flag, char *out);

/* Returns a copy of a value that was given as a flag or a variable, without what is around it by mistake: quotes, which
   container engines keep, and the line end of a file from Windows. The copy is complete if there is a file of that name,
   since data may lie there. */
char *settings_unquote(const char *text);

/* Reads a value. Returns NULL if it is good, and sets *number for all but texts and paths. Otherwise returns what is
   wrong with it, as static text. */
const char *settings_parse(enum setting_id id, const char *text, uint64_t *number);

/* Reads a whole number of at most `high`. */
bool settings_parse_count(const char *text, uint64_t high, uint64_t *out);
/* Reads a number of hours, or a duration in the form of Go's programs: "1h30m", "1.5h", "300ms". Rounds up to
   milliseconds. The result must be at most `high_ms`. */
bool settings_parse_duration(const char *text, uint64_t high_ms, uint64_t *out_ms);

/* Appends what to give instead, such as "give a port from 1 to 65535". */
void settings_remedy(enum setting_id id, struct buffer *out);

/* ---- one node's values ---- */

enum config_source { CONFIG_DEFAULT, CONFIG_FILE, CONFIG_ENVIRONMENT, CONFIG_FLAG, CONFIG_DERIVED };

struct setting_value {
    char *text; /* as it was given, owned; NULL if it isn't set */
    /* The value, unless it is a text or a path. For a choice, its place in the list. For the compaction's retention,
       milliseconds or revisions. */
    uint64_t number;
    bool valid; /* by itself, without the other settings */
    enum config_source source;
    char origin[72]; /* for people: "--api-port", "CORACLE_API_PORT", "config.json", "default" */
};

struct config {
    struct setting_value values[SETTING_COUNT];
    /* The paths by the rule above, owned; config_load fills them in. */
    char *log_directory;
    char *log_metadata_file;
    char *raft_state_file;
    char *snapshot_directory;
    char *lock_file;                         /* next to the raft state, which says who this node is */
    struct buffer warnings;                  /* lines about unusual settings that aren't wrong, each ended by '\n' */
    struct buffer given;                     /* for the log: lines of name=value for the settings that aren't
                                                defaults */
    bool print_config, check, help, version; /* flags that ask for something other than to serve */
};

/* Frees the values. config_load fills them in. */
void config_free(struct config *config);

static inline const char *config_text(const struct config *config, enum setting_id id)
{
    return config->values[id].text;
}
static inline uint64_t config_number(const struct config *config, enum setting_id id)
{
    return config->values[id].number;
}

/* Replaces a value by a copy of `text`. `origin` says for people where it comes from. */
void config_set(struct config *config, enum setting_id id, const char *text, enum config_source source,
                const char *origin);
/* Sets a setting that has its default to a value that follows from something else. `origin` says from what. */
void config_derive_number(struct config *config, enum setting_id id, uint64_t number, const char *origin);

/* Returns the field's name in JSON, with which its problems begin. */
const char *config_field(enum setting_id id);

/* Appends a line to the problems. */
void config_add_problem(struct buffer *problems, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Appends a problem's line: "field: what (value, from origin); remedy". A missing value is "(not set)". */
void config_problem(const struct config *config, struct buffer *problems, enum setting_id id, const char *what,
                    const char *remedy);

/* Appends a line to the warnings. */
void config_warn(struct config *config, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Adds a pair to `given`. config_load has added the settings that it read. */
void config_record_given(struct config *config, const char *name, const char *value);

/* Returns the directory with the data of a node that was given `directory`: its member/, as in etcd. The caller owns
   the path. */
char *config_data_directory(const char *directory);

bool config_is_directory(const char *path);
/* Resolves a path by the rule above; owned by the caller. */
char *config_resolve_path(const char *path, const char *file_name);

/* ---- files named by the settings ---- */

/* The field that names the file. Problems begin with it. */
enum settings_file { SETTINGS_FILE_CONFIG, SETTINGS_FILE_CLUSTER };

/* Reads a file of at most 1 MiB. Returns false after adding a problem. */
bool settings_file_read(enum settings_file file, const char *path, struct buffer *out, struct buffer *problems);

/* Adds the problem that the file can't be read. `failure` is an errno. */
void settings_file_unreadable(enum settings_file file, const char *path, int failure, struct buffer *problems);

/* Parses the text of a file, with or without a byte order mark. Returns NULL after adding a problem. The result is in
   `arena`. */
json_t *settings_file_parse(enum settings_file file, const char *path, struct bytes text, struct arena *arena,
                            struct buffer *problems);

/* ---- loading, validating and printing (config_load.c) ---- */

/*
 * Reads and validates the settings from `arguments` (without program and command), `environment` (NULL-terminated, like
 * environ) and the file that they name. Returns false if there is a problem; `problems` has one line for each, ended by
 * '\n'. The caller must call config_free in both cases. With --help or --version nothing is validated. join_resolve
 * checks that the ports differ, since they may come from the cluster configuration.
 */
bool config_load(struct config *config, int argument_count, char **arguments, char *const *environment,
                 struct buffer *problems);

/* Appends the whole effective configuration as JSON: {"field": {"value": …, "from": "…"}, …}, ended by '\n'. */
void config_print(const struct config *config, struct buffer *out);

/* Appends one paragraph for each flag, as `serve --help` prints it. */
void config_help(struct buffer *out);

/*
 * Returns true if the paths, the certificates and auth_token can be used. Each path must exist or be possible to
 * create, and must be writable. Missing directories are created and removed again. Problems are added as by
 * config_load.
 */
bool config_check_paths(const struct config *config, struct buffer *problems);

/* ---- the memory budget (memory_budget.c) ---- */

struct logger;
struct server_config;

/*
 * config.h - divides the memory that the process may use (os/limits.h) among its largest users.
 *
 *     the store          at most a third. While a leader's snapshot is installed there are two stores: the old one
 *                        serves until the new one is complete. So two thirds are reserved.
 *     its history        a quarter, unless it is set. This is part of the store's third: the history gets the room
 *                        that the live keys leave.
 *     clients            at most an eighth, unless it is set
 *     all the rest       the log's cache, entries that aren't applied yet, the allocator
 *
 * A witness has neither a store nor clients. It gets small limits, whatever its machine has.
 */

/* Lowers the limits in `server` that don't fit into `limit_bytes`. `server` was filled in from `config`. Logs a warning
   if it lowers a quota that was set, or if `limit_bytes` is too low for an ordinary load. */
void memory_budget_apply(const struct config *config, uint64_t limit_bytes, struct server_config *server,
                         struct logger *logger);

#endif
