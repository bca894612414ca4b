/*
 * config.h - a node's settings: their definitions and values, and how they are loaded and validated.
 *
 * Each setting is a row of settings_table in config.c, with its JSON field, flag, allowed values, default and help
 * text. In order of precedence, a value comes from a flag, an environment variable, the --config-file, or the default.
 * The environment variable for --some-flag is CORACLE_SOME_FLAG. NODE_ID, CLUSTER_CONFIG_PATH and RUNNING_IN_K8S_ENV
 * are also read. systemd's STATE_DIRECTORY only overrides the default of data_dir.
 *
 * Validation collects all problems instead of stopping at the first. Each problem is one line:
 *
 *      field: what is wrong (value, from where); what to do
 *
 * Durations are integers in milliseconds. Sizes are in bytes, or have the suffix KiB, MiB or GiB.
 *
 * The paths of the WAL and of the snapshots are directories. The paths of the WAL metadata and of the Raft state are
 * files, unless they end in a slash or name an existing directory; then the file is created inside that directory.
 * Loading the settings creates no files.
 */
#ifndef CORACLE_NODE_CONFIG_H
#define CORACLE_NODE_CONFIG_H

#include "base/bytes.h"
#include "codec/json.h"

/* ---- the table of settings ---- */

enum setting_id {
    SETTING_NODE_ID,
    SETTING_SINGLE_NODE,
    SETTING_API_PORT,
    SETTING_RPC_PORT,
    SETTING_LISTEN_HOST,
    SETTING_LISTEN_METRICS_URLS,
    SETTING_HOST_WHITELIST,
    SETTING_TRUSTED_PROXIES,
    SETTING_TRUSTED_PROXY_HEADER,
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
    SETTING_MEMORY_LIMIT,
    SETTING_QUOTA,
    SETTING_HISTORY,
    SETTING_COMPRESSION,
    SETTING_COMPACTION_MODE,
    SETTING_COMPACTION_RETENTION,
    SETTING_CONNECTION_MEMORY,
    SETTING_IDLE_TIMEOUT,
    SETTING_WATCH_PROGRESS,
    SETTING_SLOW_CALL,
    SETTING_KEEPALIVE_INTERVAL,
    SETTING_KEEPALIVE_TIMEOUT,
    SETTING_CONSOLE,
    SETTING_CORE_DUMPS,
    SETTING_CONFINE,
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
    SETTING_FORCE_NEW_CLUSTER,
    SETTING_LEARNER,
    SETTING_SERVE_CLIENTS,
    SETTING_PRIORITY,
    SETTING_AVOID_SLOW_MEMBERS,
    SETTING_WITNESS,
    SETTING_MAX_LEARNERS,
    SETTING_STRICT_CHANGES,
    SETTING_UPGRADE_WAIT,
    SETTING_ROOT_PASSWORD_FILE,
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

/* The values of the SETTING_IS_CHOICE settings, in the order of their `choices` strings. */
enum cluster_mode { CLUSTER_MODE_STATIC, CLUSTER_MODE_CLUSTER_FILE, CLUSTER_MODE_K8S };
enum compression { COMPRESSION_LZ4, COMPRESSION_OFF };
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
    const char *field;       /* the name in JSON */
    const char *flag;        /* without "--" */
    const char *second_flag; /* an alias, or NULL */
    const char *environment; /* a variable that is read in addition to CORACLE_<FLAG>, or NULL */
    enum setting_kind kind;
    const char *default_text; /* NULL if there is no default, or if it is derived from other settings */
    uint64_t low, high;       /* the inclusive range of a number */
    const char *choices;      /* for a choice: "a|b"; for a text: its placeholder in --help, or NULL for "NAME" */
    const char *help;         /* NULL for a hidden setting */
};

extern const struct setting settings_table[SETTING_COUNT];

/* Returns the setting with this JSON field name, or SETTING_COUNT if there is none. */
enum setting_id settings_find_field(const char *name);

/* Returns the closest field name to a misspelled one, or NULL. The string is static. */
const char *settings_nearest_field(const char *name);

/*
 * Returns a copy of a flag's or environment variable's value, without surrounding quotes or a trailing CR. Container
 * engines pass such quotes through, and a CR comes from a file written on Windows. The caller owns the copy.
 *
 * If the unmodified value names an existing file or directory, nothing is stripped, since the node's data may already
 * be stored under that exact name.
 */
char *settings_unquote(const char *text);

/* Parses a setting's value. If it is valid, returns NULL and, for settings other than strings and paths, sets *number.
   Otherwise returns a static description of the problem. */
const char *settings_parse(enum setting_id id, const char *text, uint64_t *number);

/* Parses a nonnegative integer of at most `high`. */
bool settings_parse_count(const char *text, uint64_t high, uint64_t *out);
/* Parses a number of hours, or a Go duration such as "1h30m", "1.5h" or "300ms". Rounds up to milliseconds. Returns
   false if the result exceeds `high_ms`. */
bool settings_parse_duration(const char *text, uint64_t high_ms, uint64_t *out_ms);

/* Appends a description of the setting's valid values, for use in an error message. */
void settings_remedy(enum setting_id id, struct buffer *out);

/* ---- one node's values ---- */

