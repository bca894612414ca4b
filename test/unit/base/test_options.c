/*
 * Flags of commands: both ways to write them, all mistakes reported at once, and help that shows the defaults.
 */

#include <stdio.h>

#include "../unit.h"
#include "base/options.h"
#include "base/types.h"

struct values {
    const char *text;
    uint64_t number, size;
    bool on, common;
};

struct reading {
    struct values values;
    const char *positional[2];
    size_t positional_count;
    struct buffer problems, help;
    enum options_outcome outcome;
};

/* Reads the words of `line`, which are separated by single spaces ("''" is an empty one). */
static void read_line(struct reading *reading, const char *line, size_t positional_min)
{
    char text[256];
    char *words[32];
    int count = 0;
    snprintf(text, sizeof text, "%s", line);
    for (char *word = strtok(text, " "); word != NULL; word = strtok(NULL, " ")) {
        if (strcmp(word, "''") == 0) word[0] = '\0';
        words[count++] = word;
    }
    *reading = (struct reading){.values = {.text = "before", .number = 5, .size = 1024}};
    const struct option_row rows[] = {
        {.name = "text", .value = &reading->values.text, .placeholder = "WORD", .help = "A text."},
        {.name = "number",
         .kind = OPTION_NUMBER,
         .value = &reading->values.number,
         .placeholder = "N",
         .help = "A number.",
         .low = 1,
         .high = 10},
        {.name = "size",
         .kind = OPTION_SIZE,
         .value = &reading->values.size,
         .placeholder = "BYTES",
         .help = "A size.",
         .low = 16},
        {.name = "on", .kind = OPTION_SWITCH, .value = &reading->values.on, .help = "A switch."},
        {.name = "common", .kind = OPTION_SWITCH, .value = &reading->values.common, .help = "X.", .is_common = true},
    };
    const struct option_table table = {
        .usage = "coracle test A [B]",
        .description = "Tests.\n",
        .examples = "  coracle test x\n",
        .rows = rows,
        .row_count = ARRAY_COUNT(rows),
        .positional_min = positional_min,
        .positional_max = 2,
    };
    reading->outcome = options_parse(&table, count, words, reading->positional, &reading->positional_count,
                                     &reading->problems, &reading->help);
    /* A text value borrows from the words, which are freed at the end of this function. */
    static char kept[64];
    snprintf(kept, sizeof kept, "%s", reading->values.text);
    reading->values.text = kept;
    buffer_append_byte(&reading->problems, '\0');
    buffer_append_byte(&reading->help, '\0');
}

static void release(struct reading *reading)
{
    buffer_free(&reading->problems);
    buffer_free(&reading->help);
}

TEST(flags_are_accepted_anywhere_and_in_both_forms)
{
    static const char *const lines[] = {
        "--text=t --number=7 --size=2MiB --on a b",
        "a --text t --number 7 --size 2MiB b --on",
        "--on=true a b --size 2097152 --number=07 --text t",
        "--number=1 --number=7 --text=x --text=t --size=2048KiB --on=false --on a b",
    };
    for (size_t i = 0; i < ARRAY_COUNT(lines); i++) {
        struct reading reading;
        read_line(&reading, lines[i], 1);
        assert_string_equal((char *)reading.problems.data, "");
        assert_int_equal(reading.outcome, OPTIONS_OK);
        assert_string_equal(reading.values.text, "t");
        assert_int_equal(reading.values.number, 7);
        assert_int_equal(reading.values.size, 2 * 1024 * 1024);
        assert_true(reading.values.on);
        assert_int_equal(reading.positional_count, 2);
        release(&reading);
    }
}

TEST(defaults_stay)
{
    struct reading reading;
    read_line(&reading, "", 0);
    assert_int_equal(reading.outcome, OPTIONS_OK);
    assert_string_equal(reading.values.text, "before");
    assert_int_equal(reading.values.number, 5);
    assert_int_equal(reading.values.size, 1024);
    assert_false(reading.values.on);
    assert_int_equal(reading.positional_count, 0);
    release(&reading);
}

TEST(after_two_dashes_nothing_is_a_flag)
{
    struct reading reading;
    read_line(&reading, "--on --common -- --text --help", 1);
    assert_int_equal(reading.outcome, OPTIONS_OK);
    assert_true(reading.values.on && reading.values.common);
    assert_int_equal(reading.positional_count, 2);
    release(&reading);
    /* A single dash isn't a flag. Values may begin with a dash. */
    read_line(&reading, "- -5", 1);
    assert_int_equal(reading.positional_count, 2);
    release(&reading);
}

