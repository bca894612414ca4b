/*
 * etcd_urls.c - parses the URLs in etcd's flags.
 *
 * Port 0 means a free port, chosen at startup: one for clients, one for peers and one for metrics. All flags with port
 * 0 for the same purpose get the same port, so that the advertised address matches the listener.
 */
#include "cli/etcd/etcd_urls.h"

#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/bytes.h"
#include "cli/etcd/etcd_flags.h"

_Static_assert(MEMBER_SOCKET_BYTES_MAX + sizeof "./" == sizeof((struct sockaddr_un){0}).sun_path, "all paths fit");
_Static_assert(MEMBER_URLS_MAX == 4, "the message below states this limit");

bool etcd_has_https(const struct member_urls *urls)
{
    for (uint32_t i = 0; i < urls->count; i++) {
        if (urls->items[i].https) return true;
    }
    return false;
}

/* Returns a port that nothing listens on, or 0 if there is none. */
static uint16_t find_port(void)
{
    struct sockaddr_in any = {.sin_family = AF_INET};
    socklen_t size = sizeof any;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    bool found =
        fd >= 0 && bind(fd, (struct sockaddr *)&any, size) == 0 && getsockname(fd, (struct sockaddr *)&any, &size) == 0;
    if (fd >= 0) close(fd);
    return found ? ntohs(any.sin_port) : 0;
}

/* Like member_url_parse, but replaces port 0 with a free port. All client URLs get the same free port. So do all peer
   URLs, and all metrics URLs. */
static bool parse_url(enum etcd_flag_number flag, struct bytes text, struct member_url *out)
{
    static uint16_t of_clients, of_peers, of_checks;
    bool any = text.size > 2 && memcmp(text.data + text.size - 2, ":0", 2) == 0;
    if (!any) return member_url_parse(text, out);
    uint16_t *port = flag == FLAG_LISTEN_CLIENT || flag == FLAG_LISTEN_CLIENT_HTTP || flag == FLAG_ADVERTISE_CLIENT
                         ? &of_clients
                     : flag == FLAG_LISTEN_METRICS ? &of_checks
                                                   : &of_peers;
    if (*port == 0) *port = find_port();
    struct buffer with_port = {0};
    buffer_append_format(&with_port, "%.*s%u", (int)text.size - 1, (const char *)text.data, *port);
    bool good = member_url_parse(buffer_bytes(&with_port), out);
    buffer_free(&with_port);
    return good;
}

void etcd_add_flag_url(struct etcd_given *given, enum etcd_flag_number flag, struct bytes text, struct member_urls *out)
{
    struct member_url url;
    bool socket = member_socket_parse(text, &url);
    if (socket && flag == FLAG_ADVERTISE_CLIENT) {
        etcd_warn_of_no_effect(given, flag, "other hosts can't connect to a Unix socket");
    } else if (!socket && !parse_url(flag, text, &url)) {
        etcd_append_origin(given, flag, &given->problems);
        buffer_append_format(&given->problems,
                             ": isn't a valid URL (\"%.*s\"); write http://HOST:PORT, without a path, or unix://PATH\n",
                             (int)text.size, (const char *)text.data);
    } else if (out->count == MEMBER_URLS_MAX) {
        etcd_add_problem(given, flag, "has too many URLs", "use at most four");
    } else {
        out->items[out->count++] = url;
    }
}

void etcd_add_flag_urls(struct etcd_given *given, enum etcd_flag_number flag, const char *otherwise,
                        struct member_urls *out)
{
    const char *text = etcd_value_or(given, flag, otherwise);
    struct bytes part;
    while (etcd_next_part(&text, &part)) etcd_add_flag_url(given, flag, part, out);
}
