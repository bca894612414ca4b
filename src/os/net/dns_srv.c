#include "os/net/dns_srv.h"

#include <arpa/nameser.h>
#include <netdb.h>
#include <resolv.h>
#include <stdio.h>

#include "base/mem.h"

/* The offset of the target host in an SRV record, after priority, weight and port. */
#define TARGET_OFFSET 6u

bool os_srv_parse(struct bytes message, struct os_srv *out, size_t max, size_t *count)
{
    ns_msg parsed;
    *count = 0;
    if (message.size > NS_MAXMSG || ns_initparse(message.data, (int)message.size, &parsed) != 0) return false;
    for (int i = 0; i < ns_msg_count(parsed, ns_s_an); i++) {
        ns_rr record;
        char host[NS_MAXDNAME];
        if (ns_parserr(&parsed, ns_s_an, i, &record) != 0) return false;
        if (ns_rr_type(record) != ns_t_srv) continue;
        const uint8_t *data = ns_rr_rdata(record);
        if (ns_rr_rdlen(record) <= TARGET_OFFSET ||
            dn_expand(ns_msg_base(parsed), ns_msg_end(parsed), data + TARGET_OFFSET, host, sizeof host) < 0)
            return false;
        /* The target ".", which expands to "", means that the service isn't available. */
        if (host[0] == '\0' || strlen(host) > ADDRESS_BYTES_MAX) continue;
        if (*count < max) {
            struct os_srv *found = &out[*count];
            *found = (struct os_srv){.port = (uint16_t)ns_get16(data + TARGET_OFFSET - 2)};
            memcpy(found->host, host, strlen(host));
        }
        ++*count;
    }
    return true;
}

size_t os_srv_lookup(const char *name, struct os_srv *out, size_t max, char text[static ERROR_TEXT_BYTES])
{
    uint8_t *response = mem_alloc(NS_MAXMSG);
    size_t count = 0;
    int size = res_query(name, ns_c_in, ns_t_srv, response, NS_MAXMSG);
    if (size < 0) {
        snprintf(text, ERROR_TEXT_BYTES, "%s: %s", name, hstrerror(h_errno));
    } else if (!os_srv_parse(bytes_of(response, (size_t)size), out, max, &count)) {
        snprintf(text, ERROR_TEXT_BYTES, "%s: the DNS response is malformed", name);
        count = 0;
    } else if (count == 0) {
        snprintf(text, ERROR_TEXT_BYTES, "%s: no SRV records found", name);
    }
    mem_free(response);
    return count;
}
