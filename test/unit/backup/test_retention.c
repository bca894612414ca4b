/* Which files --keep retains in an archive that has run for weeks. */

#include "../unit.h"
#include "backup/archive/retention.h"

#define MINUTE_MS UINT64_C(60000)
#define DAY_MS (1440 * MINUTE_MS)

static struct retention retention;
static struct catalog catalog;

static int use_defaults(void **state)
{
    (void)state;
    char problem[ERROR_TEXT_BYTES];
    catalog_free(&catalog);
    retention = (struct retention){0};
    return !retention_parse("7d,4w", DAY_MS, &retention, problem);
}

/* There is a change file for each minute of uptime. */
static uint64_t file_at(uint64_t uptime_ms)
{
    return 1 + uptime_ms / MINUTE_MS;
}

static void expire(uint64_t uptime_ms)
{
    const struct base_backup *boundary = retention_boundary(&retention, &catalog, uptime_ms, UINT64_MAX);
    retention_apply(&retention, uptime_ms, boundary != NULL ? boundary->first_file : 0, &catalog);
}

static void add_base_backup(uint64_t timeline, uint64_t uptime_ms)
{
    catalog_add(&catalog, &(struct base_backup){.chain = 1,
                                                .timeline = timeline,
                                                .first_file = file_at(uptime_ms),
                                                .plain_bytes = 1,
                                                .listed_uptime_ms = uptime_ms});
}

static void run_days(uint64_t timeline, uint64_t first, uint64_t last)
{
    for (uint64_t day = first; day <= last; day++) {
        add_base_backup(timeline, day * DAY_MS);
        expire(day * DAY_MS);
    }
}

static bool keeps_changes_of(uint64_t day)
{
    return !catalog_is_obsolete(&catalog, archive_object_of(OBJECT_CHANGES, file_at(day * DAY_MS)));
}

static void assert_base_backups(const uint64_t *days, size_t count)
{
    assert_int_equal(catalog.count, count);
    for (size_t i = 0; i < count; i++) assert_int_equal(catalog.backups[i].listed_uptime_ms, days[i] * DAY_MS);
}

TEST_WITH(seven_days_and_four_weeks_stay, use_defaults, NULL)
{
    run_days(1, 0, 100);
    assert_base_backups((uint64_t[]){77, 84, 91, 93, 94, 95, 96, 97, 98, 99, 100}, 11);
    assert_true(keeps_changes_of(93));
    assert_false(keeps_changes_of(92));
    assert_false(keeps_changes_of(91));
}

TEST_WITH(the_newest_base_backup_never_expires, use_defaults, NULL)
{
    run_days(1, 0, 3);
    expire(1000 * DAY_MS);
    assert_base_backups((uint64_t[]){3}, 1);
    assert_true(keeps_changes_of(3));
}

TEST_WITH(nothing_expires_without_a_verified_boundary, use_defaults, NULL)
{
    run_days(1, 0, 3);
    assert_false(retention_apply(&retention, 1000 * DAY_MS, 0, &catalog));

    const struct base_backup *earlier = retention_boundary(&retention, &catalog, 1000 * DAY_MS, file_at(3 * DAY_MS));
    assert_true(retention_apply(&retention, 1000 * DAY_MS, earlier->first_file, &catalog));
    assert_base_backups((uint64_t[]){2, 3}, 2);
}

TEST_WITH(an_old_timeline_stays_until_it_is_released, use_defaults, NULL)
{
    run_days(1, 0, 2);
    run_days(2, 3, 100);
    assert_true(keeps_changes_of(0) && keeps_changes_of(2) && keeps_changes_of(93));
    assert_false(keeps_changes_of(3) || keeps_changes_of(92));
    assert_int_equal(catalog.count, 3 + 11);

    retention.released_timeline = 1;
    expire(100 * DAY_MS);
    assert_false(keeps_changes_of(0));
    assert_int_equal(catalog.count, 11);
}

TEST_WITH(frequent_base_backups_keep_all_days_and_never_fill_the_catalog, use_defaults, NULL)
{
    for (uint64_t now_ms = 0; now_ms <= 20 * DAY_MS; now_ms += MINUTE_MS) {
        const struct base_backup *newest = catalog_newest(&catalog);
        if (newest == NULL || now_ms - newest->listed_uptime_ms >= retention_backup_spacing_ms(&retention, &catalog))
            add_base_backup(1, now_ms);
        if (now_ms % (60 * MINUTE_MS) == 0) expire(now_ms);
        assert_true(catalog.count < CATALOG_BACKUPS_MAX);
        assert_true(keeps_changes_of(now_ms > 7 * DAY_MS ? now_ms / DAY_MS - 6 : 0));
    }
}

TEST_WITH(an_unlisted_base_backup_is_obsolete_only_after_a_later_one, use_defaults, NULL)
{
    run_days(1, 0, 1);
    struct archive_object upload = {OBJECT_BASE_BACKUP, file_at(DAY_MS) + 1, file_at(DAY_MS) + 1, 7};
    assert_false(catalog_is_obsolete(&catalog, upload));
    run_days(1, 2, 2);
    assert_true(catalog_is_obsolete(&catalog, upload));
    assert_false(catalog_is_obsolete(&catalog, base_backup_object(&catalog.backups[0])));
}

TEST_WITH(invalid_rules_are_rejected, use_defaults, NULL)
{
    char problem[ERROR_TEXT_BYTES];
    const char *const bad[] = {"",      "7",     "0d",     "7d,", "7d 4w",    "1y",
                               "4w,7d", "7d,1w", "7d,12m", "6m",  "1d,2000d", "1h,2d,3w,4w,5w"};
    const char *const good[] = {"1s", "36h", "2d,14d,8w", "1d,72h", "7d,520w"};
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++)
        assert_false(retention_parse(bad[i], DAY_MS, &retention, problem));
    for (size_t i = 0; i < sizeof good / sizeof *good; i++)
        assert_true(retention_parse(good[i], DAY_MS, &retention, problem));
    assert_true(retention_parse("30m", 5 * MINUTE_MS, &retention, problem));
}
