/*
 * config.h - a node's settings: their definitions and values, and how they are loaded and validated.
 *
 * A setting is one row of settings_table. Its flag, environment variable, JSON field, help and validation all come from
 * that row. The row fills one member of struct config, its destination, and code reads that member directly.
 * The functions here name a setting by the member's address, as in config_is_default(config, &config->api_port).
 * An address that no row fills fails an assertion.
 *
 * In order of precedence, a value comes from a flag, an environment variable, the --config-file, or the default.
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
#include "os/log_output.h"
#include "server/server_config.h"

/* ---- the table of settings ---- */

enum setting_kind {
    SETTING_IS_TEXT,
    SETTING_IS_PATH,
    SETTING_IS_PORT,
    SETTING_IS_MILLIS,
    SETTING_IS_SECONDS,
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
    size_t offset; /* of the destination in struct config, whose type depends on `kind` */

    /* The default, as an operator would write it. If it is NULL, a text or path is unset, and a number or switch keeps
       what server_config_defaults gives it. That is for defaults that the simulator and libreplog need, too. */
    const char *default_text;
    bool has_derived_default; /* a number whose default config_load computes from other settings */

    uint64_t min, max;       /* the inclusive range of a number */
    const char *choices;     /* "a|b", in the order of the destination's enum */
    const char *placeholder; /* stands for the value in --help; NULL for the usual word of the kind */
    bool is_secret;          /* the value is never shown: not in the log, a bundle, --print-config or `ps` */
    const char *help;
};

extern const struct setting settings_table[];
extern const size_t settings_count;

/* Returns the setting with this JSON field name, or NULL. */
const struct setting *settings_find_field(const char *name);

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
const char *settings_parse(const struct setting *setting, const char *text, uint64_t *number);

/* Parses a nonnegative integer of at most `high`. */
bool settings_parse_count(const char *text, uint64_t high, uint64_t *out);
/* Parses a number of hours, or a Go duration such as "1h30m", "1.5h" or "300ms". Rounds up to milliseconds. Returns
   false if the result exceeds `high_ms`. */
bool settings_parse_duration(const char *text, uint64_t high_ms, uint64_t *out_ms);

/* Appends a description of the setting's valid values, for use in an error message. */
void settings_remedy(const struct setting *setting, struct buffer *out);

/* Returns true for the kinds whose values are strings, rather than numbers or switches. */
static inline bool setting_kind_is_string(enum setting_kind kind)
{
    return kind == SETTING_IS_TEXT || kind == SETTING_IS_PATH || kind == SETTING_IS_CHOICE;
}

/* ---- one node's values ---- */

/* The values of the SETTING_IS_CHOICE settings, in the order of their `choices` strings. */
enum cluster_mode { CLUSTER_MODE_STATIC, CLUSTER_MODE_CLUSTER_FILE, CLUSTER_MODE_K8S };
enum compression { COMPRESSION_LZ4, COMPRESSION_OFF };
enum compaction_mode { COMPACTION_MODE_PERIODIC, COMPACTION_MODE_REVISION };
enum tls_version { TLS_VERSION_1_2, TLS_VERSION_1_3 };

enum config_source { CONFIG_DEFAULT, CONFIG_FILE, CONFIG_ENVIRONMENT, CONFIG_FLAG, CONFIG_DERIVED };

/* A setting as it was given, for messages and for --print-config. */
struct setting_value {
    char *text;      /* the unparsed value, owned; NULL if it isn't set */
    uint64_t number; /* the parsed text, in its own unit; unused for strings and paths */
    bool valid;      /* the value is valid on its own; conflicts with other settings are checked separately */
    enum config_source source;
    /* Where the value came from, for display: "--api-port", "CORACLE_API_PORT", "config.json", "default". */
    char origin[72];
};

/* The TLS settings of one port. */
struct tls_port_config {
    const char *cert_file, *key_file, *ca_file, *crl_file;
    const char *allowed_hosts;
    bool client_cert_auth, is_automatic;

    /* Only the peer port has settings for these. */
    const char *client_cert_file, *client_key_file;
    const char *allowed_names;
    bool is_optional, skips_client_san;
};