enum config_source { CONFIG_DEFAULT, CONFIG_FILE, CONFIG_ENVIRONMENT, CONFIG_FLAG, CONFIG_DERIVED };

struct setting_value {
    char *text; /* the unparsed value, owned; NULL if it isn't set */
    /* The parsed value; unused for strings and paths. For a choice, it is the index in the list of choices. For
       auto_compaction_retention, it is in milliseconds or revisions, depending on auto_compaction_mode. */
    uint64_t number;
    bool valid; /* the value is valid on its own; conflicts with other settings are checked separately */
    enum config_source source;
    /* Where the value came from, for display: "--api-port", "CORACLE_API_PORT", "config.json", "default". */
    char origin[72];
};

struct config {
    struct setting_value values[SETTING_COUNT];
    /* The resolved paths, owned. config_load fills them in. */
    char *log_directory;
    char *log_metadata_file;
    char *raft_state_file;
    char *snapshot_directory;
    char *lock_file;                         /* located next to the Raft state file, which holds this node's identity */
    struct buffer warnings;                  /* one line for each valid but unusual setting */
    struct buffer given;                     /* lines of name=value pairs for all non-default settings, to be logged */
    bool runs_as_etcd;                       /* the settings come from the flags of `coracle etcd` */
    bool print_config, check, help, version; /* flags that select an action other than serving */
};

/* Frees everything that config_load has allocated. */
void config_free(struct config *config);

static inline const char *config_text(const struct config *config, enum setting_id id)
{
    return config->values[id].text;
}
static inline uint64_t config_number(const struct config *config, enum setting_id id)
{
    return config->values[id].number;
}

/* Replaces a value with a copy of `text`. `origin` names its source, for display. */
void config_set(struct config *config, enum setting_id id, const char *text, enum config_source source,
                const char *origin);
/* Replaces a setting's default with a derived value. `origin` names what it was derived from. */
void config_derive_number(struct config *config, enum setting_id id, uint64_t number, const char *origin);

/* Returns the setting's JSON field name. */
const char *config_field(enum setting_id id);

/* Appends one line to `problems`. */
void config_add_problem(struct buffer *problems, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Appends a line to the problems: "field: what (value, from origin); remedy". A missing value is shown as "(not
   set)". */
void config_problem(const struct config *config, struct buffer *problems, enum setting_id id, const char *what,
                    const char *remedy);

/* Adds a name=value pair to config->given, the non-default settings that are logged at startup. config_load does this
   for the settings that it reads. */
void config_record_given(struct config *config, const char *name, const char *value);

/* Returns the subdirectory member/ of a data directory, which holds the node's files, as in etcd. The caller owns the
   path. */
char *config_data_directory(const char *directory);

bool config_is_directory(const char *path);
/* Returns path/file_name if `path` is a directory or ends in a slash, and otherwise a copy of `path`. The caller owns
   the result. */
char *config_resolve_path(const char *path, const char *file_name);

/* ---- files named by the settings ---- */

/* Identifies which setting named a file: config_file or cluster_config_path. Error messages about the file begin with
   that setting's name. */
enum settings_file { SETTINGS_FILE_CONFIG, SETTINGS_FILE_CLUSTER };

/* Reads a file of at most 1 MiB. On failure, appends a message to `problems` and returns false. */
bool settings_file_read(enum settings_file file, const char *path, struct buffer *out, struct buffer *problems);

/* Appends a message to `problems` saying that the file can't be read. `failure` is an errno value. */
void settings_file_unreadable(enum settings_file file, const char *path, int failure, struct buffer *problems);

/* Parses a JSON file's content, ignoring a byte order mark. The result is allocated in `arena`. On failure, appends a
   message to `problems` and returns NULL. */
json_t *settings_file_parse(enum settings_file file, const char *path, struct bytes text, struct arena *arena,
                            struct buffer *problems);

/* ---- loading, validating and printing (config_load.c) ---- */

/* Returns true for the kinds whose values are strings, rather than numbers or switches. */
static inline bool setting_kind_is_string(enum setting_kind kind)
{
    return kind == SETTING_IS_TEXT || kind == SETTING_IS_PATH || kind == SETTING_IS_CHOICE;
}

/*
 * Loads and validates the settings from `arguments` (without the binary and the subcommand), from `environment`
 * (NULL-terminated, like environ), and from the config file that they name. Returns false after adding one line per
 * problem to `problems`. The caller must call config_free in either case. With --help or --version, nothing is
 * validated. Conflicting ports are detected later, by join_resolve, since ports may come from the cluster
 * configuration.
 */
bool config_load(struct config *config, int argument_count, char **arguments, char *const *environment,
                 struct buffer *problems);

/* Appends the effective configuration as JSON: {"field": {"value": …, "from": "…"}, …}, followed by '\n'. */
void config_print(const struct config *config, struct buffer *out);

/* Appends one paragraph for each flag, as `serve --help` prints it. */
void config_help(struct buffer *out);

/*
 * Returns true if the paths, certificates and credentials are usable. Each path must be writable, and must exist or be
 * creatable; to test that, missing directories are created and then removed. Adds problems as config_load does.
 */
bool config_check_paths(const struct config *config, struct buffer *problems);

#endif
