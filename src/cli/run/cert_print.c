#define _GNU_SOURCE 1
#include "cli/run/cert_print.h"

#include <time.h>

#include "base/types.h"
#include "codec/json.h"

#define DAY_S 86400
#define DATE_BYTES 64

/* Returns the certificate's uses. Without hosts, it can't be used by a server. */
static unsigned real_uses(const struct certificate *certificate)
{
    return certificate->host_count > 0 ? certificate->uses : certificate->uses & ~(unsigned)CERTIFICATE_SERVER;
}

const char *cert_print_uses(const struct certificate *certificate)
{
    unsigned uses = real_uses(certificate);
    if ((uses & CERTIFICATE_CA) != 0) return "authority, which signs others";
    if (uses == (CERTIFICATE_SERVER | CERTIFICATE_CLIENT)) return "node (server and client)";
    return uses == CERTIFICATE_SERVER ? "server" : uses == CERTIFICATE_CLIENT ? "client" : "nothing";
}

void cert_print_hosts(const struct certificate *certificate, struct buffer *out)
{
    for (size_t i = 0; i < certificate->host_count; i++) {
        buffer_append_format(out, "%s%s", i > 0 ? ", " : "", certificate->hosts[i]);
    }
}

int64_t cert_print_days_left(const struct certificate *certificate, int64_t now_s)
{
    int64_t left_s = certificate->end_s - now_s;
    return left_s >= 0 ? left_s / DAY_S : -((-left_s + DAY_S - 1) / DAY_S);
}

/* Writes the date in the format of RFC 3339, as everywhere in JSON. */
static void format_date(int64_t unix_s, char out[static DATE_BYTES])
{
    struct tm date;
    time_t time = unix_s;
    out[0] = '\0';
    if (gmtime_r(&time, &date) != NULL) strftime(out, DATE_BYTES, "%Y-%m-%dT%H:%M:%SZ", &date);
}

void cert_print_json(const struct certificate *certificate, int64_t now_s, struct buffer *out)
{
    static const struct {
        unsigned use;
        const char *name;
    } names[] = {{CERTIFICATE_CA, "authority"}, {CERTIFICATE_SERVER, "server"}, {CERTIFICATE_CLIENT, "client"}};
    char begin[DATE_BYTES], end[DATE_BYTES];
    format_date(certificate->begin_s, begin);
    format_date(certificate->end_s, end);
    json_append_format(out, "'subject': %s, 'issuer': %s, 'common_name': %s, 'hosts': [", certificate->subject,
                       certificate->issuer, certificate->common_name);
    for (size_t i = 0; i < certificate->host_count; i++) {
        json_append_format(out, ", %s", certificate->hosts[i]);
    }
    buffer_append_string(out, "], \"uses\": [");
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        if ((real_uses(certificate) & names[i].use) != 0) json_append_format(out, ", %s", names[i].name);
    }
    json_append_format(out, "], 'not_before': %s, 'not_after': %s, 'days_left': %ld", begin, end,
                       (long)cert_print_days_left(certificate, now_s));
}
