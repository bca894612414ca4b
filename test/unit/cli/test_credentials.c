/*
 * The credentials that a command uses when flags and variables contradict each other.
 */

#include "../unit.h"
#include "cli/credentials.h"

/* Compares the chosen credentials as text: "alice with secret", "alice from FILE", "token T", "nobody", or the
   problem. */
static void expect(const struct credentials_options *options, const char *expected)
{
    struct credentials_choice choice;
    struct buffer said = {0}, problem = {0};
    if (!credentials_choose(options, &choice, &problem)) {
        buffer_append(&said, problem.data, problem.size);
    } else if (choice.token != NULL) {
        buffer_append_format(&said, "token %s", choice.token);
    } else if (choice.user.data == NULL) {
        buffer_append_string(&said, "nobody");
    } else {
        buffer_append(&said, choice.user.data, choice.user.size);
        if (choice.password != NULL) buffer_append_format(&said, " with %s", choice.password);
        if (choice.password_file != NULL) buffer_append_format(&said, " from %s", choice.password_file);
    }
    if (problem.size == 0 && choice.exposed != NULL) buffer_append_format(&said, ", exposed by %s", choice.exposed);
    buffer_append_byte(&said, '\0');
    assert_string_equal((const char *)said.data, expected);
    buffer_free(&said);
    buffer_free(&problem);
}

TEST(flags_name_a_user)
{
    struct credentials_options options = {0};
    expect(&options, "nobody");
    options.from[CREDENTIALS_FLAGS].user = "alice";
    expect(&options, "alice");
    options.from[CREDENTIALS_FLAGS].user = "alice:a:b";
    expect(&options, "alice with a:b, exposed by --user");
    /* As in etcdctl, a name may contain a colon if the password is given separately. */
    options.from[CREDENTIALS_FLAGS].password = "secret";
    expect(&options, "alice:a:b with secret, exposed by --password");
    options.from[CREDENTIALS_FLAGS].password = NULL;
    options.from[CREDENTIALS_FLAGS].password_file = "FILE";
    expect(&options, "alice:a:b from FILE");
}

TEST(flags_override_variables)
{
    struct credentials_options options = {0};
    options.from[CREDENTIALS_ETCDCTL].user = "eve:old";
    expect(&options, "eve with old");
    options.from[CREDENTIALS_CORACLE].user = "carl";
    options.from[CREDENTIALS_CORACLE].password = "secret";
    expect(&options, "carl with secret");
    /* A variable supplies the password for a user that a flag names, but doesn't replace a password from the flag. */
    options.from[CREDENTIALS_FLAGS].user = "alice";
    expect(&options, "alice with secret");
    options.from[CREDENTIALS_FLAGS].user = "alice:mine";
    expect(&options, "alice with mine, exposed by --user");
    /* With --user= a command uses no credentials, whatever the variables contain. */
    options.from[CREDENTIALS_FLAGS].user = "";
    expect(&options, "nobody");
    options.from[CREDENTIALS_FLAGS].user = NULL;
    options.from[CREDENTIALS_FLAGS].token = "T";
    expect(&options, "token T, exposed by --auth-jwt-token");
}

TEST(contradictions_are_named)
{
    struct credentials_options options = {0};
    options.from[CREDENTIALS_FLAGS].password = "secret";
    expect(&options, "--password and --password-file require --user");
    options.from[CREDENTIALS_FLAGS].user = "alice";
    options.from[CREDENTIALS_FLAGS].password_file = "FILE";
    expect(&options, "--password and --password-file are mutually exclusive");
    options.from[CREDENTIALS_FLAGS].password = options.from[CREDENTIALS_FLAGS].password_file = NULL;
    options.from[CREDENTIALS_FLAGS].user = ":secret";
    expect(&options, "--user: the user name before the colon is empty");
    options.from[CREDENTIALS_FLAGS].user = NULL;
    options.from[CREDENTIALS_CORACLE].user = "alice";
    options.from[CREDENTIALS_CORACLE].token = "T";
    expect(&options, "CORACLE_USER and CORACLE_AUTH_JWT_TOKEN are mutually exclusive");
}
