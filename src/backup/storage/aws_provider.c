#include "backup/storage/aws_provider.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <strings.h>
#include <sys/param.h>
#include <sys/wait.h>
#include <unistd.h>

#include "backup/storage/libcurl.h"
#include "backup/storage/s3_xml.h"
#include "backup/storage/storage.h"
#include "base/bytes.h"
#include "base/calendar.h"
#include "base/check.h"
#include "base/error.h"
#include "base/types.h"
#include "codec/json.h"
#include "os/child.h"

/* ---- running credential_process ---- */

#define POLL_INTERVAL_MS 5

char **credential_process_split(const char *command, struct arena *arena)
{
    char **words = arena_alloc(arena, (strlen(command) / 2 + 2) * sizeof *words);
    char *out = arena_alloc(arena, strlen(command) + 1);
    size_t count = 0;
    const char *at = command;
    for (at += strspn(at, " \t"); *at != '\0' && *at != '#'; at += strspn(at, " \t")) {
        words[count++] = out;
        char quote = '\0';
        for (; *at != '\0' && (quote != '\0' || !isblank((unsigned char)*at)); at++) {
            bool is_escape =
                at[0] == '\\' && at[1] != '\0' && (quote == '\0' || (quote == '"' && strchr("\"\\", at[1]) != NULL));
            if (is_escape) {
                *out++ = *++at;
            } else if (*at == quote) {
                quote = '\0';
            } else if (quote == '\0' && (*at == '"' || *at == '\'')) {
                quote = *at;
            } else {
                *out++ = *at;
            }
        }
        if (quote != '\0') return NULL;
        *out++ = '\0';
    }
    words[count] = NULL;
    return count > 0 ? words : NULL;
}

/* Returns 0 or an errno. */
static int spawn_command(const char *command, int output_fd, pid_t *pid)
{
    struct os_child child = {.program = "/bin/sh",
                             .arguments = (char *[]){(char[]){"sh"}, (char[]){"-c"}, strdupa(command), NULL},
                             .fds = {OS_CHILD_NULL, output_fd, OS_CHILD_NULL},
                             .fd_count = 3,
                             .group = OS_CHILD_OWN_GROUP};
    int problem = os_child_start(&child, pid);
    if (problem != ENOENT) return problem;

    /* The container image has no shell. */
    struct arena arena = {0};
    child.program = NULL;
    child.arguments = credential_process_split(command, &arena);
    problem = child.arguments != NULL ? os_child_start(&child, pid) : EINVAL;
    arena_free(&arena);
    return problem;
}

/* Reads the available data from the pipe. Returns false at EOF. */
static bool drain_pipe(int fd, struct buffer *out)
{
    uint8_t piece[4096];
    ssize_t count = 1;
    while (out->size <= CREDENTIAL_PROCESS_OUTPUT_BYTES_MAX && (count = read(fd, piece, sizeof piece)) > 0) {
        buffer_append(out, piece, (size_t)count);
    }
    return count != 0;
}

/* Reads the command's output until the process exits. Waiting for EOF instead could hang, since the command may leave a
   daemon behind that keeps the pipe open. */
static enum error collect_output(pid_t pid, int fd, unsigned timeout_ms, struct buffer *out, char *text)
{
    int64_t deadline_ms = storage_monotonic_ms() + timeout_ms;
    int status = 0; /* stays 0 if SIGCHLD is ignored; then only the output is checked */
    bool has_exited;
    for (;;) {
        has_exited = waitpid(pid, &status, WNOHANG) != 0;
        bool is_open = drain_pipe(fd, out);
        if (has_exited || out->size > CREDENTIAL_PROCESS_OUTPUT_BYTES_MAX || storage_monotonic_ms() >= deadline_ms)
            break;
        poll(&(struct pollfd){.fd = is_open ? fd : -1, .events = POLLIN}, 1, POLL_INTERVAL_MS);
    }
    if (!has_exited && kill(-pid, SIGKILL) == 0) os_child_wait(pid);

