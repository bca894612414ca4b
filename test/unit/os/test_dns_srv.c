/*
 * SRV records in a DNS server's responses, as bytes (RFC 1035 §4.1, RFC 2782).
 */

#include "../unit.h"
#include "os/net/dns_srv.h"

/* A header with one question for the SRV records of "s.x", and the given ANCOUNT. */
#define HEADER(responses) "\0\1\201\200\0\1\0" responses "\0\0\0\0\1s\1x\0\0\41\0\1"
/* The name is the question's. Priority 0, weight 5, port 2380. */
#define SRV(size, target) "\300\14\0\41\0\1\0\0\0\74\0" size "\0\0\0\5\11\114" target
#define ADDRESS "\300\14\0\1\0\1\0\0\0\74\0\4\177\0\0\1"

#define READ(message, max) os_srv_parse(bytes_of(message, sizeof(message) - 1), found, max, &count)

static struct os_srv found[4];
static size_t count;

TEST(targets_are_read)
{
    /* The second target ends with the question's "x". */
    assert_true(READ(HEADER("\3") SRV("\13", "\1a\1x\0") ADDRESS SRV("\12", "\1b\300\16"), 4));
    assert_int_equal(count, 2);
    assert_string_equal(found[0].host, "a.x");
    assert_int_equal(found[0].port, 2380);
    assert_string_equal(found[1].host, "b.x");
}

TEST(more_than_fit_are_counted)
{
    found[1].port = 1;
    assert_true(READ(HEADER("\2") SRV("\13", "\1a\1x\0") SRV("\12", "\1b\300\16"), 1));
    assert_int_equal(count, 2);
    assert_int_equal(found[1].port, 1);
}

/* RFC 2782: a target of "." means that the service doesn't exist. */
TEST(the_root_is_no_target)
{
    assert_true(READ(HEADER("\1") SRV("\7", "\0"), 4));
    assert_int_equal(count, 0);
}

TEST(malformed_responses_are_rejected)
{
    assert_false(READ("", 4));
    assert_false(READ(HEADER("\2") SRV("\13", "\1a\1x\0"), 4));
    assert_false(READ(HEADER("\1") SRV("\13", "\1a\1x"), 4));
    assert_false(READ(HEADER("\1") "\300\14\0\41\0\1\0\0\0\74\0\2\0\0", 4));
    /* A target that points at itself. */
    assert_false(READ(HEADER("\1") SRV("\10", "\300\47"), 4));
}
