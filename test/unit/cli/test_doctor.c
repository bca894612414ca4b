/*
 * Keys are redacted from the log in a bug report, in every log format.
 */
#include "base/types.h"
#include "cli/cluster/doctor_bundle.h"

#include "../unit.h"

TEST(keys_are_redacted_from_log_lines)
{
    static const char *const lines[] = {
        "T WARN request stats keys_visited=3 user=monkey program=bob key=hidden range_end=hidden\n",
        "T WARN request stats user=bob key=\"hidden permission denied\" range_end=hidden\n",
        "{\"msg\":\"request stats\",\"keys_visited\":3,\"user\":\"monkey\",\"program\":\"bob\",\"key\":\"hidden\"}\n",
        "T\twarn\tcoracle\trequest stats\t{\"keys_returned\":3,\"user\":\"bob\",\"key\":\"hidden\"}\n",
        "T WARN permission denied user=bob needs=read key=hidden range_end=hidden denials=1\n",
        "T WARN permission denied user=bob needs=write key=\"hidden permission denied key=hidden\" denials=1\n",
        "{\"event\":\"permission denied\",\"user\":\"bob\",\"needs\":\"read\",\"key\":\"hidden\",\"denials\":1}\n",
        "T\twarn\tcoracle\tpermission denied\t{\"user\":\"bob\",\"needs\":\"read\",\"key\":\"hidden\",\"denials\":1}\n",
        "{\"log\":\"{\\\"event\\\":\\\"permission denied\\\",\\\"user\\\":\\\"bob\\\",\\\"key\\\":\\\"hidden\\\"}\"}\n",
    };
    for (size_t i = 0; i < ARRAY_COUNT(lines); i++) {
        struct buffer out = {0};
        bug_report_append_log_line(lines[i], &out);
        assert_null(memmem(out.data, out.size, "hidden", strlen("hidden")));
        assert_non_null(memmem(out.data, out.size, "bob", strlen("bob")));
        assert_int_equal(out.data[out.size - 1], '\n');
        buffer_free(&out);
    }
}

TEST(other_lines_are_unchanged)
{
    static const char line[] = "T WARN sync was slow file=/d/log/3 key=3\n";
    struct buffer out = {0};
    bug_report_append_log_line(line, &out);
    assert_true(bytes_equal(buffer_bytes(&out), bytes_of_string(line)));
    buffer_free(&out);
}

TEST(lines_of_the_audit_log_are_omitted)
{
    struct buffer out = {0};
    bug_report_append_log_line("{\"time\":\"T\",\"node\":\"n\",\"seq\":1,\"prefix\":\"hidden\"}\n", &out);
    bug_report_append_log_line("{\"log\":\"{\\\"node\\\":\\\"n\\\",\\\"seq\\\":1,\\\"key\\\":\\\"hidden\\\"}\"}\n",
                               &out);
    assert_int_equal(out.size, 0);
}