    if (out->size > CREDENTIAL_PROCESS_OUTPUT_BYTES_MAX) {
        return error_format(text, ERR_CONFIG, "credential_process printed more than %u bytes; check the command",
                            CREDENTIAL_PROCESS_OUTPUT_BYTES_MAX);
    }
    if (!has_exited) {
        return error_format(text, ERR_NETWORK, "credential_process timed out after %g s; run it by hand to see why",
                            timeout_ms / 1000.0);
    }
    int code = os_child_exit_code(status);
    if (code == 126 || code == 127) {
        return error_format(text, ERR_CONFIG, "credential_process wasn't found or isn't executable; check the command");
    }
    if (code == 0) return ERR_OK;
    return error_format(text, ERR_NO_PERMISSION, "credential_process exited with status %d; run it by hand to see why",
                        code);
}

enum error credential_process_run(const char *command, unsigned timeout_ms, struct buffer *out, char *text)
{
    int fds[2];
    if (pipe2(fds, O_CLOEXEC) != 0) {
        return error_format(text, ERR_IO, "credential_process can't be started: %s", strerror(errno));
    }
    fcntl(fds[0], F_SETFL, O_NONBLOCK);
    pid_t pid;
    int problem = spawn_command(command, fds[1], &pid);
    close(fds[1]);

    bool is_transient = problem == EAGAIN || problem == ENOMEM;
    enum error error = problem == 0 ? collect_output(pid, fds[0], timeout_ms, out, text)
                                    : error_format(text, is_transient ? ERR_IO : ERR_CONFIG,
                                                   "credential_process can't be started: %s", strerror(problem));
    close(fds[0]);
    return error;
}

/* ---- limits and well-known endpoints ---- */

#define PROCESS_TIMEOUT_MS 30000u
#define REQUEST_TIMEOUT_S 10L
#define REQUEST_ATTEMPTS_MAX 3u
#define RETRY_PAUSE_MS 100u
/* A request is retried only within this time after its first attempt began. This is shorter than the request timeout,
   so a request that timed out isn't retried. */
#define RETRY_WINDOW_MS 2000
#define RESPONSE_BYTES_MAX 65536u
#define REDACTED_PART_BYTES 12u /* a message is redacted if it contains this many consecutive bytes of a secret */
#define SECRET_BYTES_MIN 8u     /* shorter secrets aren't redacted, since they would match ordinary words */

#define ECS_HOST "169.254.170.2"
#define IMDS_URL "http://169.254.169.254"

/* ---- choosing a provider ---- */

static enum error choose_keys(const char *source, const char *key_id, const char *secret, const char *session_token,
                              struct aws_provider *out, char *text)
{
    *out = (struct aws_provider){AWS_PROVIDER_KEYS, source, .keys = {key_id, secret, session_token}};
    if (key_id != NULL && secret != NULL) return ERR_OK;
    return error_format(text, ERR_CONFIG, "the credentials in %s are incomplete; set %s too", source,
                        key_id == NULL ? "AWS_ACCESS_KEY_ID" : "AWS_SECRET_ACCESS_KEY");
}

static bool has_keys(const struct aws_config *config, enum aws_file file)
{
    return aws_config_get(config, file, "aws_access_key_id") != NULL ||
           aws_config_get(config, file, "aws_secret_access_key") != NULL;
}

static enum error choose_keys_of_file(const struct aws_config *config, enum aws_file file, struct aws_provider *out,
                                      char *text)
{
    return choose_keys(file == AWS_FILE_CONFIG ? "the AWS config file" : "the shared credentials file",
                       aws_config_get(config, file, "aws_access_key_id"),
                       aws_config_get(config, file, "aws_secret_access_key"),
                       aws_config_get(config, file, "aws_session_token"), out, text);
}

static enum error reject_unsupported_profile(const struct aws_config *config, char *text)
{
    static const char *const names[] = {"source_profile", "credential_source", "role_arn",
                                        "sso_session",    "sso_start_url",     "login_session"};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        if (aws_config_get(config, AWS_FILE_ANY, names[i]) == NULL) continue;
        return error_format(text, ERR_CONFIG,
                            "the AWS profile %.100s has %s, which isn't supported; use another profile with "
                            "`credential_process = aws configure export-credentials --profile %.100s`",
                            config->profile, names[i], config->profile);
    }
    return ERR_OK;
}

/* Returns true if the container authorization token may be sent to `host` without TLS. As in AWS's tools, that is
   allowed only for loopback addresses and the ECS and EKS agents. */
