#include "base/options.h"

#include <ctype.h>
#include <stdbool.h>
#include <string.h>

#include "base/mem.h"
#include "base/types.h"

/* ---- suggestions ---- */

/* Folds case and maps '-' to '_', so that these differences don't count as typos. */
static char normalize_letter(char letter)
{
    if (letter >= 'A' && letter <= 'Z') return (char)(letter - 'A' + 'a');
    return letter == '-' ? '_' : letter;
}

unsigned nearest_distance(const char *a, size_t a_size, const char *b, size_t b_size)
{
    /* Computes the optimal string alignment distance, which counts insertions, deletions, substitutions and
       transpositions of adjacent characters. Only the last three rows of the matrix are kept. */
    enum { SIZE_MAX_COMPARED = 63 };
    if (a_size > SIZE_MAX_COMPARED || b_size > SIZE_MAX_COMPARED) return 255;
    unsigned rows[3][SIZE_MAX_COMPARED + 1];
    for (size_t j = 0; j <= b_size; j++) rows[0][j] = (unsigned)j;
    for (size_t i = 1; i <= a_size; i++) {
        unsigned *row = rows[i % 3];
        const unsigned *above = rows[(i - 1) % 3];
        char letter = normalize_letter(a[i - 1]);
        row[0] = (unsigned)i;
        for (size_t j = 1; j <= b_size; j++) {
            unsigned best = above[j - 1] + (letter != normalize_letter(b[j - 1]));
            if (above[j] + 1 < best) best = above[j] + 1;
            if (row[j - 1] + 1 < best) best = row[j - 1] + 1;
            bool swapped = i > 1 && j > 1 && letter == normalize_letter(b[j - 2]) &&
                           normalize_letter(a[i - 2]) == normalize_letter(b[j - 1]);
            if (swapped && rows[(i - 2) % 3][j - 2] + 1 < best) best = rows[(i - 2) % 3][j - 2] + 1;
            row[j] = best;
        }
    }
    return rows[a_size % 3][b_size];
}

struct nearest nearest_to(const char *name, size_t size)
{
    /* A name that differs in more than a third of its characters is a different word, not a typo. Names of four or
       five characters may differ in two. */
    size_t limit = size <= 3 ? 1 : size / 3 < 2 ? 2 : size / 3;
    if (limit >= size) limit = size > 0 ? size - 1 : 0;
    return (struct nearest){.name = name, .size = size, .best_distance = (unsigned)limit + 1};
}

void nearest_consider(struct nearest *nearest, const char *candidate, const char *suggestion)
{
    if (candidate == NULL) return;
    unsigned distance = nearest_distance(nearest->name, nearest->size, candidate, strlen(candidate));
    if (distance >= nearest->best_distance) return;
    nearest->best = suggestion;
    nearest->best_distance = distance;
}

/* ---- secrets on the command line ---- */

#define OPTIONAL_PASSWORD "[:PASSWORD]"

static struct {
    int count;
    char **original;
    char **copy;   /* owns the strings; commands may change them */
    char **handed; /* the same pointers, which commands may rearrange */
} command_line;

char **options_copy_command_line(int argument_count, char **arguments)
{
    size_t size = ((size_t)argument_count + 1) * sizeof *arguments;
    command_line.count = argument_count;
    command_line.original = arguments;
    command_line.copy = mem_alloc_zero(size);
    for (int i = 0; i < argument_count; i++) command_line.copy[i] = mem_copy_string(arguments[i]);
    command_line.handed = memcpy(mem_alloc(size), command_line.copy, size);
    return command_line.handed;
}

/* `secret` is the end of an argument. Does nothing if it isn't part of the command line, as in a line from stdin. */
static void erase_secret(const char *secret)
{
    for (int i = 0; i < command_line.count; i++) {
        size_t offset = (uintptr_t)secret - (uintptr_t)command_line.copy[i], size = strlen(command_line.copy[i]);
        if (offset < size) memset(command_line.original[i] + offset, '*', size - offset);
    }
}

static void erase_password_after_name(const char *text)
{
    const char *colon = strchr(text, ':');
    if (colon != NULL) erase_secret(colon + 1);
}

/* ---- flags ---- */

static bool uses_go_syntax;

void options_use_go_syntax(void)
{
    uses_go_syntax = true;
}

static bool flag_name_equals(const char *candidate, const char *name, size_t size)
{
    return candidate != NULL && strlen(candidate) == size && memcmp(candidate, name, size) == 0;
}

