/*
 * etcd_flags.h - etcd's flags, and what Coracle does with each of them.
 */
#ifndef CORACLE_CLI_ETCD_ETCD_FLAGS_H
#define CORACLE_CLI_ETCD_ETCD_FLAGS_H

#include "base/bytes.h"

enum etcd_flag_effect {
    FORWARDED, /* forwarded to the flag of `coracle serve` that `text` names */
    READ_HERE, /* read by `coracle etcd` itself */
    IGNORED,   /* accepted without effect; `text` says why */
    REJECTED,  /* an error on a node without data, and ignored otherwise; `text` explains the error */
};

/* Indexes of the flags that the code refers to. The other flags follow them in the table. */
enum etcd_flag_number {
    FLAG_NAME,
    FLAG_DATA_DIR,
    FLAG_LISTEN_CLIENT,
    FLAG_LISTEN_CLIENT_HTTP,
    FLAG_LISTEN_PEER,
    FLAG_LISTEN_METRICS,
    FLAG_ADVERTISE_CLIENT,
    FLAG_ADVERTISE_PEER,
    FLAG_INITIAL_CLUSTER,
    FLAG_INITIAL_STATE,
    FLAG_QUOTA,
    FLAG_STREAMS,
    FLAG_PROGRESS,
    FLAG_SLOW_CALL,
    FLAG_KEEPALIVE_INTERVAL,
    FLAG_KEEPALIVE_TIMEOUT,
    FLAG_LOG_LEVEL,
    FLAG_LOG_FORMAT,
    FLAG_LOG_OUTPUTS,
    FLAG_CONFIG_FILE,
    FLAG_FEATURES,
    FLAG_SRV,
    FLAG_SRV_NAME,
    FLAG_LEARNERS,
};
#define ETCD_FLAG_COUNT 130u

/* Some TLS flags take effect only if the client or peer listener has an https address. */
enum etcd_flag_condition { ALWAYS, CLIENTS_HTTPS, PEERS_HTTPS };

struct etcd_flag {
    const char *name;
    enum etcd_flag_effect effect;
    const char *older; /* the flag's name in earlier releases of etcd, which also works; NULL if there is none */
    const char *text;
    bool is_switch;
    bool is_secret; /* the flag's value isn't logged, and is erased from the command line */
    enum etcd_flag_condition condition;
    const char *notice; /* a warning to log if this flag is given, worded like etcd's; or NULL */
};
extern const struct etcd_flag etcd_flags[ETCD_FLAG_COUNT];

/* Returns the flag with this name or older name, or ETCD_FLAG_COUNT if there is none. */
unsigned etcd_flag_find(struct bytes name);

/* Normalizes the Go and YAML spellings of a boolean to the static string "true" or "false". Returns NULL if the text is
   neither. */
const char *etcd_switch(const char *text);

static inline bool etcd_flag_is_duration(size_t flag)
{
    return flag == FLAG_PROGRESS || flag == FLAG_SLOW_CALL || flag == FLAG_KEEPALIVE_INTERVAL ||
           flag == FLAG_KEEPALIVE_TIMEOUT;
}

#endif