static bool is_container_host(const char *host)
{
    static const char *const hosts[] = {"localhost", "[::1]", ECS_HOST, "169.254.170.23", "[fd00:ec2::23]"};
    for (size_t i = 0; i < ARRAY_COUNT(hosts); i++) {
        if (strcasecmp(host, hosts[i]) == 0) return true;
    }
    struct in_addr address;
    return inet_pton(AF_INET, host, &address) == 1 && ntohl(address.s_addr) >> 24 == IN_LOOPBACKNET;
}

static enum error choose_container(const char *relative, const char *full, struct aws_provider *out, char *text)
{
    *out = (struct aws_provider){.kind = AWS_PROVIDER_CONTAINER, .source = "the container endpoint"};
    if (relative != NULL) {
        char url[AWS_URL_BYTES];
        snprintf(url, sizeof url, "http://" ECS_HOST "%s", relative);
        if (relative[0] == '/' && aws_url_parse(url, &out->url)) return ERR_OK;
        return error_format(text, ERR_CONFIG,
                            "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI must be a path that begins with /");
    }
    if (aws_url_parse(full, &out->url) && (out->url.is_https || is_container_host(out->url.host))) return ERR_OK;
    return error_format(text, ERR_CONFIG,
                        "AWS_CONTAINER_CREDENTIALS_FULL_URI must be an https URL, or an http URL of a loopback address "
                        "or of the agent of ECS or EKS");
}

static enum error choose_imds(const struct aws_config *config, struct aws_provider *out, char *text)
{
    *out = (struct aws_provider){.kind = AWS_PROVIDER_IMDS, .source = "the instance metadata service"};
    const char *url = aws_config_resolve(config, "AWS_EC2_METADATA_SERVICE_ENDPOINT", "ec2_metadata_service_endpoint");
    if (aws_url_parse(url != NULL ? url : IMDS_URL, &out->url)) return ERR_OK;
    return error_format(text, ERR_CONFIG, "AWS_EC2_METADATA_SERVICE_ENDPOINT must have the form http://HOST[:PORT]");
}

enum error aws_provider_choose(const struct aws_config *config, struct aws_provider *out, char *text)
{
    const char *key_id = aws_variable("AWS_ACCESS_KEY_ID"), *secret = aws_variable("AWS_SECRET_ACCESS_KEY");
    if (key_id != NULL || secret != NULL) {
        return choose_keys("the environment", key_id, secret, aws_variable("AWS_SESSION_TOKEN"), out, text);
    }

    /* Use a web identity, unless the profile assumes a role through source_profile or credential_source. AWS's tools
       give those settings precedence. */
    const char *token_file = aws_config_resolve(config, "AWS_WEB_IDENTITY_TOKEN_FILE", "web_identity_token_file");
    bool chains_roles = aws_config_get(config, AWS_FILE_ANY, "source_profile") != NULL ||
                        aws_config_get(config, AWS_FILE_ANY, "credential_source") != NULL;
    if (token_file != NULL && !chains_roles) {
        const char *role_arn = aws_config_resolve(config, "AWS_ROLE_ARN", "role_arn");
        *out = (struct aws_provider){AWS_PROVIDER_WEB_IDENTITY, "STS", .web_identity = {token_file, role_arn}};
        return role_arn != NULL ? ERR_OK
                                : error_format(text, ERR_CONFIG, "a web identity needs a role; set AWS_ROLE_ARN");
    }

    enum error error = reject_unsupported_profile(config, text);
    if (error != ERR_OK) return error;
    if (has_keys(config, AWS_FILE_CREDENTIALS)) return choose_keys_of_file(config, AWS_FILE_CREDENTIALS, out, text);
    const char *command = aws_config_get(config, AWS_FILE_ANY, "credential_process");
    if (command != NULL) {
        *out = (struct aws_provider){AWS_PROVIDER_PROCESS, "credential_process", .command = command};
        return ERR_OK;
    }
    if (has_keys(config, AWS_FILE_CONFIG)) return choose_keys_of_file(config, AWS_FILE_CONFIG, out, text);

    const char *relative = aws_variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    const char *full = aws_variable("AWS_CONTAINER_CREDENTIALS_FULL_URI");
    if (relative != NULL || full != NULL) return choose_container(relative, full, out, text);

