/*
 * etcd_settings.c - translates etcd's flags into those of `coracle serve`.
 */
#include "cli/etcd/etcd_settings.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/bytes.h"
#include "base/mem.h"
#include "base/options.h"
#include "base/types.h"
#include "cli/etcd/etcd_config_file.h"
#include "cli/etcd/etcd_flags.h"
#include "cli/etcd/etcd_members.h"
#include "cli/etcd/etcd_urls.h"
#include "node/config.h"
#include "node/join.h"

/* Returns true if the flag has an effect with the addresses that this node listens on. */
static bool flag_condition_holds(const struct etcd_flag *flag, const struct join_listen *listen)
{
    if (flag->condition == CLIENTS_HTTPS) return etcd_has_https(&listen->clients) || etcd_has_https(&listen->metrics);
    return flag->condition != PEERS_HTTPS || etcd_has_https(&listen->peers);
}

static void forward_flag(struct serve_arguments *arguments, const char *flag, const char *value)
{
    arguments->items[arguments->count++] = mem_format("--%s=%s", flag, value);
}

/* The forwarded flags whose values are integers or durations, and what becomes of a value outside the range of
   Coracle's setting. */
static const struct numeric_flag {
    const char *flag, *setting;
    enum { LOW_IS_REJECTED, LOW_IS_DEFAULT, LOW_IS_MINIMUM, LOW_IS_MAXIMUM } low; /* for 0 or less */
    enum { HIGH_IS_REJECTED, HIGH_IS_DEFAULT, HIGH_IS_MAXIMUM } high;
} numeric_flags[] = {
    {"heartbeat-interval", NULL, LOW_IS_REJECTED, HIGH_IS_REJECTED},
    {"election-timeout", NULL, LOW_IS_REJECTED, HIGH_IS_REJECTED},
    {"quota-backend-bytes", NULL, LOW_IS_REJECTED, HIGH_IS_REJECTED},
    {"max-txn-ops", "max_txn_ops", LOW_IS_REJECTED, HIGH_IS_MAXIMUM},
    {"max-request-bytes", "max_request_bytes", LOW_IS_REJECTED, HIGH_IS_MAXIMUM},
    {"max-learners", "max_learners", LOW_IS_REJECTED, HIGH_IS_MAXIMUM},
    {"max-concurrent-streams", "max_concurrent_streams", LOW_IS_MAXIMUM, HIGH_IS_MAXIMUM},
    {"auth-token-ttl", "auth_token_ttl_in_seconds", LOW_IS_DEFAULT, HIGH_IS_MAXIMUM},
    {"bcrypt-cost", "bcrypt_cost", LOW_IS_DEFAULT, HIGH_IS_DEFAULT},
    {"self-signed-cert-validity", "self_signed_cert_validity", LOW_IS_DEFAULT, HIGH_IS_MAXIMUM},
    {"watch-progress-notify-interval", "watch_progress_notify_interval_in_millis", LOW_IS_DEFAULT, HIGH_IS_MAXIMUM},
    {"warning-unary-request-duration", "slow_request_in_millis", LOW_IS_MINIMUM, HIGH_IS_MAXIMUM},
    {"grpc-keepalive-interval", "grpc_keepalive_interval_in_millis", LOW_IS_MINIMUM, HIGH_IS_MAXIMUM},
    {"grpc-keepalive-timeout", "grpc_keepalive_timeout_in_millis", LOW_IS_MINIMUM, HIGH_IS_MAXIMUM},
};

/* Parses one of Go's durations, such as -1.5s, and rounds it away from zero. */
static bool parse_go_duration(const char *text, int64_t *out_ms)
{
    uint64_t ms = 0;
    const char *amount = text + (text[0] == '-' || text[0] == '+');
    bool is_zero = strcmp(amount, "0") == 0; /* the only duration that needs no unit */
    if (!is_zero && (options_parse_number(amount, &ms) || !settings_parse_duration(amount, INT64_MAX / 2, &ms)))
        return false;
    *out_ms = text[0] == '-' ? -(int64_t)ms : (int64_t)ms;
    return true;
}

/* Fits *number into the range of the flag's setting, if the row allows that. Returns false to use the default. */
static bool fit_number(struct etcd_given *given, unsigned flag, const struct numeric_flag *row, int64_t *number)
{
    if (row->setting == NULL) return true;
    const struct setting *setting = settings_find_field(row->setting);
    int64_t min = (int64_t)setting->min, max = (int64_t)setting->max;
    if (*number <= 0 && row->low != LOW_IS_REJECTED) {
        *number = row->low == LOW_IS_MAXIMUM ? max : min;
        return row->low != LOW_IS_DEFAULT;
    }
    if ((*number >= min && *number <= max) || (*number < min && row->low == LOW_IS_REJECTED)) return true;

    const char *unit = etcd_flag_is_duration(flag) ? " ms" : "";
    etcd_append_origin(given, flag, &given->warnings);
    if (row->high == HIGH_IS_DEFAULT) {
        buffer_append_format(&given->warnings, " has no effect: it isn't between %" PRId64 " and %" PRId64 "\n", min,
                             max);
        return false;
    }
    const char *change = *number < min ? "raised to the minimum" : "reduced to the maximum";
    *number = *number < min ? min : max;
    buffer_append_format(&given->warnings, ": %s of %" PRId64 "%s\n", change, *number, unit);
    return true;
}

