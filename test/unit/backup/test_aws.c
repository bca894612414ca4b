/*
 * test_aws.c - the parts of the S3 client that need no server: XML, profiles, addresses, retries, and
 * credential_process. test/compat/s3 has the others.
 */

#include <stdlib.h>

#include "../unit.h"
#include "backup/storage/aws_provider.h"
#include "backup/storage/s3_client.h"
#include "backup/storage/s3_retry.h"
#include "backup/storage/s3_xml.h"
#include "base/mem.h"
#include "base/types.h"

static char text[ERROR_TEXT_BYTES];

TEST(a_page_counts_only_if_it_is_complete)
{
    struct bytes page = bytes_of_string(
        "<ListBucketResult xmlns='urn:s3'><IsTruncated>true</IsTruncated>"
        "<NextContinuationToken>a&amp;b&#x3D;</NextContinuationToken>"
        "<Contents kind='x'><Key>p%2F<![CDATA[one]]></Key><Size>12</Size><Owner><Size>1</Size></Owner></Contents>"
        "<Contents><Key>p/../x</Key><Size>1</Size></Contents><Contents><Key>p/two%00</Key><Size>1</Size></Contents>"
        "<!-- <Contents><Key>p/three</Key><Size>1</Size></Contents> -->"
        "<Contents><Key>q/four</Key><Size>1</Size></Contents><EncodingType>url</EncodingType></ListBucketResult>");
    struct target_listing listing = {0};
    char next[S3_CONTINUATION_TOKEN_BYTES];
    for (size_t size = 0; size < page.size; size++) {
        assert_false(s3_xml_listing(bytes_of(page.data, size), "p/", &listing, next));
    }
    assert_true(s3_xml_listing(page, "p/", &listing, next));
    assert_string_equal(next, "a&b=");
    assert_int_equal(listing.count, 1);
    assert_string_equal(listing.files[0].name, "one");
    assert_int_equal(listing.files[0].size_bytes, 12);
    mem_free(listing.files);
}

TEST(hostile_xml_is_rejected)
{
    char code[8];
    assert_true(s3_xml_text(bytes_of_string(" \n<?xml version='1.0'?><E><Code>a\nb</Code></E>"), "Code", code, 8));
    assert_string_equal(code, "a?b");
    const char *documents[] = {
        "<!DOCTYPE E [<!ENTITY a 'b'>]><E><Code>&a;</Code></E>",
        "<!DOCTYPE E SYSTEM 'file:///etc/passwd'><E><Code>a</Code></E>",
        "<E><Code>too long</Code></E>",
        "<E><Code>a</Code></F>",
        ("<a><a><a><a><a><a><a><a><a><a><a><a><a><a><a><a><Code>a</Code>"
         "</a></a></a></a></a></a></a></a></a></a></a></a></a></a></a></a>"),
    };
    for (size_t i = 0; i < ARRAY_COUNT(documents); i++) {
        assert_false(s3_xml_text(bytes_of_string(documents[i]), "Code", code, sizeof code));
        assert_string_equal(code, "");
    }
}

TEST(profiles_are_read_as_by_the_aws_cli)
{
    struct aws_config config = {.profile = "my work"};
    const char *file = "[my work]\noutput = only the credentials file has such sections\n"
                       "[profile \"my work\"] ; a comment\r\n"
                       "  Region=eu-west-1  # a comment\r\n"
                       "  s3 =\n    region = nested\n"
                       "  credential_process = a ; b\n"
                       "  aws_access_key_id = of-config\n"
                       "[profile other]\nmalformed\nregion = other";
    assert_int_equal(aws_config_parse(&config, AWS_FILE_CONFIG, bytes_of_string(file)), 0);
    file = "[my work]\naws_access_key_id: a#b=c\nmalformed";
    assert_int_equal(aws_config_parse(&config, AWS_FILE_CREDENTIALS, bytes_of_string(file)), 3);

    assert_null(aws_config_get(&config, AWS_FILE_ANY, "output"));
    assert_string_equal(aws_config_get(&config, AWS_FILE_ANY, "region"), "eu-west-1");
    assert_string_equal(aws_config_get(&config, AWS_FILE_ANY, "s3.region"), "nested");
    assert_string_equal(aws_config_get(&config, AWS_FILE_ANY, "credential_process"), "a ; b");
    assert_string_equal(aws_config_get(&config, AWS_FILE_ANY, "aws_access_key_id"), "a#b=c");
    assert_string_equal(aws_config_get(&config, AWS_FILE_CONFIG, "aws_access_key_id"), "of-config");
    aws_config_free(&config);
}