    const char *imds_disabled = aws_variable("AWS_EC2_METADATA_DISABLED");
    if (imds_disabled != NULL && strcasecmp(imds_disabled, "false") == 0) return choose_imds(config, out, text);
    return error_format(text, ERR_CONFIG,
                        "no AWS credentials found; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or "
                        "AWS_EC2_METADATA_DISABLED=false to use an EC2 instance's role");
}

/* ---- parsing credentials ---- */

static bool is_printable(const char *text)
{
    while (*text >= ' ' && *text <= '~') text++;
    return *text == '\0';
}

/* Returns false if `value` doesn't fit, or has characters that would allow header injection. */
static bool copy_credential(char *out, size_t size, const char *value)
{
    return is_printable(value) && (size_t)snprintf(out, size, "%s", value) < size;
}

/* `expiration` is an RFC 3339 timestamp, or "". */
static bool set_credentials(struct aws_credentials *out, const char *key_id, const char *secret,
                            const char *session_token, const char *expiration)
{
    int64_t expires_s = 0;
    if (expiration[0] != '\0' && !calendar_parse(bytes_of_string(expiration), 0, &expires_s)) return false;
    out->expires_ms = expiration[0] != '\0' ? expires_s * 1000 : AWS_NEVER_EXPIRES;
    return key_id[0] != '\0' && secret[0] != '\0' && copy_credential(out->key_id, sizeof out->key_id, key_id) &&
           copy_credential(out->secret, sizeof out->secret, secret) &&
           copy_credential(out->session_token, sizeof out->session_token, session_token);
}

bool aws_credentials_from_json(struct bytes json, bool is_process, struct aws_credentials *out)
{
    struct arena arena = {0};
    const json_t *object = json_parse(json, &arena, NULL);
    bool is_valid = json_is_object(object) && (!is_process || json_get_integer(object, "Version") == 1) &&
                    set_credentials(out, json_get_text(object, "AccessKeyId"), json_get_text(object, "SecretAccessKey"),
                                    json_get_text(object, is_process ? "SessionToken" : "Token"),
                                    json_get_text(object, "Expiration"));
    arena_free(&arena);
    return is_valid;
}

static bool credentials_from_xml(struct bytes xml, struct aws_credentials *out)
{
    struct aws_credentials found;
    char expiration[64];
    return s3_xml_text(xml, "AccessKeyId", found.key_id, sizeof found.key_id) &&
           s3_xml_text(xml, "SecretAccessKey", found.secret, sizeof found.secret) &&
           s3_xml_text(xml, "SessionToken", found.session_token, sizeof found.session_token) &&
           s3_xml_text(xml, "Expiration", expiration, sizeof expiration) &&
           set_credentials(out, found.key_id, found.secret, found.session_token, expiration);
}

void aws_redact(char *message, size_t size, const char *secret)
{
    size_t secret_size = strlen(secret), part_size = MIN(secret_size, REDACTED_PART_BYTES);
    for (size_t at = 0; secret_size >= SECRET_BYTES_MIN && at + part_size <= strlen(message); at++) {
        if (memmem(secret, secret_size, message + at, part_size) == NULL) continue;
        snprintf(message, size, "message redacted, since it contains a secret");
        return;
    }
}

/* Removes trailing whitespace, and appends a NUL. */
static const char *trimmed_string(struct buffer *buffer)
{
    while (buffer->size > 0 && isspace(buffer->data[buffer->size - 1])) buffer_truncate(buffer, buffer->size - 1);
    return buffer_string(buffer);
}

/* Kubernetes rotates token files, so they are reread for each request. */
static enum error read_token_file(const char *path, struct buffer *out, char *text)
{
    if (!aws_read_file(path, out)) {
        return error_format(text, ERR_CONFIG, "the token file %.200s can't be read: %s", path, strerror(errno));
    }
    const char *token = trimmed_string(out);
    if (token[0] != '\0' && is_printable(token)) return ERR_OK;
    return error_format(text, ERR_CONFIG, "the token file %.200s must have one line of text", path);
}

/* ---- fetching credentials ---- */

struct credential_request {
    const char *server; /* the server's name in messages; the URL isn't shown, since its path may be a secret */
    const struct aws_url *url;
    const char *method, *body;
    const char *header_name, *header_value; /* the value may be NULL */
    bool is_local;                          /* the request must bypass any proxy */

