/*
 * txn.c - `coracle txn`: parses a transaction in etcdctl's text format or as JSON, runs it, and prints the results.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/types.h"
#include "base/utf8.h"
#include "cli/call.h"
#include "cli/cli.h"
#include "cli/keys/key_requests.h"
#include "cli/keys/txn.h"
#include "codec/transcode.h"

/* ==== the text format ==== */

struct txn_text_parser {
    struct arena *arena;
    struct buffer *problem;
};

/* ---- words ---- */

static bool txn_is_space(char c)
{
    return c == ' ' || c == '\t' || c == '\r';
}

static const char *skip_spaces(const char *at)
{
    while (txn_is_space(*at)) at++;
    return at;
}

/* Parses the digits of a numeric escape, as Go does. Returns 0 if they are malformed or encode NUL, which the text
   format can't represent (the JSON format can). */
static uint32_t txn_parse_escape_digits(const char **at, size_t digit_count, int base)
{
    char digits[9];
    snprintf(digits, sizeof digits, "%.*s", (int)digit_count, *at);
    if (strspn(digits, base == 8 ? "01234567" : "0123456789abcdefABCDEF") != digit_count) return 0;
    *at += digit_count;
    return (uint32_t)strtoul(digits, NULL, base);
}

/* Appends the character that the escape after a backslash stands for. Returns false if there is no such escape. */
static bool txn_parse_escape(const char **at, struct buffer *out)
{
    static const char letters[] = "abfnrtv\\\"'", meanings[] = "\a\b\f\n\r\t\v\\\"'";
    char c = **at;
    const char *known = c != '\0' ? strchr(letters, c) : NULL;
    bool is_octal = c >= '0' && c <= '7', is_character = c == 'u' || c == 'U';
    if (!is_octal && c != '\0') ++*at;
    if (known != NULL) {
        buffer_append_byte(out, (uint8_t)meanings[known - letters]);
        return true;
    }
    if (!is_octal && !is_character && c != 'x') return false;
    uint32_t number = txn_parse_escape_digits(at, is_octal ? 3 : c == 'x' ? 2 : c == 'u' ? 4 : 8, is_octal ? 8 : 16);
    bool is_surrogate = number >= 0xd800 && number < 0xe000;
    if (number == 0 || number > (is_character ? 0x10ffff : 0xff) || is_surrogate) return false;
    if (is_character) {
        utf8_append(number, out);
    } else {
        buffer_append_byte(out, (uint8_t)number);
    }
    return true;
}

/* Returns the word at *at, and advances *at past it. An unquoted word ends at whitespace or at a character in `ends`.
   Returns NULL on a syntax error. */
static char *txn_next_word(struct txn_text_parser *parser, const char **at, const char *ends)
{
    /* The word can't be longer than the remaining text, since no escape is shorter than the bytes it stands for. So
       this buffer, which is in the arena, never has to grow. */
    size_t size = strlen(*at) + 1;
    struct buffer out = {.data = arena_alloc(parser->arena, size), .capacity = size};
    char quote = **at == '"' || **at == '\'' ? *(*at)++ : '\0';
    while (**at != '\0' && (quote != '\0' ? **at != quote : !txn_is_space(**at) && strchr(ends, **at) == NULL)) {
        char c = *(*at)++;
        if (quote != '"' || c != '\\') {
            buffer_append_byte(&out, (uint8_t)c);
        } else if (!txn_parse_escape(at, &out)) {
            buffer_append_string(parser->problem,
                                 "invalid escape sequence, or an escaped NUL byte; write \\\\ for a backslash");
            return NULL;
        }
    }
    buffer_append_byte(&out, '\0');
    if (quote != '\0' && *(*at)++ != quote) {
        buffer_append_format(parser->problem, "unterminated quote (%c)", quote);
        return NULL;
    }
    return (char *)out.data;
}

/* ---- conditions ---- */

