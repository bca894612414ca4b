#include "cli/keys/txn_text.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/types.h"
#include "base/utf8.h"
#include "cli/keys/key_requests.h"
#include "os/text_file.h"

struct txn_text_parser {
    struct arena *arena;
    struct buffer *problem;
    bool as_etcdctl;
    bool allows_backquotes; /* etcdctl reads the strings of a comparison as Go does */
    bool allows_zero_bytes; /* its words are then stuffed */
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

/*
 * A word is a C string, like a command's argument, but an escape can put a zero byte into it. So it is *stuffed*: the bytes
 * 0 and 1 become STUFFING and that byte plus one. That keeps the order of keys, so the end of a prefix's range can be
 * computed from the stuffed prefix.
 */
#define STUFFING 1u

static void append_word_byte(const struct txn_text_parser *parser, uint8_t byte, struct buffer *out)
{
    bool is_stuffed = parser->allows_zero_bytes && byte <= STUFFING;
    if (is_stuffed) buffer_append_byte(out, STUFFING);
    buffer_append_byte(out, (uint8_t)(byte + is_stuffed));
}

/* Only writes to bytes that have some stuffing, which are always a word in the arena. */
static void remove_stuffing(ProtobufCBinaryData *bytes)
{
    if (bytes->len == 0 || memchr(bytes->data, STUFFING, bytes->len) == NULL) return;
    size_t size = 0;
    for (size_t at = 0; at < bytes->len; at++) {
        bool is_stuffed = bytes->data[at] == STUFFING && at + 1 < bytes->len;
        at += is_stuffed;
        bytes->data[size++] = (uint8_t)(bytes->data[at] - is_stuffed);
    }
    bytes->len = size;
}

/* Parses the digits of a numeric escape, as Go does. Returns UINT32_MAX if they are malformed. */
static uint32_t txn_parse_escape_digits(const char **at, size_t digit_count, int base)
{
    char digits[9];
    snprintf(digits, sizeof digits, "%.*s", (int)digit_count, *at);
    if (strspn(digits, base == 8 ? "01234567" : "0123456789abcdefABCDEF") != digit_count) return UINT32_MAX;
    *at += digit_count;
    return (uint32_t)strtoul(digits, NULL, base);
}

/* Appends the character that the escape after a backslash stands for. Returns false if there is no such escape. */
static bool txn_parse_escape(const struct txn_text_parser *parser, const char **at, struct buffer *out)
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
    if (number > (is_character ? 0x10ffff : 0xff) || is_surrogate) return false;
    if (number == 0 && !parser->allows_zero_bytes) return false;
    if (is_character && number >= 0x80) {
        utf8_append(number, out);
    } else {
        append_word_byte(parser, (uint8_t)number, out);
    }
    return true;
}

/* Returns the word at *at, and advances *at past it. An unquoted word ends at whitespace or at a character in `ends`.
   Returns NULL on a syntax error. */
static char *txn_next_word(struct txn_text_parser *parser, const char **at, const char *ends)
{
    struct buffer out = {0};
    bool good = true;
    char quote = **at == '"' || **at == '\'' || (**at == '`' && parser->allows_backquotes) ? *(*at)++ : '\0';
    while (good && **at != '\0' &&
           (quote != '\0' ? **at != quote : !txn_is_space(**at) && strchr(ends, **at) == NULL)) {
        char c = *(*at)++;
        if (quote != '"' || c != '\\') {
            append_word_byte(parser, (uint8_t)c, &out);
        } else if (!txn_parse_escape(parser, at, &out)) {
            good = buffer_fail(parser->problem, "invalid escape sequence; write \\\\ for a backslash");
        }
    }
    if (good && quote != '\0' && *(*at)++ != quote)
        good = buffer_fail(parser->problem, "unterminated quote (%c)", quote);

    char *word = good ? arena_copy(parser->arena, out.data, out.size) : NULL;
    buffer_free(&out);
    return word;
}

/* ---- conditions ---- */