static const char *translate_number(struct etcd_given *given, unsigned flag, const struct numeric_flag *row,
                                    char scratch[static 24])
{
    const char *value = given->values[flag];
    int64_t number;
    if (etcd_flag_is_duration(flag)) {
        if (!parse_go_duration(value, &number)) {
            etcd_add_problem(given, flag, "isn't a valid duration", "include a unit, as in 10m or 5s");
            return NULL;
        }
    } else if (!options_parse_go_integer(value, &number) &&
               !(given->file[flag].text != NULL && etcd_config_file_parse_float(value, &number))) {
        if (!duration_parse(value, DURATION_MS, &(uint64_t){0}))
            return value; /* the setting accepts it, such as 8GiB, or says what is wrong with it */
        etcd_add_problem(given, flag, "isn't an integer", "give a number without a unit");
        return NULL;
    }

    if (flag == FLAG_QUOTA && number <= 0) return number == 0 ? NULL : "0"; /* a negative quota means none */
    /* A slow-request threshold of 0 logs every request in etcd, but none in Coracle. So use the smallest positive
       threshold. */
    if (flag == FLAG_SLOW_CALL && number <= 0) number = 1;
    if (!fit_number(given, flag, row, &number)) return NULL;
    snprintf(scratch, 24, "%" PRId64, number);
    return scratch;
}

/* Translates the values whose syntax or meaning differs between etcd and Coracle. The result might point to `scratch`.
   Returns NULL to use the default. */
static const char *translate_flag_value(struct etcd_given *given, enum etcd_flag_number flag, const char *value,
                                        char scratch[static 24])
{
    for (size_t i = 0; i < ARRAY_COUNT(numeric_flags); i++) {
        if (strcmp(numeric_flags[i].flag, etcd_flags[flag].name) == 0)
            return translate_number(given, flag, &numeric_flags[i], scratch);
    }
    int64_t ms;
    if (strcmp(etcd_flags[flag].name, "auto-compaction-retention") == 0 && parse_go_duration(value, &ms) && ms < 0) {
        etcd_warn_of_no_effect(given, flag, "it is negative");
        return NULL;
    }
    if (flag == FLAG_LOG_LEVEL && (strcmp(value, "panic") == 0 || strcmp(value, "fatal") == 0)) return "error";
    if (flag == FLAG_LOG_FORMAT && strcmp(value, "json") == 0) return "etcd";
    if (flag == FLAG_LOG_FORMAT && strcmp(value, "console") == 0) return "etcd-console";
    if (flag == FLAG_LOG_FORMAT)
        etcd_add_problem(given, flag, "is neither json nor console", "use one of these values");
    return value;
}

void etcd_build_serve_arguments(struct etcd_given *given, const struct join_listen *listen, struct serve_arguments *out)
{
    struct buffer needless = {0}; /* the names of ignored flags */
    char *directory = etcd_data_directory(given);
    forward_flag(out, "id", etcd_value_or(given, FLAG_NAME, "default"));
    /* A node rejects a directory with etcd's data. A check must not, since it comes before the conversion. */
    forward_flag(out, "data-dir", given->only_checks ? "unchecked" : directory);
    mem_free(directory);
    if (given->values[FLAG_LOG_FORMAT] == NULL) forward_flag(out, "log-format", "etcd");
    forward_flag(out, "join-mode", "static"); /* overrides a CORACLE_JOIN_MODE in the environment */
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        const char *value = given->values[i];
        bool is_off = value != NULL && etcd_flags[i].is_switch && strcmp(value, "false") == 0;
        bool matters = flag_condition_holds(&etcd_flags[i], listen);
        if (value == NULL || (is_off && (etcd_flags[i].effect != FORWARDED || !matters))) continue;
        if (!matters) {
            bool of_clients = etcd_flags[i].condition == CLIENTS_HTTPS;
            etcd_warn_of_no_effect(given, i,
                                   of_clients ? "--listen-client-urls has no https:// address"
                                              : "--listen-peer-urls has no https:// address");
            continue;
        }
        char scratch[24];
        if (etcd_flags[i].effect == FORWARDED)
            value = translate_flag_value(given, (enum etcd_flag_number)i, value, scratch);
        if (etcd_flags[i].effect == FORWARDED && value != NULL) forward_flag(out, etcd_flags[i].text, value);
        bool rejects = etcd_flags[i].effect == REJECTED && !etcd_ignores_bootstrap_flags(given);
        if (etcd_flags[i].effect == IGNORED || (etcd_flags[i].effect == REJECTED && !rejects)) {
            buffer_append_format(&needless, "%s%s", needless.size > 0 ? ", " : "", etcd_flags[i].name);
        }
        if (etcd_flags[i].notice != NULL) buffer_append_format(&given->warnings, "%s\n", etcd_flags[i].notice);
        if (rejects) etcd_add_problem(given, i, "is not supported", etcd_flags[i].text);
    }
    if (needless.size > 0) {
        buffer_append_format(&given->warnings, "ignored flags: %.*s; see `coracle etcd --explain-flags`\n",
                             (int)needless.size, (const char *)needless.data);
    }
    buffer_free(&needless);
}

void etcd_list_given(const struct etcd_given *given, struct config *config)
{
    buffer_free(&config->given);
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        if (given->values[i] == NULL) continue;
        config_record_given(config, etcd_flags[i].name, etcd_flags[i].is_secret ? "***" : given->values[i]);
    }
}

void etcd_append_forwarded_origin(const void *given, const char *serve_flag, struct buffer *out)
{
    for (unsigned flag = 0; flag < ETCD_FLAG_COUNT && out->size == 0; flag++) {
        const char *name = flag == FLAG_NAME                      ? "id"
                           : flag == FLAG_DATA_DIR                ? "data-dir"
                           : etcd_flags[flag].effect == FORWARDED ? etcd_flags[flag].text
                                                                  : "";
        if (strcmp(name, serve_flag) == 0) etcd_append_origin(given, flag, out);
    }
}
