/*
 * txn.c - `coracle txn`: reads a transaction in etcdctl's text format or as JSON, runs it, and prints the results.
 */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/types.h"
#include "cli/call.h"
#include "cli/cli.h"
#include "cli/keys/txn_json.h"
#include "cli/keys/txn_text.h"
#include "os/text_file.h"

#define TEXT_BYTES_MAX (64u * 1024 * 1024)

static bool interactive;

/* ---- reading ---- */

static bool is_json(struct bytes text)
{
    size_t at = 0;
    while (at < text.size && strchr(" \t\r\n", text.data[at]) != NULL) at++;
    return at < text.size && text.data[at] == '{';
}

/* Replaces `line` with the next line of stdin, and adds its size to *total_bytes. Returns false if it has no end. */
static bool read_stdin_line(struct buffer *line, size_t *total_bytes)
{
    int byte = 0;
    buffer_clear(line);
    while (byte != '\n' && (byte = getchar_unlocked()) != EOF && ++*total_bytes <= TEXT_BYTES_MAX)
        buffer_append_byte(line, (uint8_t)byte);
    return byte == '\n' && *total_bytes <= TEXT_BYTES_MAX;
}

/* Reads the three sections from stdin, as etcdctl does. With --interactive, prints a prompt before each. Stops at the
   first invalid line, which sets run->problem. */
static Etcdserverpb__TxnRequest *read_txn_as_etcdctl(struct call_run *run)
{
    static const char *const prompts[TXN_SECTION_COUNT] = {
        "compares:", "success requests (get, put, del):", "failure requests (get, put, del):"};
    struct txn_text text = {.arena = &run->arena, .as_etcdctl = true};
    struct buffer line = {0};
    size_t total_bytes = 0;
    for (unsigned prompt_count = 0; text.section < TXN_SECTION_COUNT && run->problem.size == 0;) {
        if (interactive && prompt_count == text.section) {
            puts(prompts[prompt_count++]);
            fflush(stdout);
        }
        if (read_stdin_line(&line, &total_bytes)) {
            if (text.line_count == 0) text_file_normalize(&line);
            txn_text_add_line(&text, buffer_bytes(&line), &run->problem);
        } else if (total_bytes > TEXT_BYTES_MAX) {
            call_reject(run, CTL_BAD_INPUT, "the transaction is larger than %u bytes", TEXT_BYTES_MAX);
        } else {
            call_reject(run, CTL_BAD_INPUT,
                        "unexpected end of input: the conditions, the success operations and the failure operations "
                        "must each end with an empty line");
        }
    }
    buffer_free(&line);
    return txn_text_finish(&text);
}

/* Reads the file that the argument names, or all of stdin. Returns false after printing why it can't be read. */
static bool read_whole_txn(struct call_run *run, Etcdserverpb__TxnRequest **out)
{
    bool has_file = run->argument_count > 0;
    if (!has_file && isatty(STDIN_FILENO)) {
        fputs("Type the conditions, an empty line, the operations on success, an empty line, the operations on\n"
              "failure, and then Ctrl-D.\n",
              stderr);
    }

    struct buffer text = {0};
    bool is_read = cli_read_text(has_file ? run->arguments[0] : "-", TEXT_BYTES_MAX, &text);
    if (is_read) {
        *out = is_json(buffer_bytes(&text))
                   ? txn_json_read(buffer_bytes(&text), &run->arena, &run->problem)
                   : txn_text_read(buffer_bytes(&text), run->as_etcdctl, &run->arena, &run->problem);
    }
    if (*out != NULL && (*out)->n_compare + (*out)->n_success + (*out)->n_failure == 0)
        call_reject(run, CTL_BAD_INPUT, "the transaction has neither a condition nor an operation");
    buffer_free(&text);
    return is_read;
}

/* ---- printing ---- */

