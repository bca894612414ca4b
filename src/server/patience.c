#include "server/patience.h"

#include "base/mem.h"

static const struct {
    const char *user_agent; /* how it begins */
    enum caller_patience patience;
} known_clients[] = {
    {"coracle/", CALLER_LEAVES},
    {"grpc-python", CALLER_STAYS},      /* etcd3 and aetcd */
    {"python-requests/", CALLER_STAYS}, /* etcd3gw */
    {"tonic/", CALLER_STAYS},           /* Rust's etcd-client */
};

enum caller_patience patience_of_client(const struct http1_header *headers, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (http1_equals(headers[i].name, "client-api-version")) return CALLER_LEAVES; /* etcd's Go client */
        if (!http1_equals(headers[i].name, "user-agent")) continue;
        for (size_t j = 0; j < ARRAY_COUNT(known_clients); j++) {
            if (bytes_has_prefix(headers[i].value, bytes_of_string(known_clients[j].user_agent)))
                return known_clients[j].patience;
        }
    }
    return CALLER_UNTRIED;
}

enum caller_patience patience_note_request(struct patience *patience, uint64_t origin, struct bytes path,
                                           struct bytes body, time_ns now)
{
    uint64_t hash = bytes_hash(body, bytes_hash(path, origin));
    struct recent_request *recent = &patience->recent[hash % ARRAY_COUNT(patience->recent)];
    bool is_repeated = recent->hash == hash && now < recent->at + PATIENCE_REPEAT_TIME;
    *recent = (struct recent_request){hash, now};
    return is_repeated ? CALLER_RETURNED : CALLER_UNTRIED;
}
