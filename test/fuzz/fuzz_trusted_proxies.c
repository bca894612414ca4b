/*
 * The input is a list of trusted proxies, a header, and what an attacker sends through an honest proxy: in the header,
 * and as the Host that the proxy quotes. The attacker must be found whatever it sends, and is never local.
 */
#include "base/check.h"
#include "server/trusted_proxies.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define ATTACKER "198.51.100.7"

static struct forwarded_client find_client(enum proxy_header kind, struct bytes value)
{
    struct trusted_proxies proxies = {.header = kind};
    CHECK(trusted_proxies_parse("10.0.0.0/8,fd00::/8", &proxies) == NULL);
    struct http1_header header = {bytes_of_string(kind == PROXY_HEADER_FORWARDED ? "Forwarded" : "X-Forwarded-For"),
                                  value};
    return trusted_proxies_find_client(&proxies, &header, 1);
}

static enum forwarding forwarding_with(const char *name, struct bytes value)
{
    return forwarding_of("127.0.0.1:4711", &(struct http1_header){bytes_of_string(name), value}, 1);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buffer text = {0};
    struct trusted_proxies proxies = {0};
    buffer_append(&text, data, size);
    CHECK((trusted_proxies_parse(buffer_string(&text), &proxies) == NULL) == (proxies.count > 0));
    trusted_proxies_contain(&proxies, buffer_string(&text));

    CHECK(forwarding_with("Forwarded", bytes_of(data, size)) != FORWARDING_NONE);
    CHECK(forwarding_with("X-Real-IP", bytes_of(data, size)) != FORWARDING_NONE);

    /* The result is canonical: it parses to itself. */
    for (enum proxy_header kind = PROXY_HEADER_X_FORWARDED_FOR; kind <= PROXY_HEADER_FORWARDED; kind++) {
        struct forwarded_client client = find_client(kind, bytes_of(data, size));
        struct forwarded_client again = find_client(PROXY_HEADER_X_FORWARDED_FOR, bytes_of_string(client.address));
        CHECK(strcmp(client.address, again.address) == 0 && client.origin == again.origin);
    }

    buffer_clear(&text);
    buffer_append(&text, data, size);
    buffer_append_string(&text, ", " ATTACKER ", 10.0.0.1");
    CHECK(strcmp(find_client(PROXY_HEADER_X_FORWARDED_FOR, buffer_bytes(&text)).address, ATTACKER) == 0);
    text.size -= strlen(", 10.0.0.1");
    CHECK(forwarding_with("X-Forwarded-For", buffer_bytes(&text)) == FORWARDING_ELSEWHERE);

    buffer_clear(&text);
    buffer_append(&text, data, size);
    buffer_append_string(&text, ", for=" ATTACKER ";host=\"");
    for (size_t i = 0; i < size; i++) {
        if (data[i] == '"' || data[i] == '\\') buffer_append_byte(&text, '\\');
        buffer_append_byte(&text, data[i]);
    }
    buffer_append_byte(&text, '"');
    CHECK(forwarding_with("Forwarded", buffer_bytes(&text)) == FORWARDING_ELSEWHERE);
    buffer_append_string(&text, ", for=\"[fd00::1]\"");
    CHECK(strcmp(find_client(PROXY_HEADER_FORWARDED, buffer_bytes(&text)).address, ATTACKER) == 0);
    buffer_free(&text);
    return 0;
}
