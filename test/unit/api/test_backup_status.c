/*
 * Scenarios with archivers, drills and backups. Reports follow the same path as in a node: the wire format, the
 * decision to log, the command, the registry. The tests check the resulting diagnostics.
 */
#include "api/status/diagnostics.h"
#include "base/protobuf_wire.h"
#include "kv/command.h"

#include <stdio.h>

#include "../unit.h"

#define DAY_S 86400

static struct scenario {
    struct backup_registry registry;
    struct safe_points points;
    struct backup_clock now;
    unsigned entry_count;
    struct diagnostics diagnostics;
} scenario;

static int begin(void **state)
{
    (void)state;
    memset(&scenario, 0, sizeof scenario);
    scenario.now.wall = 1800000000 * TIME_NS_PER_S;
    return 0;
}

static void pass(int64_t seconds)
{
    scenario.now.wall += seconds * TIME_NS_PER_S;
    scenario.now.monotonic += seconds * TIME_NS_PER_S;
}

static enum error commit(struct backup_event event)
{
    event.time_s = (uint64_t)(scenario.now.wall / TIME_NS_PER_S);
    struct command command = {COMMAND_BACKUP_EVENT, .backup_event = event};
    struct entry *entry = command_encode(&command);
    assert_int_equal(command_decode(entry, NULL, &command), ERR_OK);
    enum error error = backup_registry_apply(&scenario.registry, &command.backup_event);
    entry_unref(entry);
    scenario.entry_count++;
    return error;
}

static void receive(struct buffer *request)
{
    struct backup_report report;
    assert_int_equal(backup_report_decode(buffer_bytes(request), &report), ERR_OK);
    buffer_free(request);
    struct backup_event event = backup_event_of(&scenario.registry, &report, scenario.now);
    if (backup_event_is_due(&scenario.registry, &event)) commit(event);
    safe_points_note(&scenario.points, &scenario.registry, &event, scenario.now);
}

static void send_report(const struct backup_report *report)
{
    struct buffer request = {0};
    backup_report_encode(report, &request);
    receive(&request);
}
#define WRITER(what, ...) send_report(&(struct backup_report){BACKUP_REPORT_##what, __VA_ARGS__, .is_writer = true})
#define OTHER(what, ...) send_report(&(struct backup_report){BACKUP_REPORT_##what, __VA_ARGS__, .is_writer = false})

/* Only the state in a snapshot survives. */
static void restart(void)
{
    struct buffer chunk = {0};
    backup_registry_encode(&scenario.registry, &chunk);
    assert_int_equal(backup_registry_decode(&scenario.registry, buffer_bytes(&chunk)), ERR_OK);
    buffer_free(&chunk);
    scenario.points = (struct safe_points){0};
}

/* Returns the diagnostics about backups of at least this level, separated by "; ". */
static const char *diagnose(enum diagnostic_level level)
{
    static char text[4096];
    struct member_report report = {0};
    struct cluster_state cluster = {.has_leader = true};
    safe_points_report(&scenario.points, scenario.now, &report);
    backup_status_compute(&scenario.registry, &report, 1, scenario.now.wall, &cluster.backups);
    diagnostics_evaluate(&cluster, &scenario.diagnostics);
    text[0] = '\0';
    for (uint32_t i = 0; i < scenario.diagnostics.count; i++) {
        const struct diagnostic *diagnostic = &scenario.diagnostics.items[i];
        if (diagnostic->level < level || (!strstr(diagnostic->what, "archive") && !strstr(diagnostic->what, "backup") &&
                                          !strstr(diagnostic->what, "backed up")))
            continue;
        snprintf(text + strlen(text), sizeof text - strlen(text), "%s%s", text[0] != '\0' ? "; " : "",
                 diagnostic->what);
    }
    return text;
}
#define assert_diagnostics(text) assert_string_equal(diagnose(DIAGNOSTIC_NOTE), text)
#define assert_warns(text) assert_string_equal(diagnose(DIAGNOSTIC_WARNING), text)

TEST_WITH(test_a_healthy_archiver_seldom_writes_to_the_log, begin, NULL)
{
    assert_diagnostics("This cluster has never been backed up");
    for (int i = 0; i < 300; i++, pass(2)) {
        WRITER(SAFE, "a", .safe_age_ms = 1000);
        OTHER(SAFE, "a");
        assert_diagnostics("The archive has all changes up to 1 s ago (a)");
        restart();
        assert_warns("");
    }
    assert_int_equal(scenario.entry_count, 600 / BACKUP_HEARTBEAT_S);
}

TEST_WITH(test_a_dead_archive_warns_until_it_is_forgotten, begin, NULL)
{
    WRITER(SAFE, "dead");
    pass(100 * DAY_S);
    restart();
    WRITER(SAFE, "good");
    commit((struct backup_event){.kind = BACKUP_EVENT_BACKUP_MADE});
    assert_warns("The archive is missing the changes of the last 144000 min (dead)");
    WRITER(VERIFYING, "dead");
    OTHER(SAFE, "dead");
    assert_warns("The archive is missing the changes of the last 144000 min (dead)");

    struct backup_event forget = {BACKUP_EVENT_FORGET_TARGET, .target = bytes_of_string("dead")};
    assert_int_equal(commit(forget), ERR_OK);
    assert_int_equal(commit(forget), ERR_NOT_FOUND);
    assert_diagnostics("The archive has all changes up to 0 s ago (good)");
}

