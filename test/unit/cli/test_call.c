/*
 * The table of calls: names and arguments follow from the usage text, and each row is complete for both coracle and
 * etcdctl.
 */

#include <stdio.h>

#include "../unit.h"
#include "cli/call.h"

TEST(a_usage_begins_with_the_name)
{
    static const char *const cases[][2] = {
        {"lease list", "lease list"},
        {"put KEY [VALUE]", "put"},
        {"txn [FILE]", "txn"},
        {"completion bash|zsh|fish", "completion"},
        {"role grant-permission ROLE read|write|readwrite KEY [END]", "role grant-permission"},
        {"member add NAME --peer-urls=URL", "member add"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        assert_int_equal(call_name_bytes(cases[i][0]), strlen(cases[i][1]));
    }
}

/* Returns the exit code for these arguments after the call's name, or -1 if the call would be executed. */
static int read_words(const struct call *call, bool as_etcdctl, const char *line)
{
    char text[128], *words[8];
    int count = 0;
    snprintf(text, sizeof text, "%s", line);
    for (char *word = strtok(text, " "); word != NULL; word = strtok(NULL, " ")) words[count++] = word;
    struct call_run run = {.as_etcdctl = as_etcdctl};
    bool good = call_read_arguments(&run, call, (struct call_flags){0}, count, words);
    int exit_code = call_finish(&run);
    return good ? -1 : exit_code;
}

TEST(coracle_and_etcdctl_have_their_own_exit_codes)
{
    static const struct call call = {.usage = "test A [B]", .summary = "test"},
                             lax = {.usage = "test A [B]", .summary = "test", .ignores_more = true};
    static const struct {
        const char *line;
        int own, etcdctl, lax;
    } cases[] = {
        {"a", -1, -1, -1}, {"a b", -1, -1, -1}, {"", 2, 128, 128}, {"a b c", 2, 128, -1}, {"a --nope", 2, 1, 1},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        assert_int_equal(read_words(&call, false, cases[i].line), cases[i].own);
        assert_int_equal(read_words(&call, true, cases[i].line), cases[i].etcdctl);
        assert_int_equal(read_words(&lax, true, cases[i].line), cases[i].lax);
    }
}

TEST(every_row_is_complete)
{
    const struct call *const shared[] = {get_calls,   put_calls,   del_calls,  compact_calls, auth_calls, txn_calls,
                                         watch_calls, lease_calls, lock_calls, user_calls,    role_calls, alarm_calls};
    for (size_t i = 0; i < ARRAY_COUNT(shared); i++) {
        for (const struct call *call = shared[i]; call->usage != NULL; call++) {
            /* The help turns the summary into a sentence. */
            assert_true(call->summary[0] >= 'a' && call->summary[0] <= 'z');
            if (call->run != NULL) continue;
            assert_non_null(call->request);
            assert_true(call->print != NULL || (call->done != NULL && call->ctl_done != NULL));
        }
    }
}