TEST(buckets_are_addressed_as_by_the_aws_cli)
{
#define VIRTUAL "s3 =\n addressing_style = virtual\n"
    const struct {
        const char *profile, *bucket, *url; /* NULL for an error */
    } cases[] = {
        {"", "abc", "https://abc.s3.us-east-1.amazonaws.com"},
        {"region = cn-north-1", "abc", "https://abc.s3.cn-north-1.amazonaws.com.cn"},
        {"", "a.b.c", "https://s3.us-east-1.amazonaws.com/a.b.c"},
        {"", "Old_Name", "https://s3.us-east-1.amazonaws.com/Old_Name"},
        {"s3 =\n addressing_style = path", "abc", "https://s3.us-east-1.amazonaws.com/abc"},
        {"endpoint_url = https://s3.test:443/base/", "abc", "https://s3.test/base/abc"},
        {VIRTUAL "endpoint_url = https://s3.test:9000", "abc", "https://abc.s3.test:9000"},
        {VIRTUAL "endpoint_url = https://s3.test", "a.b", "https://s3.test/a.b"},
        {VIRTUAL "endpoint_url = http://s3.test", "a.b", "http://a.b.s3.test"},
        {VIRTUAL "endpoint_url = http://127.0.0.1", "abc", "http://127.0.0.1/abc"},
        {VIRTUAL "endpoint_url = http://[::1]:1", "abc", "http://[::1]:1/abc"},
        {"endpoint_url = http://a\nservices = own\n[services own]\ns3 =\n endpoint_url = http://b", "abc",
         "http://b/abc"},
        {"endpoint_url = http://user:password@s3.test", "abc", NULL},
        {"s3 =\n addressing_style = host", "abc", NULL},
        {"region = a/b", "abc", NULL},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct aws_config config = {.profile = "default"};
        struct buffer file = {0};
        struct aws_url address;
        char url[AWS_URL_BYTES];
        buffer_append_format(&file, "[default]\n%s", cases[i].profile);
        aws_config_parse(&config, AWS_FILE_CONFIG, buffer_bytes(&file));
        assert_int_equal(s3_bucket_address(&config, cases[i].bucket, &address, text),
                         cases[i].url ? ERR_OK : ERR_CONFIG);
        if (cases[i].url != NULL) assert_string_equal(aws_url_format(&address, url), cases[i].url);
        aws_config_free(&config);
        buffer_free(&file);
    }
}

/* Returns the service's host name for a profile, or "" after an error. Sends nothing. */
static const char *host_for(enum aws_service service, const char *region, const char *settings)
{
    static struct aws_url url;
    struct aws_config config = {.profile = "default"};
    char *file = mem_format("[default]\nregion = %s\n%s", region, settings);
    aws_config_parse(&config, AWS_FILE_CONFIG, bytes_of_string(file));
    enum error error = aws_config_endpoint(&config, service, &url, NULL, text);
    aws_config_free(&config);
    mem_free(file);
    return error == ERR_OK ? url.host : "";
}

#define FIPS "use_fips_endpoint = true\n"
#define DUAL_STACK "use_dualstack_endpoint = True\n"