    long status;
    struct buffer response;
};

static size_t call_on_receive(char *data, size_t one, size_t count, void *user)
{
    struct buffer *response = user;
    if (response->size + one * count > RESPONSE_BYTES_MAX) return 0;
    buffer_append(response, data, one * count);
    return one * count;
}

/* Sends the request. Succeeds if a response arrives, whatever its status. The caller frees call->response, also after
   an error. */
static enum error call_send(struct credential_request *call, const struct aws_config *config, char *text)
{
    CURL *curl = libcurl.easy_init();
    CHECK(curl != NULL);
    char url[AWS_URL_BYTES];
    struct curl_slist *headers = NULL;
    libcurl_add_header(&headers, call->header_name, call->header_value);
    buffer_clear(&call->response);
    LIBCURL_SET(curl, URL, aws_url_format(call->url, url));
    LIBCURL_SET(curl, CUSTOMREQUEST, call->method);
    if (call->body != NULL) LIBCURL_SET(curl, POSTFIELDS, call->body);
    if (call->is_local) LIBCURL_SET(curl, PROXY, "");
    LIBCURL_SET(curl, HTTPHEADER, headers);
    LIBCURL_SET(curl, TIMEOUT, REQUEST_TIMEOUT_S);
    LIBCURL_SET(curl, WRITEFUNCTION, call_on_receive);
    LIBCURL_SET(curl, WRITEDATA, &call->response);

    const char *ca_bundle = aws_config_resolve(config, "AWS_CA_BUNDLE", "ca_bundle");
    struct libcurl_transfer transfer = {.server = call->server, .ca_bundle = ca_bundle != NULL ? ca_bundle : ""};
    enum error error = libcurl_perform(curl, &transfer, text);
    call->status = libcurl_status(curl);
    libcurl.easy_cleanup(curl);
    libcurl.slist_free_all(headers);
    return error;
}

static enum error error_of_status(long status)
{
    if (status >= 500 || status == 408 || status == 429) return ERR_OVERLOADED;
    return status == 400 || status == 401 || status == 403 ? ERR_NO_PERMISSION : ERR_CONFIG;
}

/* The body of an error response isn't shown, since it might contain secrets. */
static enum error call_expect_ok(struct credential_request *call, const struct aws_config *config, const char *remedy,
                                 char *text)
{
    enum error error = call_send(call, config, text);
    if (error != ERR_OK || call->status == 200) return error;
    error = error_of_status(call->status);
    return error_format(text, error, "%s responded with %ld; %s", call->server, call->status,
                        error == ERR_OVERLOADED ? "check the server" : remedy);
}

static enum error fail_as_malformed(const char *server, char *text)
{
    return error_format(text, ERR_NETWORK, "%s sent no valid credentials; check the server", server);
}

static enum error explain_sts_rejection(const struct credential_request *call, const char *token, char *text)
{
    char code[64], message[1024];
    s3_xml_text(buffer_bytes(&call->response), "Code", code, sizeof code);
    s3_xml_text(buffer_bytes(&call->response), "Message", message, sizeof message);
    aws_redact(message, sizeof message, token);
    bool is_transient = strstr(code, "Throttl") != NULL || strstr(code, "IDPCommunicationError") != NULL;
    enum error error = is_transient ? ERR_OVERLOADED : error_of_status(call->status);
    return error_format(text, error, "STS responded with %ld %s (%.300s); %s", call->status, code,
                        message[0] != '\0' ? message : "no reason given",
                        error == ERR_OVERLOADED ? "try again later" : "check the token, the role and its trust policy");
}

/* Exchanges a web identity token for credentials, with STS's AssumeRoleWithWebIdentity. That request needs no
   signature. */
static enum error fetch_web_identity(const struct aws_provider *provider, const struct aws_config *config,
                                     struct aws_credentials *out, char *text)
{
    struct aws_url url;
    struct buffer token = {0}, form = {0};
    struct credential_request call = {.server = provider->source, .url = &url, .method = "POST"};
    enum error error = aws_config_endpoint(config, AWS_SERVICE_STS, &url, NULL, text);
    if (error == ERR_OK) error = read_token_file(provider->web_identity.token_file, &token, text);
    if (error == ERR_OK) {
        const char *session_name = aws_config_resolve(config, "AWS_ROLE_SESSION_NAME", "role_session_name");
        storage_add_parameter(&form, "Action", "AssumeRoleWithWebIdentity");
        storage_add_parameter(&form, "Version", "2011-06-15");
        storage_add_parameter(&form, "RoleArn", provider->web_identity.role_arn);
        storage_add_parameter(&form, "RoleSessionName", session_name != NULL ? session_name : "coracle");
        storage_add_parameter(&form, "WebIdentityToken", (const char *)token.data);
        call.body = (const char *)form.data;
        error = call_send(&call, config, text);
    }

