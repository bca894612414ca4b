/*
 * The errors in responses.
 */

#include "../unit.h"
#include "base/types.h"
#include "client/response_error.h"

TEST(errors_are_rows_of_the_one_table)
{
    static const char unreadable[] = "unrecognized response; another service may be listening there, so check the port";
    static const struct {
        const char *body;
        enum error error;
        const char *message;
    } cases[] = {
        {"{\"error\":{\"code\":\"no_leader\",\"message\":\"m\"}}", ERR_NO_LEADER, "m"},
        {"{\"error\":{\"code\":\"not_found\"}}", ERR_NOT_FOUND, unreadable},
        {"{\"error\":{\"code\":\"of a later version\",\"message\":\"x\"}}", ERR_INTERNAL, "x"},
        {"{\"error\":{\"code\":\"timeout\",\"message\":\"\\u00e9\"}}", ERR_TIMEOUT, "\xc3\xa9"},
        {" {\"error\": {\"message\":\"m\",\"code\":\"timeout\"}} ", ERR_TIMEOUT, "m"},
        {"{\"error\":{\"code\":\"timeout\",\"message\":\"m\"}", ERR_INTERNAL, unreadable},
        {"{\"error\":5}", ERR_INTERNAL, unreadable},
        {"<html>", ERR_INTERNAL, unreadable},
        {"", ERR_INTERNAL, unreadable},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct buffer message = {0};
        assert_int_equal(client_rest_error(bytes_of_string(cases[i].body), &message), cases[i].error);
        assert_true(bytes_equal(buffer_bytes(&message), bytes_of_string(cases[i].message)));
        buffer_free(&message);
    }
}

TEST(a_closed_node_is_recognized_whatever_remedy_its_release_adds)
{
    static const char *const texts[] = {
        "coracle: this node rejects remote clients until authentication is enabled on its host", /* 0.11 */
        "coracle: this node rejects remote clients, also through a proxy, until authentication is enabled",
    };
    for (size_t i = 0; i < ARRAY_COUNT(texts); i++)
        assert_int_equal(client_call_error(GRPC_UNAVAILABLE, bytes_of_string(texts[i])), ERR_CLOSED);
}