static void print_operation(const struct key_style *style, const Etcdserverpb__RequestOp *request_op,
                            const Etcdserverpb__ResponseOp *operation, struct buffer *out)
{
    switch (operation->response_case) {
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT:
        key_print_put(style, operation->response_put, out);
        break;
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE:
        if (request_op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE &&
            request_op->request_range->count_only && !style->ctl)
            buffer_append_format(out, "%" PRId64 "\n", operation->response_range->count);
        key_print_all(style, operation->response_range->kvs, operation->response_range->n_kvs, out);
        break;
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE:
        buffer_append_format(out, "%s%" PRId64 "\n", style->ctl ? "" : "deleted ",
                             operation->response_delete_range->deleted);
        key_print_all(style, operation->response_delete_range->prev_kvs, operation->response_delete_range->n_prev_kvs,
                      out);
        break;
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_TXN:
        buffer_append_string(out, operation->response_txn->succeeded ? "SUCCESS\n" : "FAILURE\n");
        break;
    default:
        break;
    }
}

static void print_txn(const struct call_run *run, const Etcdserverpb__TxnRequest *request,
                      const Etcdserverpb__TxnResponse *response)
{
    Etcdserverpb__RequestOp *const *request_op = response->succeeded ? request->success : request->failure;
    size_t asked_count = response->succeeded ? request->n_success : request->n_failure;
    struct key_style style = call_key_style(run);
    struct buffer out = {0};
    buffer_append_string(&out, response->succeeded ? "SUCCESS\n" : "FAILURE\n");
    for (size_t i = 0; i < response->n_responses && i < asked_count; i++) {
        buffer_append_byte(&out, '\n');
        print_operation(&style, request_op[i], response->responses[i], &out);
    }
    cli_print_and_free(&out);
}

/* ---- flags and help ---- */

static int run_txn_command(struct call_run *run)
{
    Etcdserverpb__TxnRequest *request = NULL;
    if (run->as_etcdctl && run->argument_count == 0) {
        if (!call_connect(run, false)) return run->exit_code; /* a password comes first on stdin */
        request = read_txn_as_etcdctl(run);
    } else if (!read_whole_txn(run, &request)) {
        return run->as_etcdctl ? CTL_BAD_ARGUMENTS : CLI_FAILED;
    }
    run->problem_code = CTL_BAD_INPUT;

    const Etcdserverpb__TxnResponse *response = call_request_text(run, ETCD_TXN, (ProtobufCMessage *)request);
    if (response != NULL) print_txn(run, request, response);
    return run->exit_code;
}

static const struct option_row ctl_txn_flags[] = {
    OPT_SWITCH("interactive", &interactive, "Prompt for each section."),
};
const struct call txn_calls[] = {
    {.usage = "txn [FILE]",
     .summary = "run a transaction: operations guarded by conditions",
     .description =
         "Runs a transaction, read from FILE or stdin. It has three sections, each followed by an empty line:\n"
         "conditions, operations to run if all conditions hold, and operations to run otherwise. Any section\n"
         "may be empty.\n"
         "\n"
         "  mod(\"config\") = \"17\"         or version, create, value, lease; with =, !=, < or >\n"
         "  \n"
         "  put config \"new text\"        put, get and del, with their usual flags\n"
         "  del drafts/ --prefix\n"
         "  \n"
         "  get config\n"
         "\n"
         "The JSON of POST /v1/txn also works: {\"if\": […], \"then\": […], \"else\": […]}. So does that of etcd's\n"
         "gateway: {\"compare\": […], \"success\": […], \"failure\": […]}. Unknown fields and an empty transaction\n"
         "are errors. The input is limited to 64 MiB. The text format allows 100,000 conditions and\n"
         "operations, and JSON allows 131,072 values and 512 levels of nesting.\n\n"
         "Prints SUCCESS if all conditions hold, otherwise FAILURE, and then the result of each operation.\n"
         "The exit code is 0 in both cases.\n",
     .examples = "  coracle txn change.txt\n"
                 "  printf 'version(\"owner\") = \"0\"\\n\\nput owner me\\n' | coracle txn\n",
     .ctl_flags = CALL_FLAGS(ctl_txn_flags),
     .run = run_txn_command},
    {0},
};