    if (error == ERR_OK && call.status != 200) error = explain_sts_rejection(&call, (const char *)token.data, text);
    if (error == ERR_OK && !credentials_from_xml(buffer_bytes(&call.response), out)) {
        error = fail_as_malformed(call.server, text);
    }
    buffer_free(&call.response);
    buffer_free(&form);
    buffer_free(&token);
    return error;
}

static enum error fetch_from_process(const char *command, struct aws_credentials *out, char *text)
{
    struct buffer output = {0};
    enum error error = credential_process_run(command, PROCESS_TIMEOUT_MS, &output, text);
    if (error == ERR_OK && !aws_credentials_from_json(buffer_bytes(&output), true, out)) {
        error = error_format(text, ERR_CONFIG,
                             "credential_process must print JSON with Version 1, AccessKeyId and SecretAccessKey, and "
                             "may add SessionToken and Expiration (RFC 3339)");
    }
    buffer_free(&output);
    return error;
}

static enum error fetch_from_container(const struct aws_provider *provider, const struct aws_config *config,
                                       struct aws_credentials *out, char *text)
{
    struct credential_request call = {.server = provider->source,
                                      .url = &provider->url,
                                      .method = "GET",
                                      .header_name = "Authorization",
                                      .header_value = aws_variable("AWS_CONTAINER_AUTHORIZATION_TOKEN"),
                                      .is_local = is_container_host(provider->url.host)};
    struct buffer token = {0};
    enum error error = ERR_OK;
    const char *token_file = aws_variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
    if (token_file != NULL) {
        error = read_token_file(token_file, &token, text);
        call.header_value = (const char *)token.data;
    } else if (call.header_value != NULL && !is_printable(call.header_value)) {
        error = error_format(text, ERR_CONFIG, "AWS_CONTAINER_AUTHORIZATION_TOKEN must be one line of text");
    }

    if (error == ERR_OK)
        error = call_expect_ok(&call, config, "check the container's role and authorization token", text);
    if (error == ERR_OK && !aws_credentials_from_json(buffer_bytes(&call.response), false, out)) {
        error = fail_as_malformed(call.server, text);
    }
    buffer_free(&call.response);
    buffer_free(&token);
    return error;
}

/* Fetches credentials from the EC2 instance metadata service (IMDSv2). This takes three requests: for a session token,
   for the name of the instance's role, and for that role's credentials. */
static enum error fetch_from_imds(const struct aws_provider *provider, const struct aws_config *config,
                                  struct aws_credentials *out, char *text)
{
    struct aws_url url = provider->url;
    struct credential_request call = {.server = provider->source,
                                      .url = &url,
                                      .method = "PUT",
                                      .body = "",
                                      .header_name = "X-aws-ec2-metadata-token-ttl-seconds",
                                      .header_value = "60",
                                      .is_local = true};
    char token[1024];
    strcpy(url.path, "/latest/api/token");
    enum error error = call_expect_ok(&call, config, "enable IMDSv2 for the instance", text);
    if (error == ERR_OK && !copy_credential(token, sizeof token, trimmed_string(&call.response))) {
        error = fail_as_malformed(call.server, text);
    }

    call.method = "GET";
    call.body = NULL;
    call.header_name = "X-aws-ec2-metadata-token";
    call.header_value = token;
    strcpy(url.path, "/latest/meta-data/iam/security-credentials/");
    if (error == ERR_OK) error = call_expect_ok(&call, config, "attach a role to the instance", text);
    size_t used = strlen(url.path);
    if (error == ERR_OK && !copy_credential(url.path + used, sizeof url.path - used, trimmed_string(&call.response))) {
        error = fail_as_malformed(call.server, text);
    }

