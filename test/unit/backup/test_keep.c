/* What --keep leaves of an archive that has run for weeks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "backup/archive/keep.h"

#define DAY_MS UINT64_C(86400000)

static struct change_head head;

/* Writes a file each second, and lists a full copy at the end. */
static void run_until(const char *rule, uint64_t now_ms)
{
    struct keep keep;
    assert_true(keep_read(rule, &keep));
    head.position.cut_ms = now_ms;
    head.number = now_ms / 1000;
    head.copies[head.copy_count++] =
        (struct archive_copy){.line = 1, .first_file = head.number, .made_ms = now_ms, .listed_ms = now_ms};
    keep_apply(&keep, DAY_MS, &head);
}

static bool is_obsolete(const char *kind, uint64_t day)
{
    char name[TARGET_NAME_BYTES];
    if (strcmp(kind, ARCHIVE_COPY) != 0) return keep_is_obsolete(&head, archive_name(kind, day * 86400, name));
    return keep_is_obsolete(&head, archive_copy_name(&(struct archive_copy){.first_file = day * 86400}, name));
}

static void test_days_and_weeks(void **state)
{
    (void)state;
    head = (struct change_head){.oldest = 1};
    for (uint64_t day = 1; day <= 100; day++) run_until("7d,4w", day * DAY_MS);
    for (uint64_t day = 1; day <= 101; day++) {
        assert_int_equal(is_obsolete(ARCHIVE_CHANGES, day), day < 93);
        assert_int_equal(is_obsolete(ARCHIVE_COPY, day), day < 93 && day != 77 && day != 84 && day != 91);
    }
    assert_false(keep_is_obsolete(&head, "changes-notes.txt"));

    /* However old the last copy gets, it stays, and so do the changes after it. */
    struct keep keep;
    assert_true(keep_read("1s", &keep));
    head.position.cut_ms = 1000 * DAY_MS;
    keep_apply(&keep, DAY_MS, &head);
    assert_int_equal(head.copy_count, 1);
    assert_false(is_obsolete(ARCHIVE_COPY, 100) || is_obsolete(ARCHIVE_CHANGES, 100));
}

static void test_too_many_copies_cost_no_moment(void **state)
{
    (void)state;
    head = (struct change_head){.oldest = 1};
    for (uint64_t minute = 1; minute <= 1000; minute++) run_until("7d", minute * 60000);
    assert_int_equal(head.copy_count, ARCHIVE_COPIES_MAX - 1);
    assert_int_equal(head.oldest, 1);
    assert_int_equal(head.copies[0].made_ms, 60000);
    assert_int_equal(head.copies[head.copy_count - 1].made_ms, 1000 * 60000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_days_and_weeks),
                                       cmocka_unit_test(test_too_many_copies_cost_no_moment)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