static bool set_operand(Etcdserverpb__Compare *compare, const char *value)
{
    char *end;
    int64_t number = strtoll(value, &end, 10);
    bool good = *value != '\0' && *end == '\0';
    switch (compare->target) {
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__VERSION:
        compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION;
        compare->version = number;
        return good;
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE:
        compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION;
        compare->create_revision = number;
        return good;
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD:
        compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
        compare->mod_revision = number;
        return good;
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE:
        compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE;
        compare->value = proto_binary(bytes_of_string(value));
        return true;
    default:
        compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_LEASE;
        return lease_id_read(value, &compare->lease) || strcmp(value, "0") == 0;
    }
}

static bool txn_find_name(const char *word, const char *const names[][2], int count, int *out)
{
    for (int i = 0; i < count; i++) {
        if (strcmp(word, names[i][0]) != 0 && strcmp(word, names[i][1]) != 0) continue;
        *out = i;
        return true;
    }
    return false;
}

/* Reads a comparison such as mod("key") = "17". */
static Etcdserverpb__Compare *txn_parse_compare(struct txn_text_parser *parser, const char *at)
{
    /* Indexed by the values of etcd's protobuf enum. */
    static const char *const targets[][2] = {
        {"version", "ver"}, {"create", "c"}, {"mod", "m"}, {"value", "val"}, {"lease", "lease"}};
    static const char *const results[][2] = {{"=", "=="}, {">", ">"}, {"<", "<"}, {"!=", "!="}};
    static const char form[] = "invalid comparison; write it as mod(\"key\") = \"17\"";
    int target = 0, result = 0;
    Etcdserverpb__Compare *compare = arena_alloc(parser->arena, sizeof *compare);
    etcdserverpb__compare__init(compare);

    char *word = txn_next_word(parser, &at, "(");
    if (word == NULL) return NULL;
    if (*at != '(') {
        buffer_append_string(parser->problem, form);
        return NULL;
    }
    if (!txn_find_name(word, targets, ARRAY_COUNT(targets), &target)) {
        buffer_append_format(parser->problem,
                             "unknown comparison target %s(); use version, create, mod, value or lease", word);
        return NULL;
    }
    at = skip_spaces(at + 1);
    char *key = txn_next_word(parser, &at, ")");
    if (key == NULL) return NULL;
    at = skip_spaces(at);
    char sign[3] = "";
    char *value = NULL;
    if (*at == ')') {
        at = skip_spaces(at + 1);
        size_t size = strspn(at, "=!<>");
        snprintf(sign, sizeof sign, "%.*s", (int)size, at);
        at = skip_spaces(at + size);
        if (*at != '\0') value = txn_next_word(parser, &at, "");
    }
    if (parser->problem->size > 0) return NULL;
    if (value == NULL || *skip_spaces(at) != '\0' || !txn_find_name(sign, results, ARRAY_COUNT(results), &result)) {
        buffer_append_string(parser->problem, form);
        return NULL;
    }
    compare->key = proto_binary(bytes_of_string(key));
    compare->target = (Etcdserverpb__Compare__CompareTarget)target;
    compare->result = (Etcdserverpb__Compare__CompareResult)result;
    if (set_operand(compare, value)) return compare;
    buffer_append_format(parser->problem, "\"%s\" isn't a valid %s", value, target == 4 ? "lease" : "number");
    return NULL;
}

/* ---- operations ---- */

/* Parses an operation's flags and arguments like the command of the same name. */
static bool txn_parse_flags(struct txn_text_parser *parser, const struct option_row *rows, size_t row_count,
                            int word_count, char **words, const char **keys, size_t *key_count)
{
    const struct option_table table = {
        .usage = "put KEY VALUE, get KEY [END], del KEY [END], with the flags of the commands",
        .description = "",
        .rows = rows,
        .row_count = row_count,
        .positional_min = 1,
        .positional_max = 2,
    };
    struct buffer help = {0};
    enum options_outcome outcome = options_parse(&table, word_count, words, keys, key_count, parser->problem, &help);
    buffer_free(&help);
    if (outcome == OPTIONS_HELP) buffer_append_string(parser->problem, "--help can't be used in a transaction");
    if (outcome == OPTIONS_BAD) parser->problem->size--; /* drops the trailing newline */
    return outcome == OPTIONS_OK;
}

