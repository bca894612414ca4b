#include "dump/settings.h"

#include "../unit.h"
#include "base/random.h"
#include "base/types.h"
#include "codec/json.h"

/* Replaces `out` with "KEY=VALUE|" for each setting, or with "error: " and the reason. */
static void describe(const char *name, struct bytes text, const char *stem, struct buffer *out)
{
    struct dump dump = {0};
    buffer_set(out, bytes_of_string("error: "));
    if (settings_read(name, text, bytes_of_string(stem), &dump, out) && dump_sort(&dump, out)) {
        buffer_clear(out);
        for (size_t i = 0; i < dump.count; i++) {
            buffer_append(out, dump.entries[i].key.data, dump.entries[i].key.size);
            buffer_append_byte(out, '=');
            buffer_append(out, dump.entries[i].value.data, dump.entries[i].value.size);
            buffer_append_byte(out, '|');
        }
    }
    dump_free(&dump);
}

/* Checks the text as it is, and as editors save it: with a byte order mark, and with CRLF or CR. */
static void expect_settings(const char *name, const char *text, const char *expected)
{
    const char *line_ends[] = {"\n", "\r\n", "\r"};
    struct buffer saved = {0}, found = {0};
    for (size_t variant = 0; variant < 2 * ARRAY_COUNT(line_ends); variant++) {
        buffer_set(&saved, bytes_of_string(variant % 2 == 1 ? "\xef\xbb\xbf" : ""));
        for (const char *at = text; *at != '\0'; at++) {
            if (*at == '\n') buffer_append_string(&saved, line_ends[variant / 2]);
            if (*at != '\n') buffer_append_byte(&saved, (uint8_t)*at);
        }
        describe(name, buffer_bytes(&saved), "", &found);
        assert_string_equal(buffer_string(&found), expected);
    }
    buffer_free(&saved);
    buffer_free(&found);
}

static void expect_error_in(const char *name, struct bytes text, const char *part)
{
    struct buffer found = {0};
    describe(name, text, "", &found);
    const char *message = buffer_string(&found);
    if (strncmp(message, "error: ", 7) != 0 || strstr(message, part) == NULL || strstr(message, "hunter2") != NULL)
        fail_msg("expected an error with \"%s\", but got: %.200s", part, message);
    buffer_free(&found);
}

static void expect_error(const char *name, const char *text, const char *part)
{
    expect_error_in(name, bytes_of_string(text), part);
}

TEST(only_the_end_of_a_name_chooses_the_format)
{
    const char *known[] = {".env", "d/.env", "prod.env", "a.b.json", "a.yaml", "a.yml", "A.YML", "a.properties"};
    const char *others[] = {"", "env", ".env.example", ".envrc", "a.json/b", "a.json5", "a.yaml~", "a.toml"};
    for (size_t i = 0; i < ARRAY_COUNT(known); i++)
        assert_int_equal(settings_ending_bytes(known[i]), strlen(strrchr(known[i], '.')));
    for (size_t i = 0; i < ARRAY_COUNT(others); i++) assert_int_equal(settings_ending_bytes(others[i]), 0);
}

TEST(dotenv_has_comments_quotes_and_no_interpolation)
{
    expect_settings(".env", "", "");
    expect_settings(".env", "# c\n\n  export A = 007 # c\nB=a#b\nC=\n D= # c\nE=#fff\nexport=1\nexported=x=y ",
                    "A=007|B=a#b|C=|D=|E=#fff|export=1|exported=x=y|");
    expect_settings(".env", "A=${B}\nB=\"$A `x`\"\nC=C:\\new\n D=it's\n", "A=${B}|B=$A `x`|C=C:\\new|D=it's|");
    expect_settings(".env", "A=\"a\\$b\"\nB='a\\$b'\nC=\"a\\\\$b\"", "A=a$b|B=a\\$b|C=a\\$b|");
    expect_settings(".env", "A=\" a\\n\\\"#\\\\\" # c\nB='\\n\\'\\\\'\nC=\"1\n\n2\"\n D=\"\\q\"",
                    "A= a\n\"#\\|B=\\n'\\|C=1\n\n2|D=\\q|");

    expect_error(".env", "A='1\n2'\nhunter2\n", "line 3: expected NAME=VALUE");
    expect_error(".env", "=hunter2", "line 1: expected NAME=VALUE");
    expect_error(".env", "A=1\nB=\"hunter2\nC=3\\", "line 2: the closing quote is missing");
    expect_error(".env", "A=\"hunter2\"x\"", "line 1: text follows");
    expect_error(".env", "A=1\n\nexport A=hunter2", "the key \"A\" occurs twice: at line 1, and at line 3");
}

