/*
 * settings.h - the table of settings: their names, allowed values and meanings. config.h has their values in one node.
 */
#ifndef CORACLE_NODE_SETTINGS_H
#define CORACLE_NODE_SETTINGS_H

#include "base/bytes.h"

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

/* The values of the choices, in the order of their rows in settings.c. */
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

#endif