int txn_text_words(const char *line, char *words[TXN_TEXT_WORDS_MAX + 1], struct arena *arena, struct buffer *problem)
{
    struct txn_text_parser parser = {.arena = arena, .problem = problem};
    int count = 0;
    for (const char *at = skip_spaces(line); *at != '\0'; at = skip_spaces(at)) {
        if (count == TXN_TEXT_WORDS_MAX) {
            buffer_append_format(problem, "the line has more than %d words", TXN_TEXT_WORDS_MAX);
            return -1;
        }
        if ((words[count++] = txn_next_word(&parser, &at, "")) == NULL) return -1;
    }
    words[count] = NULL;
    return count;
}

static Etcdserverpb__RequestOp *txn_parse_operation(struct txn_text_parser *parser, const char *line)
{
    char *words[TXN_TEXT_WORDS_MAX + 1];
    int count = txn_text_words(line, words, parser->arena, parser->problem);
    if (count < 0) return NULL;
    const char *keys[2];
    size_t key_count;
    void *request = NULL;
    Etcdserverpb__RequestOp *operation = arena_alloc(parser->arena, sizeof *operation);
    etcdserverpb__request_op__init(operation);
    if (strcmp(words[0], "put") == 0) {
        struct put_options options = {0};
        const struct option_row rows[] = {PUT_ROWS(&options)};
        if (txn_parse_flags(parser, rows, ARRAY_COUNT(rows), count - 1, words + 1, keys, &key_count)) {
            struct bytes value = key_count > 1 ? bytes_of_string(keys[1]) : bytes_of(NULL, 0);
            request = put_request(&options, keys[0], value, parser->arena, parser->problem);
        }
        operation->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    } else if (strcmp(words[0], "get") == 0) {
        struct get_options options = {0};
        const struct option_row rows[] = {GET_ROWS(&options)};
        if (txn_parse_flags(parser, rows, ARRAY_COUNT(rows), count - 1, words + 1, keys, &key_count)) {
            request = get_request(&options, keys, key_count, parser->arena, parser->problem, NULL);
        }
        operation->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    } else if (strcmp(words[0], "del") == 0) {
        struct del_options options = {0};
        const struct option_row rows[] = {DEL_ROWS(&options)};
        if (txn_parse_flags(parser, rows, ARRAY_COUNT(rows), count - 1, words + 1, keys, &key_count)) {
            request = del_request(&options, keys, key_count, parser->arena, parser->problem);
        }
        operation->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    } else {
        buffer_append_format(parser->problem, "unknown operation \"%s\"; use put, get or del", words[0]);
    }
    /* This assignment also serves for get and del: request_put shares a union with request_range and
       request_delete_range. */
    operation->request_put = request;
    return request != NULL ? operation : NULL;
}

/* ---- the lists ---- */

/* Returns the next line of *text, trimmed of whitespace, and advances *text past it. */
static char *txn_next_line(struct txn_text_parser *parser, struct bytes *text)
{
    const uint8_t *end = memchr(text->data, '\n', text->size);
    size_t size = end != NULL ? (size_t)(end - text->data) : text->size;
    size_t taken = end != NULL ? size + 1 : size;
    struct bytes line = bytes_trim(bytes_of(text->data, size), " \t\r");
    *text = bytes_of(text->data + taken, text->size - taken);
    return arena_copy(parser->arena, line.data, line.size);
}

Etcdserverpb__TxnRequest *txn_text_read(struct bytes text, struct arena *arena, struct buffer *problem)
{
    enum { COMPARES, SUCCESS, FAILURE, LIST_COUNT };
    struct buffer found = {0};
    struct txn_text_parser parser = {.arena = arena, .problem = &found};
    struct buffer items = {0}; /* the pointers of all lists, in order */
    size_t counts[LIST_COUNT] = {0};
    int current = COMPARES;
    for (unsigned number = 1; text.size > 0; number++) {
        const char *line = txn_next_line(&parser, &text);
        if (line[0] == '#') continue;
        if (line[0] == '\0') {
            current++;
            continue;
        }
        void *item = NULL;
        if (current >= LIST_COUNT) {
            buffer_append_string(&found, "more than three sections; each empty line ends a section");
        } else {
            item = current == COMPARES ? (void *)txn_parse_compare(&parser, line) : txn_parse_operation(&parser, line);
        }
        if (item == NULL) {
            buffer_append_format(problem, "line %u: %.*s (%s)", number, (int)found.size, (const char *)found.data,
                                 line);
            buffer_free(&found);
            buffer_free(&items);
            return NULL;
        }
        buffer_append(&items, &item, sizeof item);
        counts[current]++;
    }
    void **all = (void **)arena_copy(arena, items.data, items.size);
    buffer_free(&found);
    buffer_free(&items);
    Etcdserverpb__TxnRequest *request = arena_alloc(arena, sizeof *request);
    etcdserverpb__txn_request__init(request);
    request->n_compare = counts[COMPARES];
    request->compare = (Etcdserverpb__Compare **)all;
    request->n_success = counts[SUCCESS];
    request->success = (Etcdserverpb__RequestOp **)all + counts[COMPARES];
    request->n_failure = counts[FAILURE];
    request->failure = request->success + counts[SUCCESS];
    return request;
}

