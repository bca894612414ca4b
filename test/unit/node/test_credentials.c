/*
 * test_credentials.c - the cluster secret and the join token, with the changes that editors, shells and copying
 * introduce.
 */

#include <stdio.h>
#include <unistd.h>

#include "../unit.h"
#include "node/config.h"
#include "node/credentials.h"
#include "own_directory.h"
#include "replog/join/join_token.h"

#define SECRET "0123456789abcdef0123456789abcdef"

static char message[ERROR_TEXT_BYTES];

/* Reads the settings of a node that has this flag. With `has_data`, the node has run before. */
static enum error read_flag(const char *name, const char *value, bool has_data, struct node_credentials *out)
{
    char flag[2 * JOIN_TOKEN_TEXT_BYTES];
    snprintf(flag, sizeof flag, "--%s=%s", name, value);
    char *arguments[] = {"--id=a", "--raft-state-path=state", flag}, *environment[] = {NULL};
    struct config config;
    struct buffer problems = {0};
    assert_true(config_load(&config, ARRAY_COUNT(arguments), arguments, environment, &problems));

    if (has_data) own_directory_write("state", "");
    enum error error = credentials_load(&config, out, message);
    unlink("state");
    config_free(&config);
    return error;
}

static enum error read_secret(const char *content, bool has_data, struct node_credentials *out)
{
    own_directory_write("secret", content);
    return read_flag("cluster-secret-file", "secret", has_data, out);
}

static struct join_token token_of(uint32_t member_count)
{
    struct join_token token = {.key = {{1, 2, 0xfe}}, .member_count = member_count};
    for (uint32_t i = 0; i < member_count; i++) memset(token.members[i].bytes, 0xa0 + (int)i, KEY_ID_BYTES);
    return token;
}

TEST(whitespace_around_a_secret_is_ignored)
{
    static const char *const contents[] = {SECRET "\n", SECRET " \r\nmore\n", "\n\t " SECRET, "\xef\xbb\xbf" SECRET};
    struct node_credentials bare, other;
    assert_int_equal(read_secret(SECRET, false, &bare), ERR_OK);
    assert_true(bare.has_secret);
    for (size_t i = 0; i < ARRAY_COUNT(contents); i++) {
        assert_int_equal(read_secret(contents[i], false, &other), ERR_OK);
        assert_memory_equal(&other.secret, &bare.secret, sizeof bare.secret);
    }
}

TEST(a_short_secret_is_rejected)
{
    static const char *const contents[] = {"", "\n", &SECRET[1], "0123456789abcdef                \n",
                                           "short\n" SECRET};
    struct node_credentials credentials;
    for (size_t i = 0; i < ARRAY_COUNT(contents); i++) {
        assert_int_equal(read_secret(contents[i], false, &credentials), ERR_CONFIG);
        assert_non_null(strstr(message, "is shorter than 32 characters"));
    }

    /* Release 0.4 accepted this one. */
    assert_int_equal(read_secret("0123456789abcdef", true, &credentials), ERR_CONFIG);
    assert_non_null(strstr(message, "give it to all nodes. Keep their data"));
}

TEST(a_token_is_read_back_with_whitespace_around_it)
{
    for (uint32_t count = 1; count <= MEMBERS_MAX; count++) {
        struct join_token token = token_of(count);
        char text[JOIN_TOKEN_TEXT_BYTES], padded[JOIN_TOKEN_TEXT_BYTES + 3];
        join_token_format(&token, text);
        assert_int_equal(strspn(text, "0123456789abcdefjt"), strlen(text));

        struct node_credentials credentials;
        snprintf(padded, sizeof padded, " %s\r\n", text);
        assert_int_equal(read_flag("join-token", padded, false, &credentials), ERR_OK);
        assert_true(credentials.has_join_token);
        assert_memory_equal(&credentials.token, &token, sizeof token);
    }
}

TEST(a_truncated_or_mistyped_token_is_rejected)
{
    struct join_token token = token_of(3);
    char text[JOIN_TOKEN_TEXT_BYTES];
    join_token_format(&token, text);
    for (size_t i = 0; text[i] != '\0'; i++) {
        assert_false(join_token_parse(bytes_of(text, i), &token));
        assert_false(join_token_parse(bytes_of_string(text + i + 1), &token));
        char right = text[i];
        text[i] = right == '0' ? '1' : '0';
        assert_false(join_token_parse(bytes_of_string(text), &token));
        text[i] = right;
    }

    struct node_credentials credentials;
    text[strlen(text) - 1] = '\0';
    assert_int_equal(read_flag("join-token", text, false, &credentials), ERR_CONFIG);
    assert_non_null(strstr(message, "join_token: is truncated"));
    assert_null(strstr(message, "0102fe"));
}

TEST(a_token_names_only_valid_members)
{
    struct join_token token = token_of(MEMBERS_MAX - 1);
    assert_false(join_token_add_member(&token, bytes_of_string("")));
    assert_false(join_token_add_member(&token, bytes_of_string("00000000000000000000000000000000")));
    assert_false(join_token_add_member(&token, bytes_of_string("0123456789abcdef0123456789abcdeg")));
    assert_true(join_token_add_member(&token, bytes_of_string("0123456789abcdef0123456789abcdef")));
    assert_false(join_token_add_member(&token, bytes_of_string("0123456789abcdef0123456789abcdef")));
}

TEST(a_token_of_0_4_is_rejected)
{
    static const char token[] = "00112233445566778899aabbccddeeff";
    struct node_credentials credentials;
    assert_int_equal(read_flag("join-token", token, true, &credentials), ERR_CONFIG);
    assert_int_equal(read_flag("join-token", token, false, &credentials), ERR_CONFIG);
}

int main(void)
{
    return unit_run(own_directory_enter, own_directory_leave);
}
