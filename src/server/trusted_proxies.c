#include "server/trusted_proxies.h"

#include <arpa/inet.h>

#include "base/types.h"

/* Returns the offset of the first `byte`, or text.size if there is none. */
static size_t offset_of_byte(struct bytes text, uint8_t byte)
{
    size_t offset = 0;
    while (offset < text.size && text.data[offset] != byte) offset++;
    return offset;
}

/* ---- addresses ---- */

static bool ip_address_parse(struct bytes text, struct ip_address *out)
{
    static const uint8_t mapped_prefix[12] = {[10] = 0xff, 0xff};
    char string[INET6_ADDRSTRLEN] = "";
    if (text.size == 0 || text.size >= sizeof string || offset_of_byte(text, '\0') < text.size) return false;
    memcpy(string, text.data, text.size);

    *out = (struct ip_address){.size_bytes = 4};
    if (inet_pton(AF_INET, string, out->bytes) == 1) return true;
    uint8_t v6[16];
    if (inet_pton(AF_INET6, string, v6) != 1) return false;
    if (memcmp(v6, mapped_prefix, sizeof mapped_prefix) != 0) out->size_bytes = sizeof v6;
    memcpy(out->bytes, v6 + sizeof v6 - out->size_bytes, out->size_bytes);
    return true;
}

/* Parses "v4", "v4:port", "v6", "[v6]" or "[v6]:port". The port is ignored, since it may be obfuscated (RFC 7239
   §6.3). */
static bool ip_address_parse_with_port(struct bytes text, struct ip_address *out)
{
    if (text.size > 0 && text.data[0] == '[') {
        size_t end = offset_of_byte(text, ']');
        bool is_closed = end + 1 == text.size || (end + 1 < text.size && text.data[end + 1] == ':');
        return is_closed && ip_address_parse(bytes_of(text.data + 1, end - 1), out);
    }
    return ip_address_parse(text, out) || ip_address_parse(bytes_of(text.data, offset_of_byte(text, ':')), out);
}

/* Returns true if the address is the first of the range, once its bits after the prefix are cleared. */
static bool ip_range_contains(const struct ip_range *range, struct ip_address address)
{
    for (unsigned i = range->prefix_bits / 8u; i < address.size_bytes; i++) {
        unsigned kept_bits = i == range->prefix_bits / 8u ? range->prefix_bits % 8u : 0;
        address.bytes[i] &= (uint8_t)(0xff00u >> kept_bits);
    }
    return memcmp(&address, &range->first, sizeof address) == 0;
}

static bool is_trusted_address(const struct trusted_proxies *proxies, struct ip_address address)
{
    for (uint32_t i = 0; i < proxies->count; i++) {
        if (ip_range_contains(&proxies->ranges[i], address)) return true;
    }
    return false;
}

bool trusted_proxies_contain(const struct trusted_proxies *proxies, const char *peer_address)
{
    struct ip_address address;
    return proxies->count > 0 && ip_address_parse_with_port(bytes_of_string(peer_address), &address) &&
           is_trusted_address(proxies, address);
}

/* ---- the setting ---- */

static const char *ip_range_parse(struct bytes text, struct ip_range *out)
{
    size_t slash = offset_of_byte(text, '/');
    if (!ip_address_parse(bytes_of(text.data, slash), &out->first)) return "has an item that isn't an IP address";

    unsigned bits_max = 8u * out->first.size_bytes, bits = slash < text.size ? 0 : bits_max;
    for (size_t i = slash + 1; i < text.size; i++) {
        bits = 10 * bits + text.data[i] - '0';
        if (text.data[i] < '0' || text.data[i] > '9' || bits > bits_max) return "has an invalid prefix length";
    }
    if (bits == 0) return "trusts all addresses, so every client could forge its own";
    out->prefix_bits = (uint8_t)bits;
    return ip_range_contains(out, out->first) ? NULL : "has a range whose address has bits set after the prefix";
}

const char *trusted_proxies_parse(const char *list, struct trusted_proxies *out)
{
    out->count = 0;
    for (uint32_t count = 0; count < TRUSTED_PROXIES_MAX; count++) {
        size_t size = strcspn(list, ",");
        const char *problem = ip_range_parse(bytes_trim(bytes_of(list, size), " \t"), &out->ranges[count]);
        if (problem != NULL) return problem;
        if (list[size] == '\0') {
            out->count = count + 1;
            return NULL;
        }
        list += size + 1;
    }
    _Static_assert(TRUSTED_PROXIES_MAX == 64, "the text names the limit");
    return "has more than 64 items";
}

/* ---- the headers ---- */

/*
 * Removes the last item from a list, and returns it. A separator in a quoted string doesn't count, because a proxy may
 * quote what the client sent, such as its Host.
 *
 * Read from the right, a quoted string begins at the first quote that doesn't follow a backslash. A quote that the
 * client left open further to the left is never reached.
 */