static bool set_operand(Etcdserverpb__Compare *compare, const char *value)
{
    char *end;
    errno = 0;
    int64_t number = strtoll(value, &end, 10);
    bool good = *value != '\0' && *end == '\0' && errno == 0;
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
        remove_stuffing(&compare->value);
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
    parser->allows_backquotes = parser->as_etcdctl;
    Etcdserverpb__Compare *compare = arena_alloc(parser->arena, sizeof *compare);
    etcdserverpb__compare__init(compare);

    if (*at == '{') {
        buffer_append_string(parser->problem, "this looks like JSON, which must be passed as a file");
        return NULL;
    }
    char *word = txn_next_word(parser, &at, "(");
    if (word == NULL) return NULL;
    if (*at != '(') {
        buffer_append_string(parser->problem, form);
        return NULL;
    }
    if (!txn_find_name(word, targets, ARRAY_COUNT(targets), &target)) {
        buffer_append_format(parser->problem,
                             "unknown comparison target %.100s(); use version, create, mod, value or lease", word);
        return NULL;
    }
    at = skip_spaces(at + 1);
    char *key = txn_next_word(parser, &at, ")");
    if (key == NULL) return NULL;
    at = skip_spaces(at);
    char sign[4] = "";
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
    remove_stuffing(&compare->key);
    compare->target = (Etcdserverpb__Compare__CompareTarget)target;
    compare->result = (Etcdserverpb__Compare__CompareResult)result;
    if (set_operand(compare, value)) return compare;
    buffer_append_format(parser->problem, "\"%.100s\" isn't a valid %s", value, target == 4 ? "lease" : "number");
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

static int txn_split_words(struct txn_text_parser *parser, const char *line, char *words[TXN_TEXT_WORDS_MAX + 1])
{
    int count = 0;
    for (const char *at = skip_spaces(line); *at != '\0'; at = skip_spaces(at)) {
        if (count == TXN_TEXT_WORDS_MAX) {
            buffer_append_format(parser->problem, "the line has more than %d words", TXN_TEXT_WORDS_MAX);
            return -1;
        }
        if ((words[count++] = txn_next_word(parser, &at, "")) == NULL) return -1;
        /* As in etcdctl, that would begin another word, so `del "a"z` would delete a range. */
        if (*at != '\0' && !txn_is_space(*at) && !parser->as_etcdctl) {
            buffer_append_string(parser->problem, "a space must follow a closing quote");
            return -1;
        }
    }
    words[count] = NULL;
    return count;
}

int txn_text_words(const char *line, char *words[TXN_TEXT_WORDS_MAX + 1], struct arena *arena, struct buffer *problem)
{
    return txn_split_words(&(struct txn_text_parser){.arena = arena, .problem = problem, .as_etcdctl = true}, line,
                           words);
}

static void remove_operation_stuffing(Etcdserverpb__RequestOp *operation)
{
    if (operation->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
        remove_stuffing(&operation->request_put->key);
        remove_stuffing(&operation->request_put->value);
    } else if (operation->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE) {
        remove_stuffing(&operation->request_range->key);
        remove_stuffing(&operation->request_range->range_end);
    } else {
        remove_stuffing(&operation->request_delete_range->key);
        remove_stuffing(&operation->request_delete_range->range_end);
    }
}

static Etcdserverpb__RequestOp *txn_parse_operation(struct txn_text_parser *parser, const char *line)
{
    char *words[TXN_TEXT_WORDS_MAX + 1];
    int count = txn_split_words(parser, line, words);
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
            if (parser->as_etcdctl) put_drop_zero_lease(&options);
            request = put_request(&options, keys[0], value, parser->arena, parser->problem);
        }
        operation->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    } else if (strcmp(words[0], "get") == 0) {
        struct get_options options = {.range.as_etcdctl = parser->as_etcdctl};
        const struct option_row rows[] = {GET_ROWS(&options)};
        if (txn_parse_flags(parser, rows, ARRAY_COUNT(rows), count - 1, words + 1, keys, &key_count)) {
            request = get_request(&options, keys, key_count, parser->arena, parser->problem, NULL);
        }
        operation->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    } else if (strcmp(words[0], "del") == 0) {
        /* etcdctl's --range takes no value, and changes nothing, since two keys already mean a range. */
        bool is_range = false;
        struct del_options options = {.range.as_etcdctl = parser->as_etcdctl};
        const struct option_row rows[] = {DEL_ROWS(&options)};
        const struct option_row ctl_rows[] = {PREFIX_ROWS(&options.range), OPT_SWITCH("range", &is_range, ""),
                                              OPT_SWITCH("prev-kv", &options.previous, "")};
        static_assert(sizeof rows == sizeof ctl_rows, "both have the same flags");
        if (txn_parse_flags(parser, parser->as_etcdctl ? ctl_rows : rows, ARRAY_COUNT(rows), count - 1, words + 1, keys,
                            &key_count)) {
            if (keys[0][0] == '\0' && !parser->as_etcdctl) {
                buffer_append_string(parser->problem, "the key is empty; is a shell variable unset? To delete all "
                                                      "keys, write del \"\\x00\" --from-key");
            } else {
                request = del_request(&options, keys, key_count, parser->arena, parser->problem);
            }
        }
        operation->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    } else {
        buffer_append_format(parser->problem, "unknown operation \"%.100s\"; use put, get or del", words[0]);
    }
    /* This assignment also serves for get and del: request_put shares a union with request_range and
       request_delete_range. */
    operation->request_put = request;
    if (request == NULL) return NULL;
    remove_operation_stuffing(operation);
    return operation;
}

