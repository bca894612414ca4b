/*
 * fuzz_srv.c - reads any bytes as the response of a DNS server.
 */
#include "base/check.h"
#include "os/net/dns_srv.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct os_srv found[4] = {{0}};
    size_t count;
    bool good = os_srv_parse(bytes_of(data, size), found, ARRAY_COUNT(found), &count);
    for (size_t i = 0; good && i < count && i < ARRAY_COUNT(found); i++) CHECK(found[i].host[0] != '\0');
    return 0;
}
