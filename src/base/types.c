#include "base/types.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include "base/random.h"

#define FNV_OFFSET_BASIS 0xcbf29ce484222325u
#define FNV_PRIME 0x100000001b3u

uint64_t name_hash(const char *name)
{
    uint64_t hash = FNV_OFFSET_BASIS;
    for (const unsigned char *at = (const unsigned char *)name; *at != 0; at++) {
        hash ^= *at;
        hash *= FNV_PRIME;
    }
    /* With FNV-1a, names that differ only in their last byte get similar hashes. Mix the bits, so that ids can also
       serve as random seeds. */
    hash = random_mix(hash);
    return hash == 0 ? 1 : hash;
}

void address_format(char *out, size_t size, const char *host, uint16_t port)
{
    if (strchr(host, '/') != NULL) {
        snprintf(out, size, "%s", host);
        return;
    }
    bool v6 = strchr(host, ':') != NULL;
    int host_bytes_max = (int)(size - sizeof "[]:65535");
    snprintf(out, size, v6 ? "[%.*s]:%u" : "%.*s:%u", host_bytes_max, host, port);
}

bool address_parse_port(struct bytes text, uint16_t *port)
{
    int64_t value;
    if (text.size > 5 || !bytes_parse_decimal(text, UINT16_MAX, &value) || value == 0) return false;
    *port = (uint16_t)value;
    return true;
}

bool address_is_ipv6(const char *host)
{
    struct in6_addr address;
    return inet_pton(AF_INET6, host, &address) == 1;
}

struct bytes address_host(const char *address)
{
    const char *colon = strrchr(address, ':');
    return bytes_trim(bytes_of(address, colon != NULL ? (size_t)(colon - address) : strlen(address)), "[]");
}

bool address_is_loopback(const char *address)
{
    return strncmp(address, "127.", 4) == 0 || strcmp(address, "::1") == 0 || strncmp(address, "[::1]", 5) == 0;
}

uint64_t address_origin(const char *address)
{
    char host[ADDRESS_TEXT_BYTES];
    struct in6_addr v6;
    uint64_t network;
    snprintf(host, sizeof host, "%s", address[0] == '[' ? address + 1 : address);
    char *end = strrchr(host, address[0] == '[' ? ']' : ':');
    if (end != NULL) *end = '\0';
    if (inet_pton(AF_INET6, host, &v6) != 1) return name_hash(host);
    memcpy(&network, &v6, sizeof network);
    return random_mix(network);
}

static bool is_letter_or_digit(uint8_t c)
{
    return (c >= '0' && c <= '9') || (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z');
}

bool node_id_is_valid(struct bytes name)
{
    if (name.size == 0 || name.size > NODE_ID_BYTES_MAX || !is_letter_or_digit(name.data[0])) return false;

    for (size_t i = 1; i < name.size; i++) {
        uint8_t c = name.data[i];
        if (!is_letter_or_digit(c) && c != '-' && c != '_' && c != '.') return false;
    }
    return true;
}
