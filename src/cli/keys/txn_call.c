/*
 * txn_call.c - txn, which runs a transaction.
 */
#include "cli/call.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cli/cli.h"
#include "cli/keys/txn_text.h"

#define TEXT_BYTES_MAX (64u * 1024 * 1024)

static bool interactive;

/* ---- reading ---- */

static bool is_json(struct bytes text)
{
    size_t at = 0;
    while (at < text.size && strchr(" \t\r\n", text.data[at]) != NULL) at++;
    return at < text.size && text.data[at] == '{';
}

static Etcdserverpb__TxnRequest *parse_txn_json(struct bytes text, struct arena *arena, struct buffer *problem)
{
    static const ProtobufCMessageDescriptor *const type = &etcdserverpb__txn_request__descriptor;
    struct buffer packed = {0};
    ProtobufCMessage *request = NULL;
    if (client_from_json(type, text, &packed, problem)) {
        request = client_unpack(type, buffer_bytes(&packed), arena);
        if (request == NULL) buffer_append_string(problem, "it is nested too deep");
    }
    buffer_free(&packed);
    return (Etcdserverpb__TxnRequest *)request;
}

/* Reads the three lists from stdin as etcdctl does: each ends with an empty line, and a prompt may come before it.
   Returns false if the input ended before that. */
static bool read_txn_as_etcdctl(struct buffer *out)
{
    static const char *const prompts[] = {
        "compares:", "success requests (get, put, del):", "failure requests (get, put, del):"};
    char *line = NULL;
    size_t capacity = 0, list = 0;
    for (bool begins = true; list < ARRAY_COUNT(prompts);) {
        if (begins && interactive) puts(prompts[list]);
        if (begins && interactive) fflush(stdout);
        if (getline(&line, &capacity, stdin) < 0) break;
        /* In etcdctl, --range is a switch. In our transactions it takes a value, and two keys mean the same without
           it. */
        char *range = strncmp(line, "del ", 4) == 0 ? strstr(line, " --range") : NULL;
        if (range != NULL && strchr(" \r\n", range[8]) != NULL) memset(range, ' ', 8);
        begins = line[strspn(line, " \t\r\n")] == '\0';
        if (begins) list++;
        buffer_append_string(out, line);
    }
    free(line);
    return list == ARRAY_COUNT(prompts);
}

/* Reads the transaction from the file that the argument names, or from stdin. Returns false after printing why it can't
   be read. */
static bool read_txn_input(struct call_run *run, struct buffer *out)
{
    bool has_file = run->argument_count > 0;
    if (run->as_etcdctl && !has_file) {
        if (!read_txn_as_etcdctl(out)) {
            call_reject(run, CTL_BAD_INPUT,
                        "the input ended early: conditions, operations for success and operations for failure each end "
                        "with an empty line");
        }
        return true;
    }
    if (!has_file && isatty(STDIN_FILENO)) {
        fputs("Type the conditions, an empty line, the operations if all hold, an empty line, the operations\n"
              "otherwise, and Ctrl-D.\n",
              stderr);
    }
    run->exit_code = run->as_etcdctl ? CTL_BAD_ARGUMENTS : CLI_FAILED;
    return cli_read_file(has_file ? run->arguments[0] : "-", TEXT_BYTES_MAX, out);
}

/* ---- printing ---- */

static bool counts_only(const Etcdserverpb__RequestOp *request_op)
{
    return request_op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE &&
           request_op->request_range->count_only;
}

static void print_operation(const struct key_style *style, const Etcdserverpb__RequestOp *request_op,
                            const Etcdserverpb__ResponseOp *operation, struct buffer *out)
{
    switch (operation->response_case) {
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT:
        key_print_put(style, operation->response_put, out);
        break;
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE:
        if (counts_only(request_op) && !style->ctl)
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

/* ---- the row ---- */

static int run_txn(struct call_run *run)
{
    struct buffer text = {0};
    Etcdserverpb__TxnRequest *request = NULL;
    if (!read_txn_input(run, &text)) return run->exit_code;
    struct bytes bytes = buffer_bytes(&text);
    if (run->problem.size == 0) {
        request = (is_json(bytes) ? parse_txn_json : txn_text_read)(bytes, &run->arena, &run->problem);
        run->problem_code = CTL_BAD_INPUT;
    }
    buffer_free(&text);
    const Etcdserverpb__TxnResponse *response = call_request_text(run, ETCD_TXN, (ProtobufCMessage *)request);
    if (response != NULL) print_txn(run, request, response);
    return run->exit_code;
}

static const struct option_row ctl_txn_flags[] = {
    OPT_SWITCH("interactive", &interactive, "Print what to type next."),
};
const struct call txn_calls[] = {
    {.usage = "txn [FILE]",
     .summary = "run a transaction: operations guarded by conditions",
     .description =
         "Runs a transaction, read from FILE or stdin: three lists, with an empty line after each. The first\n"
         "has conditions. If all of them hold, the operations in the second are done, otherwise those in the\n"
         "third. Any list may be empty.\n\n"
         "  mod(\"config\") = \"17\"         also version, create, value, lease; and != < >\n"
         "  \n"
         "  put config \"new text\"        put, get and del with the flags of the commands\n"
         "  del drafts/ --prefix\n"
         "  \n"
         "  get config\n\n"
         "JSON works too, as etcd's gateway takes it: {\"compare\": […], \"success\": […], \"failure\": […]}.\n"
         "The output is SUCCESS if all conditions hold, otherwise FAILURE, and then the result of each\n"
         "operation. The exit code is 0 in both cases.\n",
     .examples = "  coracle txn change.txt\n"
                 "  printf 'version(\"owner\") = \"0\"\\n\\nput owner me\\n' | coracle txn\n",
     .ctl_flags = CALL_FLAGS(ctl_txn_flags),
     .run = run_txn},
    {0},
};