TEST(properties_follow_java)
{
    expect_settings("a.properties", "# c\\\na.b=1.10\n ! c\nc : x \n d y=z\ne=\nf=\\=\n",
                    "a/b=1.10|c=x |d=y=z|e=|f==|");
    expect_settings("a.properties", "a=1,\\\n   #2\nb=\\\\\nc=x\\\n\n d=y\\", "a=1,#2|b=\\|c=x|d=y|");
    expect_settings("a.properties", "a\\ \\:b=\\ \\t\\q${c}\nc=ü\\u00FC\\ud83d\\ude00", "a :b= \tq${c}|c=üü😀|");

    expect_error("a.properties", "a=1\nb=C:\\users\\hunter2", "line 2: \\u needs four");
    expect_error("a.properties", "a=\\ud83dx", "surrogate");
    expect_error("a.properties", "a=\\ude00", "surrogate");
    expect_error("a.properties", "=hunter2", "the name is empty");
    expect_error("a.properties", "a.b=1\\\n2\na/b=3", "\"a/b\" occurs twice: at line 1, and at line 3");
}

TEST(the_lines_of_a_pasted_secret_never_become_names)
{
    expect_error(".env", "A=abcd\nhunter2==\n", "line 2: expected NAME=VALUE; a value of several lines needs quotes");
    expect_settings(".env", "A='='\nB=x==\nC=\n", "A==|B=x==|C=|");

    expect_error("a.properties", "a=-----BEGIN KEY-----\nhunter2\n-----END KEY-----", "line 2: expected NAME=VALUE");
    expect_error("a.properties", "a=abcd\nhunter2 \n", "write `NAME=` for an empty value");
    expect_error("a.properties", "a=abcd\nhunter2==", "line 2: expected NAME=VALUE");
}

TEST(json_keeps_the_text_of_its_scalars)
{
    expect_settings("a.json",
                    "{\n\"db\": {\"a\": 1.10, \"b\": 1.0, \"c\": 1E3, \"d\": -0, \"e\": \"007\", \"f\": {}},\n\"g\": "
                    "null, \"h\": true}\n",
                    "db/a=1.10|db/b=1.0|db/c=1E3|db/d=-0|db/e=007|g=|h=true|");
    expect_settings("a.json", "{\"a\": [1.0, \"\\u00fc\\n\", null, {\"z\": 1e2, \"b\": []}], \"b.c\": []}",
                    "a=[1.0,\"ü\\n\",null,{\"z\":1e2,\"b\":[]}]|b.c=[]|");

    expect_error("a.json", " \n", "empty");
    expect_error("a.json", "{\n\"a\": hunter2}", "line 2");
    expect_error("a.json", "{\"a\": 1e400}", "put the number in quotes");
    expect_error("a.json", "{} {}", "line 1");
    expect_error("a.json", "{\"a\": 1, \"a\": 2}", "duplicate object key near '\"a\"'");
    expect_error("a.json", "{\"a\": {\"b\": 1}, \"a/b\": 2}", "occurs twice: at \"a\".\"b\", and at \"a/b\"");
    expect_error("a.json", "{\"a\": {\"\": 1}}", "the name is empty");
    expect_error("a.json", "[1]", "no name for a key");
}