static const struct option_row *find_option(const struct option_table *table, const char *name, size_t size)
{
    for (size_t i = 0; i < table->row_count; i++) {
        const struct option_row *row = &table->rows[i];
        if (flag_name_equals(row->name, name, size) || flag_name_equals(row->second_name, name, size)) return row;
    }
    return NULL;
}

/* Returns the closest known flag, for a "did you mean" hint, or NULL. */
static const char *nearest_flag(const struct option_table *table, const char *name, size_t size)
{
    struct nearest nearest = nearest_to(name, size);
    for (size_t i = 0; i < table->row_count; i++) {
        const struct option_row *row = &table->rows[i];
        nearest_consider(&nearest, row->name, row->name);
        nearest_consider(&nearest, row->second_name, row->second_name);
        nearest_consider(&nearest, row->mistaken, row->name);
    }
    return nearest.best;
}

static bool parse_option_number(const char *text, bool with_unit, uint64_t *out)
{
    static const struct {
        const char *suffix;
        uint64_t factor;
    } units[] = {{"", 1}, {"KiB", 1024}, {"MiB", 1024 * 1024}, {"GiB", 1024 * 1024 * 1024}};
    const char *at = text;
    uint64_t value = 0;
    for (; *at >= '0' && *at <= '9'; at++) {
        if (__builtin_mul_overflow(value, 10u, &value)) return false;
        if (__builtin_add_overflow(value, (uint64_t)(*at - '0'), &value)) return false;
    }
    if (at == text) return false;
    for (size_t i = 0; i < (with_unit ? sizeof units / sizeof units[0] : 1); i++) {
        if (strcmp(at, units[i].suffix) == 0) return !__builtin_mul_overflow(value, units[i].factor, out);
    }
    return false;
}

bool options_parse_number(const char *text, uint64_t *out)
{
    return parse_option_number(text, false, out);
}

bool options_parse_size(const char *text, uint64_t *out)
{
    return parse_option_number(text, true, out);
}

bool options_parse_go_integer(const char *text, int64_t *out)
{
    static const char digits[] = "0123456789abcdef";
    int sign = text[0] == '-' ? -1 : 1;
    const char *at = text + (text[0] == '-' || text[0] == '+');
    int base = 10;
    if (at[0] == '0') {
        int letter = tolower((unsigned char)at[1]);
        base = letter == 'x' ? 16 : letter == 'b' ? 2 : 8;
        if (base != 8 || letter == 'o') at += 2;
    }

    int64_t value = 0;
    do {
        if (*at == '_' && at > text && isalnum((unsigned char)at[-1])) at++;
        const char *digit = memchr(digits, tolower((unsigned char)*at), (size_t)base);
        if (digit == NULL || __builtin_mul_overflow(value, base, &value)) return false;
        if (__builtin_add_overflow(value, sign * (digit - digits), &value)) return false;
    } while (*++at != '\0');
    *out = value;
    return true;
}

static bool takes_duration(const struct option_row *row)
{
    return row->kind == OPTION_DURATION && !uses_go_syntax;
}

static void set_number_option(const struct option_row *row, const char *text, struct buffer *problems)
{
    int64_t integer = 0;
    bool size = row->kind == OPTION_SIZE, is_signed = uses_go_syntax && row->is_signed;
    bool is_go_integer = uses_go_syntax && options_parse_go_integer(text, &integer) && (integer >= 0 || is_signed);
    uint64_t value = (uint64_t)integer;
    if (takes_duration(row) && !duration_parse_or_number(text, row->unit, &value)) {
        buffer_append_format(problems, "--%s: invalid duration \"%s\"; expected whole %s, such as 30 or %s\n",
                             row->name, text, duration_unit_name(row->unit), duration_example(row->unit));
    } else if (!takes_duration(row) && !is_go_integer && !parse_option_number(text, size, &value)) {
        const char *expected = is_signed ? "an integer" : "a nonnegative integer";
        buffer_append_format(problems, "--%s: invalid number \"%s\"; expected %s\n", row->name, text,
                             size ? "a size in bytes, KiB, MiB or GiB" : expected);
    } else if (is_go_integer && is_signed && integer <= 0) {
        *(uint64_t *)row->value = value;
    } else if (value < row->low || (row->high != 0 && value > row->high)) {
        buffer_append_format(problems, "--%s: %s is out of range; expected %llu", row->name, text,
                             (unsigned long long)row->low);
        if (row->high != 0) {
            buffer_append_format(problems, " to %llu", (unsigned long long)row->high);
        } else {
            buffer_append_string(problems, " or more");
        }
        if (takes_duration(row)) buffer_append_format(problems, " %s", duration_unit_name(row->unit));
        buffer_append_byte(problems, '\n');
    } else {
        *(uint64_t *)row->value = value;
    }
}