/* A command that translates its own flags into those of `coracle serve`. */
struct config_front_end {
    /* Appends what the operator wrote to set `flag`, which has no dashes. A problem names that instead of the flag. */
    void (*append_origin)(const void *user, const char *flag, struct buffer *out);
    const void *user;
};

/* The rows of settings_table describe the destinations. A string belongs to `values`, and is NULL if it isn't set. An
   invalid number is 0. */
struct config {
    /* The settings that the server reads. context_server_config adds what follows from the others. */
    struct server_config server;

    const char *node_id;
    uint16_t api_port, rpc_port;
    const char *listen_host, *listen_metrics_urls, *trusted_proxies;
    bool trusted_network;

    bool single_node, witness, strict_reconfig_check;
    enum cluster_mode cluster_mode;
    const char *cluster_config_path, *join, *join_token, *cluster_secret_file;

    const char *data_dir, *log_entry_path, *log_metadata_path, *raft_state_path, *snapshot_path;
    enum compression compression;
    enum compaction_mode compaction_mode;
    const char *compaction_retention;

    struct tls_port_config client_tls, peer_tls;
    uint32_t self_signed_cert_years;
    enum tls_version tls_min_version, tls_max_version;
    const char *cipher_suites;

    const char *root_password_file, *auth_token;
    uint32_t bcrypt_cost;
    bool core_dumps, confine;

    const char *audit_log;
    uint64_t audit_log_bytes;
    uint32_t audit_log_keep;
    enum logger_level log_level;
    enum os_log_format log_format;

    /* The members from here on aren't destinations. */
    struct setting_value *values; /* one for each row of settings_table; owned */
    /* The resolved paths, owned. config_load fills them in. */
    char *log_directory;
    char *log_metadata_file;
    char *raft_state_file;
    char *snapshot_directory;
    char *member_directory;            /* DATA/member, which has the files unless their paths are set */
    char *lock_file;                   /* located next to the Raft state file, which holds this node's identity */
    struct buffer warnings;            /* one line for each valid but unusual setting */
    struct buffer given;               /* lines of name=value pairs for all non-default settings, to be logged */
    struct config_front_end front_end; /* all zero for `coracle serve` */
    bool runs_as_etcd;                 /* the settings come from the flags of `coracle etcd` */
    bool print_config, check, init, help, version; /* flags that select an action other than serving */
};

/* Sets the defaults that don't depend on other settings. config_load begins with this. */
void config_init(struct config *config);
/* Frees everything that config_init and config_load have allocated. Also accepts a zeroed struct. */
void config_free(struct config *config);

/* Convert between a setting's row and its destination. */
void *config_destination(struct config *config, const struct setting *setting);
const struct setting *config_setting(const struct config *config, const void *destination);

struct setting_value *config_value(const struct config *config, const void *destination);
/* Returns true if the setting has a value, and no problem with it is known. */
bool config_is_valid(const struct config *config, const void *destination);
/* Returns true if the setting was neither given nor derived. */
bool config_is_default(const struct config *config, const void *destination);

/* Replaces a value with a copy of `text`, and parses it into the destination. `origin` names its source, for display. */
void config_set(struct config *config, void *destination, const char *text, enum config_source source,
                const char *origin);
/* Replaces a setting's default with a derived value. `origin` names what it was derived from. */
void config_derive_number(struct config *config, void *destination, uint64_t number, const char *origin);

/* Appends one line to `problems`. */
void config_add_problem(struct buffer *problems, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Appends a line to the problems: "field: what (value, from origin); remedy". A missing value is shown as "(not
   set)". */
void config_problem(const struct config *config, struct buffer *problems, const void *destination, const char *what,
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

/*
 * Loads and validates the settings from `arguments` (without the binary and the subcommand), from `environment`
 * (NULL-terminated, like environ), and from the config file that they name. Returns false after adding one line per
 * problem to `problems`. The caller must call config_free in either case. With --help or --version, nothing is
 * validated. Conflicting ports are detected later, by join_resolve, since ports may come from the cluster
 * configuration.
 */
bool config_load(struct config *config, int argument_count, char **arguments, char *const *environment,
                 struct buffer *problems);
/* Like config_load, for arguments that a front end has built. Its `user` is borrowed for the config's lifetime. */
bool config_load_for(struct config_front_end front_end, struct config *config, int argument_count, char **arguments,
                     char *const *environment, struct buffer *problems);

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