/* The host names are those that botocore 1.43 computes. */
TEST(endpoints_follow_the_partition_fips_and_dual_stack)
{
    const struct {
        const char *region, *settings, *s3, *sts;
    } cases[] = {
        {"us-east-2", FIPS, "s3-fips.us-east-2.amazonaws.com", "sts-fips.us-east-2.amazonaws.com"},
        {"us-east-2", DUAL_STACK, "s3.dualstack.us-east-2.amazonaws.com", "sts.us-east-2.api.aws"},
        {"us-east-2", FIPS DUAL_STACK, "s3-fips.dualstack.us-east-2.amazonaws.com", "sts-fips.us-east-2.api.aws"},
        {"us-east-2", "s3 =\n " DUAL_STACK, "s3.dualstack.us-east-2.amazonaws.com", "sts.us-east-2.amazonaws.com"},
        {"us-gov-west-1", FIPS, "s3-fips.us-gov-west-1.amazonaws.com", "sts.us-gov-west-1.amazonaws.com"},
        {"us-gov-west-1", FIPS DUAL_STACK, "s3-fips.dualstack.us-gov-west-1.amazonaws.com",
         "sts-fips.us-gov-west-1.api.aws"},
        {"cn-north-1", DUAL_STACK, "s3.dualstack.cn-north-1.amazonaws.com.cn",
         "sts.cn-north-1.api.amazonwebservices.com.cn"},
        {"cn-north-1", FIPS, "", "sts-fips.cn-north-1.amazonaws.com.cn"},
        {"eusc-de-east-1", "", "s3.eusc-de-east-1.amazonaws.eu", "sts.eusc-de-east-1.amazonaws.eu"},
        {"us-iso-east-1", "", "s3.us-iso-east-1.c2s.ic.gov", "sts.us-iso-east-1.c2s.ic.gov"},
        {"us-isob-east-1", "", "s3.us-isob-east-1.sc2s.sgov.gov", "sts.us-isob-east-1.sc2s.sgov.gov"},
        {"eu-isoe-west-1", "", "s3.eu-isoe-west-1.cloud.adc-e.uk", "sts.eu-isoe-west-1.cloud.adc-e.uk"},
        {"us-isof-south-1", "", "s3.us-isof-south-1.csp.hci.ic.gov", "sts.us-isof-south-1.csp.hci.ic.gov"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        assert_string_equal(host_for(AWS_SERVICE_S3, cases[i].region, cases[i].settings), cases[i].s3);
        assert_string_equal(host_for(AWS_SERVICE_STS, cases[i].region, cases[i].settings), cases[i].sts);
    }
}

TEST(an_endpoint_and_the_environment_override_the_fips_setting)
{
    assert_string_equal(host_for(AWS_SERVICE_S3, "us-east-2", FIPS "endpoint_url = https://s3.test"), "s3.test");
    setenv("AWS_USE_FIPS_ENDPOINT", "false", 1);
    setenv("AWS_USE_DUALSTACK_ENDPOINT", "true", 1);
    assert_string_equal(host_for(AWS_SERVICE_S3, "us-east-2", FIPS), "s3.dualstack.us-east-2.amazonaws.com");

    setenv("AWS_USE_FIPS_ENDPOINT", "1", 1);
    assert_string_equal(host_for(AWS_SERVICE_S3, "us-east-2", ""), "");
    assert_non_null(strstr(text, "must be true or false"));
    clearenv();
}

struct retry_run {
    unsigned attempt_count;
    int64_t end_ms;
};

/* Fails every attempt, at once or by a timeout, until the request is given up. */
static struct retry_run fail_always(int64_t duration_ms, enum s3_failure failure, bool times_out, uint32_t random)
{
    struct s3_retry retry = {.duration_ms = duration_ms, .timeout_ms = S3_FIRST_TIMEOUT_MS};
    for (struct retry_run run = {.attempt_count = 1};; run.attempt_count++) {
        if (times_out) run.end_ms += retry.timeout_ms;
        if (!s3_retry_record_failure(&retry, failure, times_out, run.end_ms, random)) return run;
        assert_in_range(retry.pause_ms, 1, S3_PAUSE_MS_MAX);
        run.end_ms += retry.pause_ms;
    }
}

TEST(only_a_transient_failure_is_retried_for_minutes)
{
    struct retry_run run = fail_always(300000, S3_FAILURE_TRANSIENT, false, 0);
    assert_int_equal(run.end_ms, 300000);
    assert_in_range(run.attempt_count, 30, 40);
    assert_true(fail_always(300000, S3_FAILURE_TRANSIENT, false, 4000).attempt_count > run.attempt_count);

    assert_int_equal(fail_always(300000, S3_FAILURE_NO_SERVER, false, 0).end_ms, S3_NO_SERVER_MS_MAX);
    assert_int_equal(fail_always(300000, S3_FAILURE_LASTING, false, 0).attempt_count, S3_ATTEMPTS_MIN);
    assert_int_equal(fail_always(0, S3_FAILURE_TRANSIENT, false, 0).attempt_count, S3_ATTEMPTS_MIN);
    assert_in_range(fail_always(0, S3_FAILURE_TRANSIENT, false, 0).end_ms, 1, 1000);
}

TEST(each_timeout_lengthens_the_next)
{
    struct s3_retry retry = {.timeout_ms = S3_FIRST_TIMEOUT_MS};
    assert_true(s3_retry_record_failure(&retry, S3_FAILURE_TRANSIENT, false, 0, 0));
    assert_int_equal(retry.timeout_ms, 10000);
    const int64_t timeouts_ms[] = {30000, 90000, 270000, 300000};
    for (size_t i = 0; i < ARRAY_COUNT(timeouts_ms); i++) {
        s3_retry_record_failure(&retry, S3_FAILURE_TRANSIENT, true, 0, 0);
        assert_int_equal(retry.timeout_ms, timeouts_ms[i]);
    }

    /* An archiver, which allows no time for retries, gets as far as a command. */
    assert_int_equal(fail_always(0, S3_FAILURE_TRANSIENT, true, 0).attempt_count, 4);
    assert_int_equal(fail_always(300000, S3_FAILURE_TRANSIENT, true, 0).attempt_count, 4);
}

TEST(a_download_that_makes_progress_is_never_given_up)
{
    struct s3_retry retry = {.duration_ms = 300000};
    for (int64_t now_ms = 0; now_ms < 3600000; now_ms += 60000) {
        s3_retry_record_progress(&retry);
        assert_true(s3_retry_record_failure(&retry, S3_FAILURE_TRANSIENT, false, now_ms, 0));
    }
}

/* Only chooses the provider, and so sends nothing. */
static enum error choose_with(const char *variable, const char *value)
{
    struct aws_config config = {.profile = "default"};
    struct aws_provider provider;
    setenv(variable, value, 1);
    enum error error = aws_provider_choose(&config, &provider, text);
    unsetenv(variable);
    return error;
}

TEST(the_container_token_goes_only_to_trusted_hosts)
{
    const char *full = "AWS_CONTAINER_CREDENTIALS_FULL_URI", *relative = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
    const char *trusted[] = {"http://127.1.2.3:80/a?b=c", "http://localhost", "http://[::1]/", "https://any.test/"};
    const char *others[] = {"http://any.test/",
                            "http://127.0.0.1.any.test/",
                            "http://127.0.0.1@any.test/",
                            "http://localhost:80@any.test/",
                            "http://localhost\\@any.test/",
                            "file:///etc/passwd"};
    for (size_t i = 0; i < ARRAY_COUNT(trusted); i++) assert_int_equal(choose_with(full, trusted[i]), ERR_OK);
    for (size_t i = 0; i < ARRAY_COUNT(others); i++) assert_int_equal(choose_with(full, others[i]), ERR_CONFIG);
    assert_int_equal(choose_with(relative, "/v2/credentials/1"), ERR_OK);
    assert_int_equal(choose_with(relative, ".any.test/"), ERR_CONFIG);
}

TEST(credential_process_is_bounded)
{
    const struct {
        const char *command;
        unsigned timeout_ms;
        enum error error;
    } cases[] = {
        {"exec /bin/sleep 1000", 50, ERR_NETWORK},
        {"exec >&-; /bin/sleep 1000", 50, ERR_NETWORK},
        {"while :; do echo 0123456789; done", 600000, ERR_CONFIG},
        {"/missing", 600000, ERR_CONFIG},
        {"echo secret >&2; exit 3", 600000, ERR_NO_PERMISSION},
        {"read input; echo done", 600000, ERR_OK},
        /* This daemon keeps the pipe open until its reader has gone. */
        {"(while printf ' '; do /bin/sleep 0.1; done) & echo done", 600000, ERR_OK},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct buffer out = {0};
        assert_int_equal(credential_process_run(cases[i].command, cases[i].timeout_ms, &out, text), cases[i].error);
        assert_null(strstr(text, "secret"));
        if (cases[i].error == ERR_OK) assert_non_null(memmem(out.data, out.size, "done", 4));
        buffer_free(&out);
    }
}

TEST(without_a_shell_credential_process_is_split_into_words)
{
    struct arena arena = {0};
    const char *expected[] = {"/my tools/get", "--role=a b", "", "a\"b\\c", "d e", "$HOME\\", "f#g"};
    char **words = credential_process_split(
        " \"/my tools/get\"\t--role='a b' '' \"a\\\"b\\c\" d\\ e '$HOME\\' f#g # a comment", &arena);
    for (size_t i = 0; i < ARRAY_COUNT(expected); i++) assert_string_equal(words[i], expected[i]);
    assert_null(words[ARRAY_COUNT(expected)]);

    assert_string_equal(credential_process_split("a b c", &arena)[2], "c");
    assert_null(credential_process_split("get 'open", &arena));
    assert_null(credential_process_split("# nothing", &arena));
    arena_free(&arena);
}

int main(void)
{
    clearenv();
    return unit_run(NULL, NULL);
}