/* ---- the lists ---- */

/* A message quotes only this much of a line. */
#define QUOTED_LINE_BYTES_MAX 200

static void *txn_parse_item(const struct txn_text *text, const char *line, struct buffer *problem)
{
    struct txn_text_parser parser = {
        .arena = text->arena, .problem = problem, .as_etcdctl = text->as_etcdctl, .allows_zero_bytes = true};
    if (text->section >= TXN_SECTION_COUNT) {
        buffer_append_string(problem, "more than three sections; each empty line ends a section");
        return NULL;
    }
    if (text->items.size == TXN_TEXT_ITEMS_MAX * sizeof(void *)) {
        buffer_append_format(problem, "more than %u conditions and operations", TXN_TEXT_ITEMS_MAX);
        return NULL;
    }
    return text->section == TXN_CONDITIONS ? (void *)txn_parse_compare(&parser, line)
                                           : txn_parse_operation(&parser, line);
}

bool txn_text_add_line(struct txn_text *text, struct bytes untrimmed, struct buffer *problem)
{
    struct bytes line = bytes_trim(untrimmed, " \t\r\n");
    text->line_count++;
    if (untrimmed.size > 0 && memchr(untrimmed.data, 0, untrimmed.size) != NULL)
        return buffer_fail(problem, "line %u " TEXT_FILE_HAS_ZERO_BYTE, text->line_count);
    if (line.size == 0 && text->section < TXN_SECTION_COUNT) text->section++;
    if (line.size == 0 || line.data[0] == '#') return true;

    struct buffer found = {0}, copy = {0};
    buffer_set(&copy, line);
    void *item = txn_parse_item(text, buffer_string(&copy), &found);
    if (item != NULL) {
        buffer_append(&text->items, &item, sizeof item);
        text->counts[text->section]++;
    } else {
        buffer_append_format(problem, "line %u: %.500s (%.*s)", text->line_count, buffer_string(&found),
                             QUOTED_LINE_BYTES_MAX, buffer_string(&copy));
    }
    buffer_free(&found);
    buffer_free(&copy);
    return item != NULL;
}

Etcdserverpb__TxnRequest *txn_text_finish(struct txn_text *text)
{
    void **all = (void **)arena_copy(text->arena, text->items.data, text->items.size);
    buffer_free(&text->items);

    Etcdserverpb__TxnRequest *request = arena_alloc(text->arena, sizeof *request);
    etcdserverpb__txn_request__init(request);
    request->n_compare = text->counts[TXN_CONDITIONS];
    request->compare = (Etcdserverpb__Compare **)all;
    request->n_success = text->counts[TXN_ON_SUCCESS];
    request->success = (Etcdserverpb__RequestOp **)all + request->n_compare;
    request->n_failure = text->counts[TXN_ON_FAILURE];
    request->failure = request->success + request->n_success;
    return request;
}

Etcdserverpb__TxnRequest *txn_text_read(struct bytes content, bool as_etcdctl, struct arena *arena,
                                        struct buffer *problem)
{
    struct txn_text text = {.arena = arena, .as_etcdctl = as_etcdctl};
    bool good = true;
    while (good && content.size > 0) {
        const uint8_t *end = memchr(content.data, '\n', content.size);
        size_t size = end != NULL ? (size_t)(end + 1 - content.data) : content.size;
        good = txn_text_add_line(&text, bytes_of(content.data, size), problem);
        content = bytes_of(content.data + size, content.size - size);
    }
    Etcdserverpb__TxnRequest *request = txn_text_finish(&text);
    return good ? request : NULL;
}
