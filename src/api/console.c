/*
 * console.c - serves the console's files below /console/, and redirects browsers there from "/".
 */
#define _GNU_SOURCE 1 /* for memmem */
#include "console/console.h"

#include "api/handlers.h"
#include "api/reply.h"

#define CONSOLE_PATH "/console/"

/* The page shows untrusted keys and values. Even if one were interpreted as markup, this Content Security Policy (Level
   3) keeps it from running a script or sending data to another origin. */
#define POLICY                                                                                                         \
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; "   \
    "form-action 'none'; frame-ancestors 'none'"

enum api_wait api_console(struct api_call *call, const struct http1_request *request)
{
    struct bytes name = api_path_below(request, CONSOLE_PATH);
    if (name.size == 0) name = bytes_of_string("index.html");
    for (const struct console_file *file = console_files; call->api->host->has_console && file->name != NULL; file++) {
        if (!bytes_equal(name, bytes_of_string(file->name))) continue;
        struct http_response response = {
            .status = 200,
            .content_type = file->content_type,
            .content_encoding = "gzip",
            .security_policy = POLICY,
            .no_store = true,
            .no_sniff = true,
        };
        return api_reply(call, &response, bytes_of(file->data, file->size));
    }
    return api_fail(call, ERR_NO_ROUTE, NULL);
}

enum api_wait api_root(struct api_call *call, const struct http1_request *request)
{
    struct bytes accept = http1_request_header(request, "accept");
    bool is_browser = accept.size > 0 && memmem(accept.data, accept.size, "text/html", strlen("text/html")) != NULL;
    if (!call->api->host->has_console || !is_browser) return api_fail(call, ERR_NO_ROUTE, NULL);
    struct http_response response = {
        .status = 302, .content_type = API_TEXT, .location = CONSOLE_PATH, .no_store = true};
    return api_reply(call, &response, bytes_of(NULL, 0));
}
