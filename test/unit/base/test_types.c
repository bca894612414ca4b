#include "base/release.h"
#include "base/types.h"

#include <stdio.h>
#include <string.h>

#include "../unit.h"
#include "base/random.h"

/* Published values of 64-bit FNV-1a, before the final mix. */
TEST(identity_is_fnv_1a_mixed)
{
    assert_true(name_hash("") == random_mix(0xcbf29ce484222325u));
    assert_true(name_hash("a") == random_mix(0xaf63dc4c8601ec8cu));
    assert_true(name_hash("foobar") == random_mix(0x85944171f73967e8u));
}

/* Members recognize each other by this value, so a new version must not change it. */
TEST(identity_never_changes)
{
    assert_true(name_hash("node-1") == 0x13950d4ef307e655u);
}

TEST(names_that_look_alike_have_different_identities)
{
    enum { COUNT = 1000 };
    static member_id seen[COUNT];
    for (int i = 0; i < COUNT; i++) {
        char name[32];
        snprintf(name, sizeof name, "node-%d", i);
        seen[i] = name_hash(name);
        assert_true(seen[i] != 0);
        for (int k = 0; k < i; k++) assert_true(seen[k] != seen[i]);
    }
    /* Bytes above 127 count as unsigned, even if char is signed. */
    assert_true(name_hash("\xc3\xa9") != name_hash("\xc3\xaa"));
}

TEST(an_address_is_split_at_its_port)
{
    char text[ADDRESS_TEXT_BYTES], longest[ADDRESS_BYTES_MAX + 1], small[12];
    address_format(text, sizeof text, "host.example", 80);
    assert_string_equal(text, "host.example:80");
    address_format(text, sizeof text, "fe80::1", 65535);
    assert_string_equal(text, "[fe80::1]:65535");
    memset(longest, ':', sizeof longest - 1);
    longest[sizeof longest - 1] = 0;
    address_format(text, sizeof text, longest, 65535);
    assert_int_equal(strlen(text), sizeof text - 1);
    address_format(small, sizeof small, "fe80::1", 65535);
    assert_string_equal(small, "[fe8]:65535");
}

TEST(ipv6_addresses_are_known)
{
    static const char *const addresses[] = {"::", "::1", "fe80::1", "::ffff:10.0.0.1"};
    for (size_t i = 0; i < ARRAY_COUNT(addresses); i++) assert_true(address_is_ipv6(addresses[i]));
    static const char *const others[] = {"", "[::1]", "10.0.0.1", "host", "1:2", "::1 "};
    for (size_t i = 0; i < ARRAY_COUNT(others); i++) assert_false(address_is_ipv6(others[i]));
}

TEST(one_origin_has_many_addresses)
{
    assert_int_equal(address_origin("10.0.0.1:80"), address_origin("10.0.0.1:8080"));
    assert_int_not_equal(address_origin("10.0.0.1:80"), address_origin("10.0.0.2:80"));
    assert_int_equal(address_origin("[2001:db8::1]:80"), address_origin("[2001:db8:0:0:1:2:3:4]:81"));
    assert_int_not_equal(address_origin("[2001:db8::1]:80"), address_origin("[2001:db8:0:1::1]:80"));
    assert_int_equal(address_origin("client"), address_origin("client:1")); /* the simulator uses such addresses */
}

TEST(releases_are_numbers)
{
    static const struct {
        const char *version;
        uint32_t release;
    } cases[] = {{"0.2", 2},        {"0.2.17", 2}, {"0.3.0-dev", 3}, {"1.0.0", 1000}, {"12.34.5", 12034},
                 {"replog 0.2", 0}, {"", 0},       {"7", 0},         {"7.", 0},       {".7", 0}};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) assert_int_equal(release_of(cases[i].version), cases[i].release);
    char text[RELEASE_TEXT_BYTES];
    release_format(12034, text);
    assert_string_equal(text, "12.34");
}