static struct bytes take_last_item(struct bytes *list, uint8_t separator)
{
    size_t begin = list->size;
    for (bool is_quoted = false; begin > 0 && (is_quoted || list->data[begin - 1] != separator); begin--) {
        bool is_escaped = is_quoted && begin > 1 && list->data[begin - 2] == '\\';
        if (list->data[begin - 1] == '"' && !is_escaped) is_quoted = !is_quoted;
    }
    struct bytes item = bytes_of(list->data + begin, list->size - begin);
    list->size = begin > 0 ? begin - 1 : 0;
    return bytes_trim(item, " \t");
}

/* Reads the parameter "for" of one element of a Forwarded header (RFC 7239 §4). It must appear exactly once. */
static bool parse_forwarded_element(struct bytes element, struct ip_address *out)
{
    struct bytes node = {0};
    unsigned count = 0;
    while (element.size > 0) {
        struct bytes pair = take_last_item(&element, ';');
        size_t equals = offset_of_byte(pair, '=');
        if (equals == pair.size || !http1_equals(bytes_of(pair.data, equals), "for")) continue;
        node = bytes_of(pair.data + equals + 1, pair.size - equals - 1);
        count++;
    }
    if (node.size >= 2 && node.data[0] == '"' && node.data[node.size - 1] == '"')
        node = bytes_of(node.data + 1, node.size - 2);
    return count == 1 && ip_address_parse_with_port(node, out);
}

static bool is_header_of_kind(const struct http1_header *header, enum proxy_header kind)
{
    return http1_equals(header->name, kind == PROXY_HEADER_FORWARDED ? "forwarded" : "x-forwarded-for");
}

/* Removes the last entry from the value of a header, and reads its address. Returns false if it has none. */
static bool take_last_hop(struct bytes *list, bool is_rfc7239, struct ip_address *out)
{
    struct bytes item = take_last_item(list, ',');
    return is_rfc7239 ? parse_forwarded_element(item, out) : ip_address_parse_with_port(item, out);
}

/* Returns a zeroed address if the headers name none. Several header lines form one list (RFC 9110 §5.3). */
static struct ip_address find_rightmost_untrusted(const struct trusted_proxies *proxies,
                                                  const struct http1_header *headers, size_t header_count)
{
    bool is_rfc7239 = proxies->header == PROXY_HEADER_FORWARDED;
    struct ip_address last = {0};
    unsigned hop_count = 0;
    for (size_t i = header_count; i-- > 0;) {
        if (!is_header_of_kind(&headers[i], proxies->header)) continue;
        /* An empty line names nobody, so the lines before it might be the client's. */
        if (headers[i].value.size == 0) return last;

        for (struct bytes list = headers[i].value; list.size > 0;) {
            struct ip_address hop;
            if (!take_last_hop(&list, is_rfc7239, &hop)) return last;
            last = hop;
            if (!is_trusted_address(proxies, hop) || ++hop_count == FORWARDED_HOPS_MAX) return last;
        }
    }
    return last;
}

struct forwarded_client trusted_proxies_find_client(const struct trusted_proxies *proxies,
                                                    const struct http1_header *headers, size_t header_count)
{
    struct forwarded_client client = {0};
    struct ip_address address = find_rightmost_untrusted(proxies, headers, header_count);
    if (address.size_bytes == 0) return client;

    char with_port[ADDRESS_TEXT_BYTES];
    inet_ntop(address.size_bytes == 4 ? AF_INET : AF_INET6, address.bytes, client.address, sizeof client.address);
    address_format(with_port, sizeof with_port, client.address, 0);
    client.origin = address_origin(with_port);
    return client;
}

/* ---- whether a request was forwarded ---- */

static bool is_on_host_of_peer(struct ip_address address, const char *peer_address)
{
    static const struct ip_range loopback_v4 = {{4, {127}}, 8}, loopback_v6 = {{16, {[15] = 1}}, 128};
    if (ip_range_contains(&loopback_v4, address) || ip_range_contains(&loopback_v6, address)) return true;

    struct ip_address peer;
    return ip_address_parse_with_port(bytes_of_string(peer_address), &peer) &&
           memcmp(&address, &peer, sizeof address) == 0;
}

enum forwarding forwarding_of(const char *peer_address, const struct http1_header *headers, size_t header_count)
{
    enum forwarding forwarding = FORWARDING_NONE;
    for (size_t i = 0; i < header_count; i++) {
        const struct http1_header *header = &headers[i];
        bool is_rfc7239 = is_header_of_kind(header, PROXY_HEADER_FORWARDED);
        if (!is_rfc7239 && !is_header_of_kind(header, PROXY_HEADER_X_FORWARDED_FOR) &&
            !http1_equals(header->name, "x-real-ip"))
            continue;

        forwarding = FORWARDING_OWN_HOST;
        struct bytes list = header->value;
        do {
            struct ip_address hop;
            if (!take_last_hop(&list, is_rfc7239, &hop) || !is_on_host_of_peer(hop, peer_address))
                return FORWARDING_ELSEWHERE;
        } while (list.size > 0);
    }
    return forwarding;
}
