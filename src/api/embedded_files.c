/*
 * embedded_files.c - serves the files that are compiled into the binary: /openapi.yaml, and the console below /console/.
 * Redirects browsers from "/" to the console.
 */
#include "api/handlers.h"

#include "base/mem.h"
#include "base/work.h"
#include "console/console.h"
#include "http/accept_encoding.h"

#define CONSOLE_PATH "/console/"

/* The console shows keys and values, which are untrusted. If a browser ever interpreted one as markup, this Content
   Security Policy (Level 3) would keep it from running a script or sending data to another origin. */
#define POLICY                                                                                                         \
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; "   \
    "form-action 'none'; frame-ancestors 'none'"

static enum api_wait reply_embedded_file(const struct api_call *call, const struct http1_request *request,
                                         const struct console_file *file)
{
    struct http_response response = {
        .status = 200,
        .content_type = file->content_type,
        .vary = "Accept-Encoding",
        .security_policy = POLICY,
        .no_store = true,
        .no_sniff = true,
    };
    if (http_prefers_gzip(request->headers, request->header_count)) {
        response.content_encoding = "gzip";
        return api_reply(call, &response, bytes_of(file->data, file->size));
    }

    work_add(file->plain_bytes * WORK_JSON_BYTE); /* inflating a byte costs about as much as escaping it */
    uint8_t *plain = mem_alloc(file->plain_bytes);
    enum api_wait wait = console_decompress(file, plain)
                             ? api_reply(call, &response, bytes_of(plain, file->plain_bytes))
                             : api_fail(call, ERR_INTERNAL, NULL);
    mem_free(plain);
    return wait;
}

enum api_wait api_openapi(struct api_call *call, const struct http1_request *request)
{
    return reply_embedded_file(call, request, &console_openapi);
}

enum api_wait api_console(struct api_call *call, const struct http1_request *request)
{
    struct bytes name = api_path_below(request, CONSOLE_PATH);
    if (name.size == 0) name = bytes_of_string("index.html");
    for (const struct console_file *file = console_files; call->api->host->has_console && file->name != NULL; file++) {
        if (bytes_equal(name, bytes_of_string(file->name))) return reply_embedded_file(call, request, file);
    }
    return api_fail(call, ERR_NO_ROUTE, NULL);
}

enum api_wait api_root(struct api_call *call, const struct http1_request *request)
{
    struct bytes accept = http1_request_header(request, "accept");
    bool is_browser = accept.size > 0 && memmem(accept.data, accept.size, "text/html", strlen("text/html")) != NULL;
    if (!call->api->host->has_console || !is_browser) return api_fail(call, ERR_NO_ROUTE, NULL);
    /* The reference is relative, so that it stays below the sub-path of a reverse proxy. It resolves to the same page
       from "/" and from "/console". */
    struct http_response response = {.status = 302, .content_type = API_TEXT, .location = "console/", .no_store = true};
    return api_reply(call, &response, bytes_of(NULL, 0));
}