TEST(mistakes_are_named)
{
    static const struct {
        const char *line, *problems;
    } cases[] = {
        {"a --nope", "--nope: unknown flag; see --help\n"},
        {"a --nope=3", "--nope: unknown flag; see --help\n"},
        {"a --tex=3", "--tex: unknown flag; did you mean --text?\n"},
        {"a -text=3", "-text: unknown flag; did you mean --text?\n"},
        {"a -x", "-x: unknown flag; if it is an argument, put -- before it\n"},
        {"a --text", "--text: missing value; use --text=WORD\n"},
        {"a --number=0", "--number: 0 is out of range; expected 1 to 10\n"},
        {"a --number=11", "--number: 11 is out of range; expected 1 to 10\n"},
        {"a --number=x", "--number: invalid number \"x\"; expected a nonnegative integer\n"},
        {"a --number=", "--number: invalid number \"\"; expected a nonnegative integer\n"},
        {"a --number=-1", "--number: invalid number \"-1\"; expected a nonnegative integer\n"},
        {"a --number=2KiB", "--number: invalid number \"2KiB\"; expected a nonnegative integer\n"},
        {"a --number=18446744073709551616",
         "--number: invalid number \"18446744073709551616\"; expected a nonnegative integer\n"},
        {"a --size=1", "--size: 1 is out of range; expected 16 or more\n"},
        {"a --size=1MB", "--size: invalid number \"1MB\"; expected a size in bytes, KiB, MiB or GiB\n"},
        {"a --size=99999999999999GiB",
         "--size: invalid number \"99999999999999GiB\"; expected a size in bytes, KiB, MiB or GiB\n"},
        {"a --on=maybe", "--on: invalid value \"maybe\"; expected true, false or no value\n"},
        {"", "A is missing; usage: coracle test A [B]\n"},
        {"a b c", "arguments: unexpected argument \"c\"; usage: coracle test A [B]\n"},
        {"--nope --number=0", "--nope: unknown flag; see --help\n"
                              "--number: 0 is out of range; expected 1 to 10\n"
                              "A is missing; usage: coracle test A [B]\n"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct reading reading;
        read_line(&reading, cases[i].line, 1);
        assert_int_equal(reading.outcome, OPTIONS_BAD);
        assert_string_equal((char *)reading.problems.data, cases[i].problems);
        release(&reading);
    }
}

TEST(help_takes_precedence)
{
    static const char *const lines[] = {"--help", "-h", "--nope --number=99 --help", "a b c -h"};
    for (size_t i = 0; i < ARRAY_COUNT(lines); i++) {
        struct reading reading;
        read_line(&reading, lines[i], 1);
        assert_int_equal(reading.outcome, OPTIONS_HELP);
        assert_string_equal((char *)reading.problems.data, "");
        assert_string_equal((char *)reading.help.data, "Usage: coracle test A [B]\n"
                                                       "\n"
                                                       "Tests.\n"
                                                       "\n"
                                                       "Flags:\n"
                                                       "  --text=WORD   [before]\n"
                                                       "      A text.\n"
                                                       "  --number=N   [5]\n"
                                                       "      A number.\n"
                                                       "  --size=BYTES   [1024]\n"
                                                       "      A size.\n"
                                                       "  --on\n"
                                                       "      A switch.\n"
                                                       "\n"
                                                       "Examples:\n"
                                                       "  coracle test x\n");
        release(&reading);
    }
}

/* As in `coracle lock NAME COMMAND …` and `coracle watch KEY -- COMMAND …`, the command's own words aren't read as
   flags. */
TEST(a_command_keeps_its_arguments)
{
    static const struct {
        const char *line, *format, *positional, *command, *problem;
    } cases[] = {
        {"a -w json", "json", "a", "", ""},
        {"-wjson a run --write-out=x -- --help", "json", "a", "run --write-out=x -- --help", ""},
        {"a --write-out json run -w x", "json", "a", "run -w x", ""},
        {"a -- -w x", "none", "a", "-w x", ""},
        {"-- run it", "none", "", "run it", ""},
        {"a --", "none", "a", "", "arguments: missing command after \"--\"\n"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        char text[128], *words[16] = {0}, **command;
        int count = 0;
        snprintf(text, sizeof text, "%s", cases[i].line);
        for (char *word = strtok(text, " "); word != NULL; word = strtok(NULL, " ")) words[count++] = word;
        const char *format = "none", *positional = "";
        const struct option_row rows[] = {{.name = "write-out", .value = &format, .placeholder = "FORMAT", .help = ""}};
        const struct option_table table = {
            .usage = "", .description = "", .rows = rows, .row_count = 1, .positional_max = 1, .command = &command};
        struct buffer problems = {0}, help = {0}, joined = {0};
        size_t positional_count;
        options_parse(&table, count, words, &positional, &positional_count, &problems, &help);
        for (char **word = command; word != NULL && *word != NULL; word++) {
            buffer_append_format(&joined, "%s%s", word == command ? "" : " ", *word);
        }
        buffer_append_byte(&joined, '\0');
        buffer_append_byte(&problems, '\0');
        assert_string_equal(format, cases[i].format);
        assert_string_equal(positional, cases[i].positional);
        assert_string_equal((char *)joined.data, cases[i].command);
        assert_string_equal((char *)problems.data, cases[i].problem);
        assert_int_equal(help.size, 0);
        buffer_free(&problems);
        buffer_free(&joined);
    }
}

TEST(test_integer_literals_of_go)
{
    static const struct {
        const char *text;
        int64_t value;
    } good[] = {{"0", 0},    {"-1", -1},  {"+7", 7},  {"1_000", 1000}, {"0x1F", 31},
                {"0b11", 3}, {"0o10", 8}, {"010", 8}, {"0x_f", 15},    {"-9223372036854775808", INT64_MIN}};
    static const char *const bad[] = {
        "", "-", "0x", "08", "_1", "-_1", "1_", "1__0", "1e3", " 1", "9223372036854775808"};
    int64_t value;
    for (size_t i = 0; i < ARRAY_COUNT(good); i++) {
        assert_true(options_parse_go_integer(good[i].text, &value));
        assert_int_equal(value, good[i].value);
    }
    for (size_t i = 0; i < ARRAY_COUNT(bad); i++) assert_false(options_parse_go_integer(bad[i], &value));
}