/* ==== the command ==== */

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
    if (transcode_from_json(type, text, NULL, &packed, problem)) {
        request = client_unpack(type, buffer_bytes(&packed), arena);
        if (request == NULL) buffer_append_string(problem, "the transaction is nested too deeply");
    }
    buffer_free(&packed);
    return (Etcdserverpb__TxnRequest *)request;
}

/* Reads a transaction's three sections from stdin, as etcdctl does. Each section ends with an empty line. With
   --interactive, prints a prompt before each, and stops at the first invalid line, which sets run->problem. Returns
   false if it stops before the third section ends. */
static bool read_txn_as_etcdctl(struct call_run *run, struct buffer *out)
{
    static const char *const prompts[] = {
        "compares:", "success requests (get, put, del):", "failure requests (get, put, del):"};
    char *line = NULL;
    size_t capacity = 0, list = 0;
    for (bool begins = true; list < ARRAY_COUNT(prompts);) {
        if (begins && interactive) puts(prompts[list]);
        if (begins && interactive) fflush(stdout);
        ssize_t size = getline(&line, &capacity, stdin);
        if (size <= 0 || line[size - 1] != '\n') break;
        /* Remove --range from a `del` line. Input written for etcdctl uses it as a boolean flag, but this parser would
           expect a value after it. Removing it changes nothing, since two keys already mean a range. */
        char *range = strncmp(line, "del ", 4) == 0 ? strstr(line, " --range") : NULL;
        if (range != NULL && strchr(" \r\n", range[8]) != NULL) memset(range, ' ', 8);
        begins = line[strspn(line, " \t\r\n")] == '\0';
        if (begins) list++;
        buffer_append_string(out, line);
        if (interactive && !begins && txn_text_read(buffer_bytes(out), &run->arena, &run->problem) == NULL) break;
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
        if (!call_connect(run, false)) return false; /* a password comes first on stdin */
        run->problem_code = CTL_BAD_INPUT;
        if (!read_txn_as_etcdctl(run, out) && run->problem.size == 0) {
            call_reject(
                run, CTL_BAD_INPUT,
                "unexpected end of input: the conditions, the success operations and the failure operations must each "
                "end with an empty line");
        }
        return true;
    }
    if (!has_file && isatty(STDIN_FILENO)) {
        fputs("Type the conditions, an empty line, the operations on success, an empty line, the operations on\n"
              "failure, and then Ctrl-D.\n",
              stderr);
    }
    run->exit_code = run->as_etcdctl ? CTL_BAD_ARGUMENTS : CLI_FAILED;
    return cli_read_file(has_file ? run->arguments[0] : "-", TEXT_BYTES_MAX, out);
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
         "The JSON format of etcd's gateway also works: {\"compare\": […], \"success\": […], \"failure\": […]}.\n"
         "Prints SUCCESS if all conditions hold, otherwise FAILURE, and then the result of each operation.\n"
         "The exit code is 0 in both cases.\n",
     .examples = "  coracle txn change.txt\n"
                 "  printf 'version(\"owner\") = \"0\"\\n\\nput owner me\\n' | coracle txn\n",
     .ctl_flags = CALL_FLAGS(ctl_txn_flags),
     .run = run_txn_command},
    {0},
};
