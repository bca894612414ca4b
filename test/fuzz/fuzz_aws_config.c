/*
 * fuzz_aws_config.c - reads any bytes as AWS's config and credentials files, as a URL, as a command line, and as
 * credentials in JSON.
 */
#include "backup/storage/aws_provider.h"
#include "backup/storage/s3_client.h"
#include "base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_url(const char *text)
{
    struct aws_url url, again;
    char formatted[AWS_URL_BYTES];
    if (!aws_url_parse(text, &url)) return;
    CHECK(strpbrk(url.host, "@/\\?# ") == NULL);
    CHECK(aws_url_parse(aws_url_format(&url, formatted), &again));
    CHECK(url.is_https == again.is_https && strcmp(url.host, again.host) == 0 && strcmp(url.port, again.port) == 0 &&
          strcmp(url.path, again.path) == 0);
}

/* The words fit into the command: quotes and escapes only shorten them, and a blank follows each but the last. */
static void check_command(const uint8_t *data, size_t size)
{
    struct arena arena = {0};
    char *command = arena_alloc(&arena, size + 1);
    if (size > 0) memcpy(command, data, size);
    command[size] = '\0';

    char **words = credential_process_split(command, &arena);
    size_t word_bytes = 0;
    for (size_t i = 0; words != NULL && words[i] != NULL; i++) word_bytes += strlen(words[i]) + 1;
    CHECK(words == NULL || (words[0] != NULL && word_bytes <= strlen(command) + 1));
    arena_free(&arena);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    check_command(data, size);

    char text[ERROR_TEXT_BYTES];
    for (enum aws_file file = AWS_FILE_CONFIG; file <= AWS_FILE_CREDENTIALS; file++) {
        struct aws_config config = {.profile = "default"};
        struct aws_provider provider;
        struct aws_url address;
        aws_config_parse(&config, file, bytes_of(data, size));
        aws_provider_choose(&config, &provider, text);
        s3_bucket_address(&config, "bucket", &address, text);
        const char *url = aws_config_get(&config, AWS_FILE_ANY, "endpoint_url");
        if (url != NULL) check_url(url);
        aws_config_free(&config);
    }

    for (int is_process = 0; is_process <= 1; is_process++) {
        struct aws_credentials credentials;
        if (!aws_credentials_from_json(bytes_of(data, size), is_process, &credentials)) continue;
        CHECK(strpbrk(credentials.key_id, "\r\n") == NULL && strpbrk(credentials.session_token, "\r\n") == NULL);
    }
    return 0;
}