    if (error == ERR_OK) error = call_expect_ok(&call, config, "attach a role to the instance", text);
    if (error == ERR_OK && !aws_credentials_from_json(buffer_bytes(&call.response), false, out)) {
        error = fail_as_malformed(call.server, text);
    }
    buffer_free(&call.response);
    return error;
}

static enum error copy_keys(const struct aws_provider *provider, struct aws_credentials *out, char *text)
{
    const char *token = provider->keys.session_token != NULL ? provider->keys.session_token : "";
    if (set_credentials(out, provider->keys.key_id, provider->keys.secret, token, "")) return ERR_OK;
    return error_format(text, ERR_CONFIG,
                        "the credentials in %s are too long, or have a line break or another character that isn't "
                        "printable ASCII; check them",
                        provider->source);
}

static enum error fetch_once(const struct aws_provider *provider, const struct aws_config *config,
                             struct aws_credentials *out, char *text)
{
    switch (provider->kind) {
    case AWS_PROVIDER_KEYS:
        return copy_keys(provider, out, text);
    case AWS_PROVIDER_WEB_IDENTITY:
        return fetch_web_identity(provider, config, out, text);
    case AWS_PROVIDER_PROCESS:
        return fetch_from_process(provider->command, out, text);
    case AWS_PROVIDER_CONTAINER:
        return fetch_from_container(provider, config, out, text);
    case AWS_PROVIDER_IMDS:
        break;
    }
    return fetch_from_imds(provider, config, out, text);
}

/* Fetches credentials, bypassing the cache. Blocks for a bounded time. Returns the errors of aws_credentials_get.
   libcurl must be loaded. */
static enum error aws_provider_fetch(const struct aws_provider *provider, const struct aws_config *config,
                                     struct aws_credentials *out, char *text)
{
    out->source = provider->source;
    int64_t deadline_ms = storage_monotonic_ms() + RETRY_WINDOW_MS;
    for (unsigned attempts = 1;; attempts++) {
        enum error error = fetch_once(provider, config, out, text);
        bool is_transient = error == ERR_NETWORK || error == ERR_OVERLOADED;
        if (!is_transient || attempts == REQUEST_ATTEMPTS_MAX || storage_monotonic_ms() >= deadline_ms) return error;
        usleep(1000 * RETRY_PAUSE_MS * attempts);
    }
}

/* ---- caching credentials ---- */

/*
 * Credentials are cached for all threads of the process. They are refreshed
 *   - when half of their lifetime has passed, but no earlier than 15 minutes before they expire;
 *   - when the profile's files have changed, which is checked once per second;
 *   - when a server has rejected them.
 *
 * The first request that finds a refresh due performs it, while other threads keep using the old credentials. If the
 * refresh fails, the old credentials stay in use until they expire, and the refresh is retried with backoff.
 */

#define REFRESH_AHEAD_MS (15 * 60 * 1000)
#define CHECK_INTERVAL_MS 1000 /* also the shortest pause between refreshes */
#define RETRY_PAUSE_MS_MAX 60000

/* Times named `_at_ms` are on the monotonic clock. */
static struct {
    pthread_mutex_t lock; /* guards the next three fields, and is never held for long */
    struct aws_credentials current;
    bool has_credentials;
    int64_t check_at_ms;

    pthread_mutex_t refresh_lock; /* guards the remaining fields; also required to write the ones above */
    uint64_t files_hash;          /* the hash of the AWS files at the last attempt to refresh */
    int64_t refresh_ms;           /* Unix time at which a refresh is due */
    int64_t retry_at_ms, next_replacement_at_ms;
    enum error error; /* the result of the last attempt to refresh */
    char text[ERROR_TEXT_BYTES];
} cache = {.lock = PTHREAD_MUTEX_INITIALIZER, .refresh_lock = PTHREAD_MUTEX_INITIALIZER};

static bool cache_is_valid(int64_t now_ms)
{
    return cache.has_credentials && now_ms < cache.current.expires_ms;
}

