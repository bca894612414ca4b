/* The choice between gzip and no content coding. */
#include "../unit.h"
#include "base/types.h"
#include "http/accept_encoding.h"

static struct http1_header accept_encoding(const char *value)
{
    return (struct http1_header){.name = bytes_of_string("Accept-Encoding"), .value = bytes_of_string(value)};
}

static void assert_choice(const char *value, bool is_gzip)
{
    struct http1_header header = accept_encoding(value);
    if (http_prefers_gzip(&header, 1) != is_gzip) fail_msg("\"%s\" must give %s", value, is_gzip ? "gzip" : "identity");
}

TEST(test_gzip_is_chosen_if_nothing_is_preferred_to_it)
{
    static const char *const values[] = {"gzip",
                                         "GZip",
                                         "x-gzip",
                                         "*",
                                         "gzip, deflate, br, zstd",
                                         "br,,\tgzip ; Q=0.001",
                                         "identity, gzip",
                                         "identity;q=0.5, gzip;q=0.51",
                                         "identity;q=0, *;q=0.1",
                                         "*;q=0, gzip;q=1.000",
                                         "gzip;q=1."};
    for (size_t i = 0; i < ARRAY_COUNT(values); i++) assert_choice(values[i], true);
}

TEST(test_otherwise_there_is_no_coding)
{
    static const char *const values[] = {"",
                                         ",",
                                         "identity",
                                         "br",
                                         "gzipped",
                                         "gzip;q=0",
                                         "gzip;q=0.000, *",
                                         "*;q=0",
                                         "gzip;q=0.9, identity",
                                         "gzip;q=0.5, *",
                                         "identity;q=0",
                                         "gzip;",
                                         "gzip;q",
                                         "gzip;q=",
                                         "gzip;q=2",
                                         "gzip;q=1.1",
                                         "gzip;q=0.x",
                                         "gzip;q=0.1234",
                                         "gzip;level=1"};
    for (size_t i = 0; i < ARRAY_COUNT(values); i++) assert_choice(values[i], false);
    assert_false(http_prefers_gzip(NULL, 0));
}

TEST(test_several_headers_are_one_list)
{
    struct http1_header headers[] = {accept_encoding("br"), accept_encoding("gzip;q=0.5"), accept_encoding("identity")};
    assert_true(http_prefers_gzip(headers, 2));
    assert_false(http_prefers_gzip(headers, 3));
}
