/*
 * parameters.c - parses query parameters and conditional headers. Unknown parameters are rejected, because a typo could
 * do harm: a misspelled ttl would create a key that never expires, and a misspelled prefix would list all keys.
 */
#include "api/rest/rest.h"
#include "base/nearest.h"
#include "codec/json.h"

void rest_explain_name(const char *noun, struct bytes name, const char *const *names, struct buffer *why)
{
    struct nearest nearest = nearest_to((const char *)name.data, name.size);
    buffer_append_format(why, "there is no %s ", noun);
    json_write_string(why, name);
    for (size_t i = 0; names[i] != NULL; i++) nearest_consider(&nearest, names[i], names[i]);
    if (nearest.best != NULL) {
        buffer_append_format(why, " here; did you mean \"%s\"?", nearest.best);
    } else if (names[0] == NULL) {
        buffer_append_format(why, " here; this path and method take none");
    } else {
        buffer_append_string(why, " here; there is ");
        for (size_t i = 0; names[i] != NULL; i++) {
            const char *before = i == 0 ? "" : names[i + 1] == NULL ? " and " : ", ";
            buffer_append_format(why, "%s\"%s\"", before, names[i]);
        }
    }
}

/* Only "exclude" may be repeated. For any other parameter, later values would be silently ignored. */
static bool may_repeat(size_t name, const char *const *names)
{
    return strcmp(names[name], "exclude") == 0;
}

bool rest_check_parameters(const struct http1_request *request, const char *const *names, struct buffer *why)
{
    unsigned seen = 0;
    for (struct bytes left = request->query; left.size > 0;) {
        const uint8_t *ampersand = memchr(left.data, '&', left.size);
        size_t size = ampersand != NULL ? (size_t)(ampersand - left.data) : left.size;
        const uint8_t *equals = memchr(left.data, '=', size);
        struct bytes name = bytes_of(left.data, equals != NULL ? (size_t)(equals - left.data) : size);
        size_t skip = ampersand != NULL ? size + 1 : size;
        left = bytes_of(left.data + skip, left.size - skip);
        if (size == 0) continue;

        size_t i = 0;
        while (names[i] != NULL && !bytes_equal(name, bytes_of_string(names[i]))) i++;
        if (names[i] == NULL) {
            rest_explain_name("parameter", name, names, why);
            return false;
        }
        if ((seen & 1u << i) != 0 && !may_repeat(i, names)) {
            buffer_append_format(why, "the parameter \"%s\" comes twice", names[i]);
            return false;
        }
        seen |= 1u << i;
    }
    return true;
}
