#include "cli/keys/txn_text.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"
#include "base/types.h"
#include "cli/keys/key_requests.h"
#include "codec/utf8.h"

struct txn_parser {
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

/* Reads the digits of an escape, as Go does. Returns 0 if they are malformed, or if the number is 0: a word can't have
   a zero byte, though JSON can. */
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

/* Returns the word at *at, and moves *at behind it. A word without quotes ends at a space or at one of `ends`. */
static char *txn_next_word(struct txn_parser *parser, const char **at, const char *ends)
{
    /* An escape is never shorter than the bytes it stands for, so the buffer never has to grow. */
    size_t size = strlen(*at) + 1;
    struct buffer out = {.data = arena_alloc(parser->arena, size), .capacity = size};
    char quote = **at == '"' || **at == '\'' ? *(*at)++ : '\0';
    while (**at != '\0' && (quote != '\0' ? **at != quote : !txn_is_space(**at) && strchr(ends, **at) == NULL)) {
        char c = *(*at)++;
        if (quote != '"' || c != '\\') {
            buffer_append_byte(&out, (uint8_t)c);
        } else if (!txn_parse_escape(at, &out)) {
            buffer_append_string(parser->problem,
                                 "an escape isn't known, or stands for a zero byte: write \\\\ for a backslash");
            return NULL;
        }
    }
    buffer_append_byte(&out, '\0');
    if (quote != '\0' && *(*at)++ != quote) {
        buffer_append_format(parser->problem, "a quote (%c) isn't closed", quote);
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
static Etcdserverpb__Compare *txn_parse_compare(struct txn_parser *parser, const char *at)
{
    /* In the order of etcd's numbers. */
    static const char *const targets[][2] = {
        {"version", "ver"}, {"create", "c"}, {"mod", "m"}, {"value", "val"}, {"lease", "lease"}};
    static const char *const results[][2] = {{"=", "=="}, {">", ">"}, {"<", "<"}, {"!=", "!="}};
    static const char form[] = "isn't a comparison; write it as mod(\"key\") = \"17\"";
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
        buffer_append_format(parser->problem, "there is no %s() of a key; give version, create, mod, value or lease",
                             word);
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

/* Reads the words after the first one, as the command of that name does. */
static bool txn_parse_flags(struct txn_parser *parser, const struct option_row *rows, size_t row_count, int word_count,
                            char **words, const char **keys, size_t *key_count)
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
    if (outcome == OPTIONS_BAD) parser->problem->size--; /* removes its line end */
    return outcome == OPTIONS_OK;
}

int txn_text_words(const char *line, char *words[TXN_TEXT_WORDS_MAX + 1], struct arena *arena, struct buffer *problem)
{
    struct txn_parser parser = {.arena = arena, .problem = problem};
    int count = 0;
    for (const char *at = skip_spaces(line); *at != '\0'; at = skip_spaces(at)) {
        if (count == TXN_TEXT_WORDS_MAX) {
            buffer_append_format(problem, "there are more than %d words", TXN_TEXT_WORDS_MAX);
            return -1;
        }
        if ((words[count++] = txn_next_word(&parser, &at, "")) == NULL) return -1;
    }
    words[count] = NULL;
    return count;
}

static Etcdserverpb__RequestOp *txn_parse_operation(struct txn_parser *parser, const char *line)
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
            request = get_request(&options, keys, key_count, parser->arena, parser->problem);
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
        buffer_append_format(parser->problem, "there is no \"%s\"; a transaction can put, get and del", words[0]);
    }
    operation->request_put = request; /* all types of requests are in the same place, a union */
    return request != NULL ? operation : NULL;
}

/* ---- the lists ---- */

/* Pointers to the items that the lines of one list became. */
struct txn_list {
    void **items;
    size_t count, capacity;
};

static void txn_list_append(struct txn_parser *parser, struct txn_list *list, void *item)
{
    if (list->count == list->capacity) {
        size_t capacity = list->capacity == 0 ? 8 : list->capacity * 2;
        void **items = arena_alloc(parser->arena, capacity * sizeof *items);
        if (list->count > 0) memcpy(items, list->items, list->count * sizeof *items);
        list->items = items;
        list->capacity = capacity;
    }
    list->items[list->count++] = item;
}

/* Returns the line at *text, without spaces around it, and moves *text behind the line. */
static char *txn_next_line(struct txn_parser *parser, struct bytes *text)
{
    const uint8_t *end = memchr(text->data, '\n', text->size);
    size_t size = end != NULL ? (size_t)(end - text->data) : text->size;
    size_t taken = end != NULL ? size + 1 : size;
    const char *at = (const char *)text->data;
    *text = bytes_of(text->data + taken, text->size - taken);
    while (size > 0 && txn_is_space(*at)) at++, size--;
    while (size > 0 && txn_is_space(at[size - 1])) size--;
    char *line = arena_alloc(parser->arena, size + 1);
    memcpy(line, at, size);
    line[size] = '\0';
    return line;
}

Etcdserverpb__TxnRequest *txn_text_read(struct bytes text, struct arena *arena, struct buffer *problem)
{
    enum { COMPARES, SUCCESS, FAILURE, LIST_COUNT };
    struct buffer found = {0};
    struct txn_parser parser = {.arena = arena, .problem = &found};
    struct txn_list lists[LIST_COUNT] = {0};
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
            buffer_append_string(&found, "there are more than three lists; an empty line ends one");
        } else {
            item = current == COMPARES ? (void *)txn_parse_compare(&parser, line) : txn_parse_operation(&parser, line);
        }
        if (item == NULL) {
            buffer_append_format(problem, "line %u: %.*s (%s)", number, (int)found.size, (const char *)found.data,
                                 line);
            buffer_free(&found);
            return NULL;
        }
        txn_list_append(&parser, &lists[current], item);
    }
    buffer_free(&found);
    Etcdserverpb__TxnRequest *request = arena_alloc(arena, sizeof *request);
    etcdserverpb__txn_request__init(request);
    request->n_compare = lists[COMPARES].count;
    request->compare = (Etcdserverpb__Compare **)lists[COMPARES].items;
    request->n_success = lists[SUCCESS].count;
    request->success = (Etcdserverpb__RequestOp **)lists[SUCCESS].items;
    request->n_failure = lists[FAILURE].count;
    request->failure = (Etcdserverpb__RequestOp **)lists[FAILURE].items;
    return request;
}