static void set_switch_option(const struct option_row *row, const char *text, struct buffer *problems)
{
    static const char *const yes[] = {"true", "1", "t", "T", "TRUE", "True"};
    static const char *const no[] = {"false", "0", "f", "F", "FALSE", "False"};
    unsigned count = uses_go_syntax ? ARRAY_COUNT(yes) : 2;
    if (text == NULL || text_find(text, yes, count) < count) {
        *(bool *)row->value = true;
    } else if (text_find(text, no, count) < count) {
        *(bool *)row->value = false;
    } else {
        buffer_append_format(problems, "--%s: invalid value \"%s\"; expected true, false or no value\n", row->name,
                             text);
    }
}

static const struct {
    char letter;
    const char *name;
} letters[] = {{'w', "write-out"}, {'l', "listen"}, {'i', "interactive"}, {'d', "discovery-srv"}};

/* Returns the flag's short option letter, or '\0' if it has none. */
static char letter_of(const struct option_row *row)
{
    for (size_t i = 0; i < ARRAY_COUNT(letters); i++) {
        if (strcmp(letters[i].name, row->name) == 0) return letters[i].letter;
    }
    return '\0';
}

static const struct option_row *find_letter(const struct option_table *table, char letter)
{
    for (size_t i = 0; letter != '\0' && i < table->row_count; i++) {
        if (letter_of(&table->rows[i]) == letter) return &table->rows[i];
    }
    return NULL;
}

/* A flag argument, split into name and value. */
struct parsed_flag {
    const char *name; /* without dashes */
    size_t size;
    const char *value; /* the text after '='; NULL if there is none, and the value may then be the next argument */
    const struct option_row *row; /* NULL if the flag is unknown */
};

/* Returns what follows the dashes of a long flag, or NULL if the argument isn't one. */
static const char *long_flag_name(const struct option_table *table, const char *argument)
{
    if (argument[0] != '-') return NULL;
    if (argument[1] == '-') return argument + 2;
    bool is_word = argument[1] >= 'a' && argument[1] <= 'z' && argument[2] != '\0';
    return table->accepts_one_dash && is_word ? argument + 1 : NULL;
}

static bool split_flag(const struct option_table *table, const char *argument, struct parsed_flag *out)
{
    if (argument[0] != '-') return false;
    const char *name = long_flag_name(table, argument);
    const struct option_row *row = name == NULL ? find_letter(table, argument[1]) : NULL;
    if (row != NULL) {
        const char *value = argument + 2 + (argument[2] == '=');
        *out = (struct parsed_flag){row->name, strlen(row->name), *value != '\0' ? value : NULL, row};
        return true;
    }
    /* Treat "-word" as a mistyped flag. If it were parsed as a positional argument, a command such as put would
       silently use it as a key or a value. */
    bool is_letter = (argument[1] >= 'a' && argument[1] <= 'z') || (argument[1] >= 'A' && argument[1] <= 'Z');
    bool is_mistaken = name == NULL;
    if (is_mistaken && !is_letter) return false;
    if (is_mistaken) name = argument + 1;
    size_t size = strcspn(name, "=");
    *out = (struct parsed_flag){name, size, name[size] == '=' ? name + size + 1 : NULL,
                                is_mistaken ? NULL : find_option(table, name, size)};
    return true;
}

/* Returns the next argument if it is this flag's value, otherwise NULL. */
static const char *separate_value(const struct option_table *table, const struct parsed_flag *flag, int count,
                                  char **arguments, int i)
{
    bool needs_one = flag->row->kind != OPTION_SWITCH && flag->row->implied == NULL && flag->value == NULL;
    return needs_one && i + 1 < count && long_flag_name(table, arguments[i + 1]) == NULL ? arguments[i + 1] : NULL;
}

#define IS_EMPTY_TEXT "is empty; is a shell variable unset?"