static void cache_fetch(const struct aws_config *config, int64_t now_ms)
{
    struct aws_provider provider;
    struct aws_credentials fresh;
    cache.error = aws_provider_choose(config, &provider, cache.text);
    if (cache.error == ERR_OK) cache.error = aws_provider_fetch(&provider, config, &fresh, cache.text);
    if (cache.error != ERR_OK) return;

    /* Keep the credentials even if they appear to have expired, since the local clock might be wrong. The server
       decides whether they are valid. */
    int64_t half_life_ms = fresh.expires_ms / 2 - now_ms / 2;
    cache.refresh_ms = fresh.expires_ms - (half_life_ms > 0 ? MIN(half_life_ms, REFRESH_AHEAD_MS) : REFRESH_AHEAD_MS);
    pthread_mutex_lock(&cache.lock);
    cache.current = fresh;
    cache.has_credentials = true;
    pthread_mutex_unlock(&cache.lock);
}

/* Rereads the profile, and fetches credentials if a refresh is forced or due, or if the files have changed. The caller
   holds `refresh_lock`. */
static void cache_refresh(int64_t now_ms, bool is_forced)
{
    struct aws_config config;
    char text[ERROR_TEXT_BYTES];
    enum error load_error = aws_config_load(&config, text);
    bool is_due = cache.error != ERR_OK ? !cache_is_valid(now_ms) || storage_monotonic_ms() >= cache.retry_at_ms
                                        : !cache.has_credentials || now_ms >= cache.refresh_ms;
    if (load_error != ERR_OK) {
        cache.error = error_format(cache.text, load_error, "%s", text);
    } else if (is_forced || is_due || config.files_hash != cache.files_hash) {
        cache.files_hash = config.files_hash;
        cache_fetch(&config, now_ms);
        /* Schedule a retry in case this refresh failed. If the provider hangs, each retry delays an S3 request, so
           retry less often while the cached credentials are far from expiry. */
        int64_t left_ms = cache_is_valid(now_ms) ? cache.current.expires_ms / 8 - now_ms / 8 : 0;
        cache.retry_at_ms = storage_monotonic_ms() + MIN(left_ms, RETRY_PAUSE_MS_MAX);
    }
    aws_config_free(&config);

    pthread_mutex_lock(&cache.lock);
    cache.check_at_ms = storage_monotonic_ms() + CHECK_INTERVAL_MS;
    pthread_mutex_unlock(&cache.lock);
}

enum error aws_credentials_get(int64_t now_ms, struct aws_credentials *out, char *text)
{
    pthread_mutex_lock(&cache.lock);
    bool is_valid = cache_is_valid(now_ms), is_checked = storage_monotonic_ms() < cache.check_at_ms;
    if (is_valid) *out = cache.current;
    pthread_mutex_unlock(&cache.lock);

    if (!is_valid) {
        pthread_mutex_lock(&cache.refresh_lock);
    } else if (is_checked || pthread_mutex_trylock(&cache.refresh_lock) != 0) {
        return ERR_OK;
    }
    if (storage_monotonic_ms() >= cache.check_at_ms) cache_refresh(now_ms, false);
    enum error error = cache_is_valid(now_ms) ? ERR_OK : cache.error;
    if (error == ERR_OK) {
        *out = cache.current;
    } else {
        error_format(text, error, "%s", cache.text);
    }
    pthread_mutex_unlock(&cache.refresh_lock);
    return error;
}

static bool cache_holds(const struct aws_credentials *credentials)
{
    return strcmp(cache.current.key_id, credentials->key_id) == 0 &&
           strcmp(cache.current.secret, credentials->secret) == 0 &&
           strcmp(cache.current.session_token, credentials->session_token) == 0;
}

enum error aws_credentials_replace(int64_t now_ms, const struct aws_credentials *credentials, bool *are_new, char *text)
{
    pthread_mutex_lock(&cache.refresh_lock);
    if (cache_holds(credentials)) {
        /* Force a refresh at most once per CHECK_INTERVAL_MS. If a permission is missing, S3 denies every request, and
           without this limit each denial could cause a call to STS. */
        bool is_forced = storage_monotonic_ms() >= cache.next_replacement_at_ms;
        cache_refresh(now_ms, is_forced);
        if (is_forced) cache.next_replacement_at_ms = storage_monotonic_ms() + CHECK_INTERVAL_MS;
    }
    *are_new = !cache_holds(credentials);
    enum error error = *are_new ? ERR_OK : cache.error;
    if (error != ERR_OK) error_format(text, error, "the server rejected the credentials, and %s", cache.text);
    pthread_mutex_unlock(&cache.refresh_lock);
    return error;
}