TEST_WITH(test_a_good_archive_does_not_hide_an_old_backup, begin, NULL)
{
    commit((struct backup_event){.kind = BACKUP_EVENT_BACKUP_MADE});
    pass(3 * DAY_S);
    restart();
    WRITER(SAFE, "a");
    assert_warns("The last backup is 3 days old");
    commit((struct backup_event){.kind = BACKUP_EVENT_FORGET_BACKUP});
    assert_warns("");
}

TEST_WITH(test_only_the_writer_clears_its_problem, begin, NULL)
{
    WRITER(SAFE, "a");
    WRITER(UNRESTORABLE, "a", "it is\n\033gone");
    WRITER(VERIFYING, "a");
    OTHER(SAFE, "a");
    OTHER(DRILL_PASSED, "a");
    assert_warns("The archive can't restore this cluster (a)");
    assert_non_null(strstr(scenario.diagnostics.items[0].why, "it is%0A%1Bgone"));

    WRITER(SAFE, "a", "the clock is implausible");
    assert_warns("The archiver reports a problem with the archive (a)");
    WRITER(SAFE, "a", .safe_age_ms = 300000);
    assert_warns("The archive is missing the changes of the last 5 min (a)");
    WRITER(SAFE, "a");
    assert_warns("");
}

TEST_WITH(test_a_writer_does_not_hide_a_standbys_problem, begin, NULL)
{
    for (int i = 0; i < 60; i++, pass(2)) {
        OTHER(UNRESTORABLE, "a", "wrong key");
        WRITER(SAFE, "a");
        assert_warns("The archiver reports a problem with the archive (a)");
    }
    assert_in_range(scenario.entry_count, 2, 20);
    pass(BACKUP_STANDBY_PROBLEM_S);
    WRITER(SAFE, "a");
    assert_warns("");
}

TEST_WITH(test_a_standby_with_its_own_name_for_the_target_raises_no_alarm, begin, NULL)
{
    OTHER(VERIFYING, "b:/share");
    for (int second = 0; second < 7200; second += 2) {
        OTHER(SAFE, "b:/share", .safe_age_ms = 7000);
        assert_non_null(strstr(diagnose(DIAGNOSTIC_NOTE), "The archive has all changes"));
        pass(2);
    }
    pass(600);
    assert_warns("The archive is missing the changes of the last 10 min (b:/share)");
}

TEST_WITH(test_the_first_base_backup, begin, NULL)
{
    WRITER(VERIFYING, "a");
    assert_warns("");
    pass(ARCHIVE_BEHIND_S);
    assert_warns("The archive has no base backup yet (a)");
    WRITER(VERIFYING, "a");
    assert_warns("");
    WRITER(VERIFYING, "a", .error_count = 1);
    pass(BACKUP_HEARTBEAT_S);
    WRITER(VERIFYING, "a");
    assert_warns("The archive has no base backup yet (a)");
}

TEST_WITH(test_the_interval_counts, begin, NULL)
{
    WRITER(SAFE, "a", .interval_ms = 300000);
    pass(359);
    assert_warns("");
    pass(1);
    assert_warns("The archive is missing the changes of the last 6 min (a)");
}

TEST_WITH(test_a_clock_that_was_ahead_silences_nothing, begin, NULL)
{
    scenario.now.wall += 365 * DAY_S * TIME_NS_PER_S;
    WRITER(SAFE, "a");
    commit((struct backup_event){.kind = BACKUP_EVENT_BACKUP_MADE});
    scenario.now.wall -= 365 * DAY_S * TIME_NS_PER_S;
    pass(120);
    assert_warns("The archive is missing the changes of the last 2 min (a); The last backup is dated in the future");
    restart();
    assert_warns("The last report of the archive is dated in the future (a); The last backup is dated in the future");

    WRITER(SAFE, "a");
    commit((struct backup_event){.kind = BACKUP_EVENT_BACKUP_MADE});
    restart();
    assert_warns("");
}

TEST_WITH(test_drills, begin, NULL)
{
    commit((struct backup_event){.kind = BACKUP_EVENT_BACKUP_MADE});
    OTHER(DRILL_FAILED, "a", "3 keys differ");
    assert_diagnostics("The last restore drill of the archive failed (a)");
    WRITER(SAFE, "a");
    restart();
    assert_warns("The last restore drill of the archive failed (a)");
    OTHER(DRILL_PASSED, "a");
    assert_warns("");
    pass(20 * DAY_S);
    assert_non_null(strstr(diagnose(DIAGNOSTIC_NOTE), "The last restore drill of the archive was 20 days ago (a)"));
}

TEST_WITH(test_a_full_registry_evicts_nothing, begin, NULL)
{
    WRITER(UNRESTORABLE, "first");
    for (unsigned i = 0; i < 100; i++) WRITER(SAFE, .target = {'t', (char)('0' + i / 10), (char)('0' + i % 10)});
    assert_int_equal(scenario.entry_count, BACKUP_REGISTRY_TARGETS_MAX + 1);
    restart();
    assert_warns("The archive can't restore this cluster (first); An archive isn't monitored, because the cluster "
                 "tracks at most 16 archives");
    commit((struct backup_event){BACKUP_EVENT_FORGET_TARGET, .target = bytes_of_string("t00")});
    WRITER(UNRESTORABLE, "last");
    assert_warns("The archive can't restore this cluster (first); The archive can't restore this cluster (last)");
}

TEST_WITH(test_a_named_archiver_replaces_the_unnamed_one, begin, NULL)
{
    WRITER(SAFE, BACKUP_UNNAMED_TARGET);
    pass(600);
    assert_warns("The archive is missing the changes of the last 10 min (unnamed)");
    WRITER(SAFE, "a");
    assert_diagnostics("The archive has all changes up to 0 s ago (a)");
}