/* Parses the flag at arguments[*i]. Increments *i if the flag's value is the next argument. */
static void parse_flag(const struct option_table *table, const struct parsed_flag *flag, int count, char **arguments,
                       int *i, struct buffer *problems)
{
    const char *name = flag->name;
    size_t size = flag->size;
    const char *value = flag->value;
    const struct option_row *row = flag->row;
    if (row == NULL) {
        const char *nearest = nearest_flag(table, name, size);
        const char *argument = arguments[*i];
        buffer_append_format(problems, "%.*s: unknown flag; ", (int)(name + size - argument), argument);
        if (nearest != NULL) {
            buffer_append_format(problems, "did you mean --%s?\n", nearest);
        } else if (long_flag_name(table, argument) == NULL) {
            buffer_append_string(problems, "if it is an argument, put -- before it\n");
        } else {
            buffer_append_string(problems, "see --help\n");
        }
        return;
    }
    if (row->kind == OPTION_SWITCH) {
        set_switch_option(row, value, problems);
        return;
    }
    if (value == NULL) value = row->implied;
    if (value == NULL && (value = separate_value(table, flag, count, arguments, *i)) != NULL) ++*i;
    if (value == NULL) {
        buffer_append_format(problems, "--%s: missing value; use --%s=%s\n", row->name, row->name, row->placeholder);
    } else if (value[0] == '\0' && table->rejects_empty && !row->may_be_empty) {
        buffer_append_format(problems, "--%.*s: the value " IS_EMPTY_TEXT " Give a value, or omit the flag\n",
                             (int)size, name);
    } else if (row->kind == OPTION_TEXT) {
        *(const char **)row->value = value;
        if (row->is_secret) erase_secret(value);
        if (row->placeholder != NULL && strstr(row->placeholder, OPTIONAL_PASSWORD) != NULL)
            erase_password_after_name(value);
    } else {
        set_number_option(row, value, problems);
    }
}

static void append_option_default(const struct option_row *row, struct buffer *out)
{
    if (row->kind == OPTION_TEXT && *(const char **)row->value != NULL) {
        const char *text = *(const char **)row->value;
        if (text[0] != '\0') buffer_append_format(out, "   [%s]", text);
    } else if (row->kind != OPTION_TEXT && row->kind != OPTION_SWITCH && *(uint64_t *)row->value >= row->low &&
               (row->high == 0 || *(uint64_t *)row->value <= row->high)) {
        buffer_append_format(out, "   [%llu]", (unsigned long long)*(uint64_t *)row->value);
    }
}

/* Appends `text` in lines of at most 100 columns, each indented. */
static void append_wrapped_help(const char *text, struct buffer *out)
{
    enum { INDENT = 6, COLUMNS = 100 };
    size_t column = 0;
    while (*text != '\0') {
        size_t word = strcspn(text, " ");
        if (column > 0 && column + 1 + word > COLUMNS) {
            buffer_append_byte(out, '\n');
            column = 0;
        }
        buffer_append_format(out, "%*s%.*s", column == 0 ? INDENT : 1, "", (int)word, text);
        column += word + (column == 0 ? INDENT : 1);
        text += word + (text[word] == ' ');
    }
    buffer_append_byte(out, '\n');
}

void options_describe(const struct option_row *rows, size_t row_count, struct buffer *out)
{
    for (const struct option_row *row = rows; row < rows + row_count; row++) {
        if (row->help == NULL) continue;
        buffer_append_string(out, "  ");
        if (letter_of(row) != '\0') buffer_append_format(out, "-%c, ", letter_of(row));
        buffer_append_format(out, "--%s", row->name);
        if (row->placeholder != NULL) buffer_append_format(out, "=%s", row->placeholder);
        if (row->second_name != NULL) buffer_append_format(out, " (also --%s)", row->second_name);
        append_option_default(row, out);
        buffer_append_byte(out, '\n');

        struct buffer help = {0};
        buffer_append_string(&help, row->help);
        if (takes_duration(row))
            buffer_append_format(&help, " Also takes a unit, as in %s.", duration_example(row->unit));
        append_wrapped_help(buffer_string(&help), out);
        buffer_free(&help);
    }
}

static void append_command_help(const struct option_table *table, struct buffer *out)
{
    struct buffer flags = {0};
    for (size_t i = 0; i < table->row_count; i++) {
        if (!table->rows[i].is_common) options_describe(&table->rows[i], 1, &flags);
    }
    buffer_append_format(out, "Usage: %s\n\n", table->usage);
    buffer_append_string(out, table->description);
    if (flags.size > 0) buffer_append_string(out, "\nFlags:\n");
    buffer_append(out, flags.data, flags.size);
    buffer_free(&flags);
    if (table->environment != NULL) buffer_append_format(out, "\n%s", table->environment);
    if (table->examples != NULL) buffer_append_format(out, "\nExamples:\n%s", table->examples);
}

/* Returns the number of arguments that belong to this command. Any later arguments are the command line of a child
   process (see option_table.command). */