TEST(yaml_keeps_the_text_of_its_scalars)
{
    expect_settings("a.yaml", "---\n# nothing\n", "");
    expect_settings(
        "a.yaml",
        "db:\n  a: 007\n  b: 1.10\n  no: no\n  d: 2026-01-01\ne: ~\nf:\ng: 'null'\nh: !!str ~\ni: {}\nj: |\n  1\n  2\n",
        "db/a=007|db/b=1.10|db/d=2026-01-01|db/no=no|e=|f=|g=null|h=~|j=1\n2\n|");
    expect_settings("a.yml", "a: [007, 1.10, no, true, True, ~, '1', !!str 2, -, .5, 1e3, {z: 1, b: [x]}]",
                    "a=[\"007\",1.10,\"no\",true,\"True\",null,\"1\",\"2\",\"-\",\".5\",1e3,{\"z\":1,\"b\":[\"x\"]}]|");

    expect_error("a.yaml", "a: 1\n\tb: hunter2", "line 2: is not valid YAML");
    expect_error("a.yaml", "a: 1\n---\nb: 2", "line 2: a second document");
    expect_error("a.yaml", "a: 1\nb: 2\na: hunter2", "\"a\" occurs twice: at line 1, and at line 3");
    expect_error("a.yaml", "a/b: 1\na:\n  b: 2", "\"a/b\" occurs twice: at line 1, and at line 3");
    expect_error("a.yaml", "a: [!vault hunter2]", "the tag would be lost");
    expect_error("a.yaml", "a: {{hunter2}}", "needs quotes");
    expect_error("a.yaml", "a: \"\\0\"", "zero byte");
    expect_error("a.yaml", "A=hunter2", "no name for a key");
}

TEST(a_merge_key_gives_way_to_own_entries_and_to_earlier_mappings)
{
    expect_settings(
        "a.yaml",
        "x: &x {a: 1, d: {e: 1}}\ny: &y {<<: *x, a: 2, b: 2}\nz: {d: {f: 3}, <<: [*y, {b: 3, c: 3}], '<<': 4}\nl: [*y]",
        "l=[{\"a\":2,\"b\":2,\"d\":{\"e\":1}}]|x/a=1|x/d/e=1|y/a=2|y/b=2|y/d/e=1|z/<<=4|z/a=2|z/b=2|z/c=3|z/d/f=3|");
    expect_error("a.yaml", "<<: 1", "<< needs a mapping");
    expect_error("a.yaml", "<<: {a: 1}\n<<: {a: 2}", "line 2: << occurs twice");
    expect_error("a.yaml", "a: &a {b: *a}", "inside its own anchor");
}

TEST(a_document_without_names_has_the_key_of_its_file)
{
    struct buffer found = {0};
    describe("a.yaml", bytes_of_string("- 1\n- x\n"), "app/a", &found);
    assert_string_equal(buffer_string(&found), "app/a=[1,\"x\"]|");
    describe("a.json", bytes_of_string("{\"b\": 1}"), "app/a", &found);
    assert_string_equal(buffer_string(&found), "app/a/b=1|");
    buffer_free(&found);
}

TEST(joined_files_may_each_have_a_byte_order_mark)
{
    expect_settings(".env", "X=1\n\xef\xbb\xbfY=2", "X=1|Y=2|");
    expect_settings("a.properties", "x=1\n\xef\xbb\xbf# c\ny=2", "x=1|y=2|");
    expect_settings("a.yaml", "x: 1\n\xef\xbb\xbfy: 2", "x=1|y=2|");
    expect_error(".env", "X=1\xef\xbb\xbfY=hunter2", "line 1: a byte order mark is inside the line");
}

TEST(conflict_markers_are_named_even_inside_a_value)
{
    expect_error("a.properties", "a=1\n<<<<<<< HEAD\nb=1\n=======\nb=2\n>>>>>>> x\n",
                 "line 2: this is a conflict marker");
    expect_error(".env", "A='1\n<<<<<<< HEAD\n2\n=======\n3\n>>>>>>> x\n'", "line 2: this is a conflict marker");
    expect_settings(".env", "A='Title\n=======\n'", "A=Title\n=======\n|");
}

