#include "script_files.h"

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>

#include "../harness/script.h"
#include "../unit.h"
#include "base/mem.h"

#define SCRIPTS_MAX 200

static script_runner *run_script;

static void read_file(const char *path, struct buffer *out)
{
    FILE *file = fopen(path, "rb");
    if (file == NULL) fail_msg("can't open %s", path);
    char chunk[4096];
    size_t size;
    while ((size = fread(chunk, 1, sizeof chunk, file)) > 0) buffer_append(out, chunk, size);
    fclose(file);
    buffer_append_byte(out, 0);
}

static void print_difference(const char *path, char *expected, char *found)
{
    uint32_t number_of_line = 0;
    char *want, *have;
    do {
        want = script_next_line(&expected);
        have = script_next_line(&found);
        number_of_line++;
    } while (want != NULL && have != NULL && strcmp(want, have) == 0);
    fprintf(stderr, "%s:%u:\n  expected: %s\n  found:    %s\n", path, number_of_line, want == NULL ? "(end)" : want,
            have == NULL ? "(end)" : have);
    for (int i = 0; i < 12 && (have = script_next_line(&found)) != NULL; i++) fprintf(stderr, "            %s\n", have);
}

static void test_script(void **state)
{
    const char *path = *state;
    struct buffer expected = {0}, text = {0}, found = {0}, violations = {0};
    read_file(path, &expected);
    buffer_append(&text, expected.data, expected.size);
    run_script((char *)text.data, &found, &violations);
    bool kept = violations.size == 0;
    if (!kept) fprintf(stderr, "violation: %.*s", (int)violations.size, violations.data);
    buffer_free(&violations);
    buffer_append_byte(&found, 0);
    const char *rewrite = getenv("CORACLE_REWRITE");
    bool same = strcmp((const char *)expected.data, (const char *)found.data) == 0;
    if (rewrite != NULL && strcmp(rewrite, "1") == 0 && !same) {
        FILE *file = fopen(path, "wb");
        assert_non_null(file);
        fputs((const char *)found.data, file);
        assert_int_equal(fclose(file), 0);
        same = true;
    }
    if (!same) print_difference(path, (char *)expected.data, (char *)found.data);
    buffer_free(&expected);
    buffer_free(&text);
    buffer_free(&found);
    assert_true(same);
    assert_true(kept);
}

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct CMUnitTest *)a)->name, ((const struct CMUnitTest *)b)->name);
}

int script_files_test(const char *folder, script_runner *runner)
{
    static struct CMUnitTest tests[SCRIPTS_MAX];
    size_t count = 0;
    DIR *directory = opendir(folder);
    if (directory == NULL) {
        fprintf(stderr, "run this from the root of the repository: there is no %s\n", folder);
        return 1;
    }
    struct dirent *found;
    while ((found = readdir(directory)) != NULL && count < SCRIPTS_MAX) {
        const char *end = strrchr(found->d_name, '.');
        if (end == NULL || strcmp(end, ".txt") != 0) continue;
        struct buffer path = {0};
        buffer_append_format(&path, "%s/%s", folder, found->d_name);
        buffer_append_byte(&path, 0);
        tests[count++] =
            (struct CMUnitTest){.name = (char *)path.data, .test_func = test_script, .initial_state = path.data};
    }
    closedir(directory);
    if (count == 0) return 1;
    qsort(tests, count, sizeof tests[0], by_name);
    run_script = runner;
    int failures = _cmocka_run_group_tests(folder, tests, count, NULL, NULL);
    for (size_t i = 0; i < count; i++) mem_free(tests[i].initial_state);
    return failures;
}