static int count_own_arguments(const struct option_table *table, int count, char **arguments)
{
    size_t positional_count = 0;
    struct parsed_flag flag;
    if (table->command == NULL) return count;
    for (int i = 0; i < count; i++) {
        if (strcmp(arguments[i], "--") == 0) return i;
        if (!split_flag(table, arguments[i], &flag)) {
            if (positional_count++ == table->positional_max) return i;
        } else if (flag.row != NULL && separate_value(table, &flag, count, arguments, i) != NULL) {
            i++;
        }
    }
    return count;
}

static void set_child_command(const struct option_table *table, int count, char **arguments, struct buffer *problems)
{
    bool marked = count > 0 && strcmp(arguments[0], "--") == 0;
    *table->command = count > marked ? arguments + marked : NULL;
    if (marked && count == 1) buffer_append_format(problems, "arguments: missing command after \"--\"\n");
}

/* Returns the placeholder of a positional argument, such as "KEY" for argument 0 of "coracle put KEY [VALUE]". */
static struct bytes name_of_argument(const char *usage, size_t number)
{
    for (const char *word = usage; *word != '\0'; word += strspn(word, " ")) {
        word += *word == '[';
        size_t size = strcspn(word, " ");
        bool flag_name_equals = (*word >= 'A' && *word <= 'Z') || memchr(word, '|', size) != NULL;
        if (flag_name_equals && number-- == 0)
            return bytes_of(word, strspn(word, "ABCDEFGHIJKLMNOPQRSTUVWXYZ:|abcdefghijklmnopqrstuvwxyz"));
        word += size;
    }
    return bytes_of_string("an argument");
}

static bool argument_may_have_password(const char *usage, size_t number)
{
    struct bytes name = name_of_argument(usage, number);
    return strncmp((const char *)name.data + name.size, OPTIONAL_PASSWORD, strlen(OPTIONAL_PASSWORD)) == 0;
}

static void reject_empty_argument(const char *usage, size_t number, struct buffer *problems)
{
    struct bytes name = name_of_argument(usage, number);
    if (bytes_equal(name, bytes_of_string("KEY")) || bytes_equal(name, bytes_of_string("VALUE"))) return;
    buffer_append_format(problems, "%.*s " IS_EMPTY_TEXT " Usage: %s\n", (int)name.size, (const char *)name.data,
                         usage);
}

enum options_outcome options_parse(const struct option_table *table, int argument_count, char **arguments,
                                   const char **positional, size_t *positional_count, struct buffer *problems,
                                   struct buffer *help)
{
    size_t problems_before = problems->size;
    bool flags_ended = false;
    struct parsed_flag flag;
    int own = count_own_arguments(table, argument_count, arguments);
    size_t ignored;
    if (positional_count == NULL) positional_count = &ignored;
    if (table->command != NULL) set_child_command(table, argument_count - own, arguments + own, problems);
    *positional_count = 0;
    /* Handle --help first, so that it shows the defaults rather than values set by other flags. */
    for (int i = 0; i < own && strcmp(arguments[i], "--") != 0; i++) {
        const char *name = long_flag_name(table, arguments[i]);
        if ((name == NULL || strcmp(name, "help") != 0) && strcmp(arguments[i], "-h") != 0) continue;
        append_command_help(table, help);
        return OPTIONS_HELP;
    }
    for (int i = 0; i < own; i++) {
        const char *argument = arguments[i];
        if (!flags_ended && strcmp(argument, "--") == 0) {
            flags_ended = true;
        } else if (!flags_ended && split_flag(table, argument, &flag)) {
            parse_flag(table, &flag, own, arguments, &i, problems);
        } else if (*positional_count < table->positional_max) {
            if (argument[0] == '\0' && table->rejects_empty && !table->leaves_empty_arguments)
                reject_empty_argument(table->usage, *positional_count, problems);
            if (argument_may_have_password(table->usage, *positional_count)) erase_password_after_name(argument);
            positional[(*positional_count)++] = argument;
        } else {
            buffer_append_format(problems, "arguments: unexpected argument \"%s\"; usage: %s\n", argument,
                                 table->usage);
        }
    }
    if (*positional_count < table->positional_min) {
        struct bytes name = name_of_argument(table->usage, *positional_count);
        buffer_append_format(problems, "%.*s is missing; usage: %s\n", (int)name.size, (const char *)name.data,
                             table->usage);
    }
    return problems->size == problems_before ? OPTIONS_OK : OPTIONS_BAD;
}

const char *options_variable_name(const char *prefix, const char *flag, char out[static 64])
{
    text_format(out, 64, "%s%s", prefix, flag);
    for (char *at = out; *at != '\0'; at++) {
        if (*at == '-') *at = '_';
        if (*at >= 'a' && *at <= 'z') *at -= 'a' - 'A';
    }
    return out;
}