TEST(other_encodings_are_named)
{
    const char *names[] = {".env", "a.json", "a.yaml", "a.properties"};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        expect_error_in(names[i],
                        bytes_of("\xff\xfe"
                                 "a\0=\0",
                                 6),
                        "UTF-16");
        expect_error(names[i], "\r\na=gr\xfc\xdf", "line 2: the text isn't UTF-8");
    }
}

TEST(a_small_file_cant_grow_without_limit)
{
    struct buffer text = {0};
    buffer_append_string(&text, "a0: &a0 [x]\n");
    for (int i = 1; i < 40; i++) buffer_append_format(&text, "a%d: &a%d [*a%d, *a%d]\n", i, i, i - 1, i - 1);
    expect_error_in("a.yaml", buffer_bytes(&text), "16 MiB once its aliases are expanded");

    buffer_clear(&text);
    buffer_append_format(&text, "{\"%01000000d\": {", 0);
    for (int i = 0; i < 300; i++) json_append_format(&text, ",'%d':1", i);
    buffer_append_string(&text, "}}");
    expect_error_in("a.json", buffer_bytes(&text), "more than 256 MiB");
    buffer_free(&text);
}

/* ---- random values, written by each format's rules ---- */

static const char *const pieces[] = {"a", "0", " ", "\t", "\n", "\r", "\\", "\"", "'",
                                     "#", "!", "=", ":",  "$",  "u",  "n",  "ü"};

/* Writes the value with a backslash before each of `special`. */
static void append_escaped(struct buffer *out, struct bytes value, const char *special)
{
    for (size_t i = 0; i < value.size; i++) {
        uint8_t byte = value.data[i];
        if (strchr(special, byte) != NULL) {
            buffer_append_byte(out, '\\');
            byte = byte == '\n' ? 'n' : byte == '\r' ? 'r' : byte;
        }
        buffer_append_byte(out, byte);
    }
}

TEST(any_value_can_be_written_in_each_format)
{
    struct random random;
    random_seed(&random, 1);
    for (int round = 0; round < 500; round++) {
        struct buffer dotenv = {0}, properties = {0}, json = {0}, expected = {0}, value = {0};
        buffer_append_byte(&json, '{');
        for (char name[] = "a"; name[0] < 'e'; name[0]++) {
            buffer_clear(&value);
            for (uint64_t left = random_below(&random, 8); left > 0; left--)
                buffer_append_string(&value, pieces[random_below(&random, ARRAY_COUNT(pieces))]);
            buffer_append_format(&expected, "%s=%s|", name, buffer_string(&value));

            buffer_append_format(&dotenv, "%s%s=\"", random_chance(&random, 500) ? "export " : "", name);
            append_escaped(&dotenv, buffer_bytes(&value), random_chance(&random, 500) ? "\\\"\r" : "\\\"\r\n'");
            buffer_append_string(&dotenv, random_chance(&random, 500) ? "\" # \"\n" : "\"\n");
            buffer_append_format(&properties, "%s%s", name, random_chance(&random, 500) ? " = \\\n  " : ":");
            append_escaped(&properties, buffer_bytes(&value), "\\\r\n \t");
            buffer_append_byte(&properties, '\n');
            json_append_format(&json, ",%s: %s", name, buffer_string(&value));
        }
        buffer_append_byte(&json, '}');

        expect_settings(".env", buffer_string(&dotenv), buffer_string(&expected));
        expect_settings("a.properties", buffer_string(&properties), buffer_string(&expected));
        expect_settings("a.json", buffer_string(&json), buffer_string(&expected));
        expect_settings("a.yaml", buffer_string(&json), buffer_string(&expected));
        struct buffer *all[] = {&dotenv, &properties, &json, &expected, &value};
        for (size_t i = 0; i < ARRAY_COUNT(all); i++) buffer_free(all[i]);
    }
}
