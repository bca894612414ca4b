/*
 * Diagnostics for clusters with one problem each: the message, the level, and which diagnostic comes first.
 */
#include "api/status/diagnostics.h"

#include <stdio.h>

#include "../unit.h"

#define NOW_MS INT64_C(1800000000000)

struct scene {
    struct cluster_state cluster;
    struct configured_member members[MEMBERS_MAX];
    struct member_report reports[MEMBERS_MAX];
    struct backup_registry backups;
    struct diagnostics diagnostics;
};

/* A cluster without any problem. The last backup was made a minute ago. */
static struct scene *scene_new(uint32_t count)
{
    static struct scene scene;
    scene =
        (struct scene){.cluster = {.member_count = count, .node_id = "node-1", .has_leader = true, .now_ms = NOW_MS}};
    scene.backups.backup_s = NOW_MS / 1000 - 60;
    backup_status_compute(&scene.backups, NULL, 0, NOW_MS * TIME_NS_PER_MS, &scene.cluster.backups);
    for (uint32_t i = 0; i < count; i++) {
        snprintf(scene.members[i].node_id, sizeof scene.members[i].node_id, "node-%u", i + 1);
        scene.reports[i] = (struct member_report){.clock_ms = NOW_MS, .machine = i + 1};
        scene.cluster.members[i] = (struct member_state){
            .member = &scene.members[i], .is_reachable = true, .version = "0.4.0", .report = &scene.reports[i]};
    }
    return &scene;
}

static void lose(struct scene *scene, uint32_t member)
{
    scene->cluster.members[member].is_reachable = false;
    scene->cluster.members[member].report = NULL;
    scene->cluster.members[member].entries_behind = UINT64_MAX;
}

#define NO_QUORUM "No leader; reads and writes are blocked until a majority of the members is available"

static void lose_quorum(struct scene *scene)
{
    static const struct obstacle obstacle = {OBSTACLE_NO_QUORUM, .command = "coracle recover"};
    scene->cluster.obstacle = &obstacle;
}

static void assert_diagnostic(struct scene *scene, const char *sentence, enum diagnostic_level level, const char *first)
{
    diagnostics_evaluate(&scene->cluster, &scene->diagnostics);
    assert_string_equal(scene->diagnostics.sentence, sentence);
    assert_int_equal(scene->diagnostics.level, level);
    assert_string_equal(scene->diagnostics.count > 0 ? scene->diagnostics.items[0].what : "", first);
}

TEST(the_summary_says_if_too_few_disks_have_space_for_writes)
{
    struct scene *scene = scene_new(3);
    scene->reports[1].is_disk_full = 1;
    assert_diagnostic(scene, "All 3 members serve.", DIAGNOSTIC_BAD, "The disk of node-2 is full");
    lose(scene, 2);
    assert_diagnostic(scene, "2 of 3 members serve. The cluster can't lose another one. Writes are rejected.",
                      DIAGNOSTIC_BAD, "The disk of node-2 is full");
}

/* A witness has no keys to expose, even on an unprotected port. */
TEST(test_a_witness)
{
    struct scene *scene = scene_new(3);
    scene->members[2].witness = true;
    scene->reports[2].exposed_ports = scene->reports[2].unguarded_ports = 1;
    assert_diagnostic(scene, "Both data members serve, and the witness votes.", DIAGNOSTIC_NOTE, "");
    lose(scene, 1);
    lose_quorum(scene);
    scene->reports[0].is_recovering = 1;
    assert_diagnostic(scene, "This node accepts no writes. It is waiting for node-2.", DIAGNOSTIC_BAD, NO_QUORUM);
    assert_string_equal(scene->diagnostics.items[1].what, "node-2 is unreachable");
    assert_string_equal(scene->diagnostics.items[2].what, "node-1 is recovering and doesn't vote");
    lose(scene, 0);
    assert_diagnostic(scene, "This node accepts no writes. It is waiting for 1 of these: node-1, node-2.",
                      DIAGNOSTIC_BAD, NO_QUORUM);
    assert_string_equal(scene->diagnostics.items[1].what, "node-1 and node-2 are unreachable");
}

TEST(test_admission_by_address_is_a_warning_only_if_other_machines_can_use_it)
{
    static const char what[] = "The cluster admits new nodes by address alone";
    struct scene *scene = scene_new(3);
    scene->cluster.trusts_addresses = true;
    assert_diagnostic(scene, "All 3 members serve.", DIAGNOSTIC_NOTE, what);
    scene->reports[1].unguarded_ports = 2;
    assert_diagnostic(scene, "All 3 members serve.", DIAGNOSTIC_WARNING, what);
}

TEST(test_names_that_dont_resolve)
{
    struct scene *scene = scene_new(5);
    for (uint32_t i = 3; i < 5; i++) {
        lose(scene, i);
        scene->cluster.members[i].is_unresolved = true;
    }
    assert_diagnostic(scene, "3 of 5 members serve. The cluster can't lose another one.", DIAGNOSTIC_WARNING,
                      "node-4 and node-5 are unreachable");
    assert_string_equal(scene->diagnostics.items[1].what, "DNS doesn't resolve the host names of node-4 and node-5");
}

TEST(test_messages)
{
    struct scene *scene = scene_new(3);
    assert_diagnostic(scene, "All 3 members serve.", DIAGNOSTIC_NOTE, "");
    lose(scene, 2);
    assert_diagnostic(scene, "2 of 3 members serve. The cluster can't lose another one.", DIAGNOSTIC_WARNING,
                      "node-3 is unreachable");
    lose(scene, 1);
    lose_quorum(scene);
    assert_diagnostic(scene, "This node sees only 1 of 3 members up, and needs 1 more to serve.", DIAGNOSTIC_BAD,
                      NO_QUORUM);
    assert_string_equal(scene->diagnostics.items[0].command, "coracle recover");
    assert_string_equal(scene->diagnostics.items[1].what, "node-2 and node-3 are unreachable");
    scene = scene_new(5);
    lose(scene, 0);
    assert_diagnostic(scene, "4 of 5 members serve. The cluster can lose 1 more.", DIAGNOSTIC_WARNING,
                      "node-1 is unreachable");
    scene = scene_new(1);
    assert_diagnostic(scene, "The only member serves.", DIAGNOSTIC_NOTE,
                      "The cluster can't tolerate the failure of a member");
    scene->cluster.has_leader = false;
    assert_diagnostic(scene, "The members are electing a leader. Writes are unavailable until then.", DIAGNOSTIC_BAD,
                      "The cluster can't tolerate the failure of a member");
}

TEST(test_one_problem_each)
{
    static const struct {
        size_t field;
        uint64_t value;
        enum diagnostic_level level;
        const char *what;
    } cases[] = {
#define CASE(field, value, level, what) {offsetof(struct member_report, field), value, DIAGNOSTIC_##level, what}
        CASE(clock_ms, NOW_MS + 7000, WARNING, "The clock of node-2 is 7 s ahead of this node's clock"),
        CASE(clock_ms, NOW_MS - 7000, WARNING, "The clock of node-2 is 7 s behind this node's clock"),
        CASE(clock_ms, UINT64_C(1) << 63, WARNING,
             "The clock of node-2 is 9223370236854775 s ahead of this node's clock"),
        CASE(machine, 1, NOTE, "node-1 and node-2 each share a host with another voter"),
        CASE(log_sync_us, 150000, WARNING, "The disk of node-2 is slow: an fsync takes 150 ms"),
        CASE(write_age_ns, TIME_NS_PER_S, NOTE, ""),
        CASE(write_age_ns, 7 * TIME_NS_PER_S, WARNING, "The disk of node-2 hasn't finished a write for 7 s"),
        CASE(certificate_days, 10, WARNING, "A certificate of node-2 expires in 9 days"),
        CASE(certificate_days, 1, BAD, "A certificate of node-2 has expired, or expires within a day"),
        CASE(certificate_days, 200, NOTE, ""),
        CASE(exposed_ports, 1, WARNING, "Anyone who can reach node-2 can read and change all keys"),
        CASE(unguarded_ports, 1, WARNING, "Anyone who can reach node-2 can read and change all keys"),
        CASE(unguarded_ports, 2, NOTE, ""),
        CASE(has_other_secret, 1, WARNING, "The cluster secret configured on node-2 differs from the cluster's"),
        CASE(thread_headroom, 1, WARNING, "node-2 can start only 0 more threads"),
        CASE(thread_headroom, 8, WARNING, "node-2 can start only 7 more threads"),
        CASE(thread_headroom, 9, NOTE, ""),
        CASE(early_compactions, 2, NOTE, "node-2 has compacted the history early 2 times"),
        CASE(is_recovering, 1, WARNING, "node-2 is recovering and doesn't vote"),
        CASE(lacks_files, 1, BAD, "Files of node-2 were deleted or replaced"),
        CASE(is_disk_full, 1, BAD, "The disk of node-2 is full"),
        CASE(is_memory_full, 1, BAD, "The memory of node-2 is full"),
#undef CASE
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct scene *scene = scene_new(3);
        memcpy((char *)&scene->reports[1] + cases[i].field, &cases[i].value, sizeof cases[i].value);
        diagnostics_evaluate(&scene->cluster, &scene->diagnostics);
        assert_int_equal(scene->diagnostics.level, cases[i].level);
        assert_string_equal(scene->diagnostics.count > 0 ? scene->diagnostics.items[0].what : "", cases[i].what);
    }
}

TEST(test_an_early_compaction_names_the_resource)
{
    static const char *const words[] = {"log says why", "--history-bytes", "more memory", "disk can't hold"};
    for (enum history_bound bound = 0; bound < ARRAY_COUNT(words); bound++) {
        struct scene *scene = scene_new(1);
        scene->reports[0].early_compactions = 1;
        scene->reports[0].early_bound = bound;
        diagnostics_evaluate(&scene->cluster, &scene->diagnostics);
        assert_non_null(strstr(scene->diagnostics.items[0].why, words[bound]));
    }
}

TEST(test_limits)
{
    struct scene *scene = scene_new(1);
    scene->reports[0].memory_limit_bytes = 1000;
    scene->reports[0].memory_used_bytes = 650;
    assert_diagnostic(scene, "The only member serves.", DIAGNOSTIC_WARNING, "node-1 has used 65 % of its memory");
    scene = scene_new(1);
    scene->reports[0].quota_bytes = 1000;
    scene->reports[0].quota_used_bytes = 900;
    assert_diagnostic(scene, "The only member serves.", DIAGNOSTIC_WARNING, "node-1 has used 90 % of its quota");
    scene->cluster.is_over_quota = true;
    assert_diagnostic(scene, "The only member serves. Writes are rejected.", DIAGNOSTIC_BAD,
                      "The storage quota was exceeded, so puts are rejected");
    scene = scene_new(3);
    scene->reports[1].disk_free_bytes = scene->reports[1].disk_needed_bytes = 300500000;
    assert_diagnostic(scene, "All 3 members serve.", DIAGNOSTIC_NOTE, "");
    scene->reports[1].disk_free_bytes = 0;
    assert_diagnostic(scene, "All 3 members serve.", DIAGNOSTIC_WARNING,
                      "The disk of node-2 has 0 MB free, and the member needs 301 MB");
    scene = scene_new(1);
    scene->reports[0].open_files_max = 1024;
    scene->reports[0].open_files = 1000;
    assert_diagnostic(scene, "The only member serves.", DIAGNOSTIC_WARNING,
                      "node-1 has 1000 open files, and its limit is 1024");
    scene = scene_new(3);
    scene->cluster.report_interval_ms = 15000;
    scene->reports[1].clock_ms = NOW_MS - 14000;
    assert_diagnostic(scene, "All 3 members serve.", DIAGNOSTIC_NOTE, "");
    scene = scene_new(2);
    scene->cluster.members[1].version = "0.5.0";
    assert_diagnostic(scene, "All 2 members serve.", DIAGNOSTIC_NOTE,
                      "The members run different versions: 0.4.0 and 0.5.0");
}

TEST(test_a_problem_appears_once_with_its_worst_member_first)
{
    struct scene *scene = scene_new(4);
    const struct diagnostic *items = scene->diagnostics.items;
    for (uint32_t i = 0; i < 3; i++) scene->reports[i].log_sync_us = (uint64_t[]){200000, 100000, 900000}[i];
    scene->reports[1].certificate_days = 20;
    scene->reports[2].certificate_days = 1;
    scene->reports[3].certificate_days = 4;

    diagnostics_evaluate(&scene->cluster, &scene->diagnostics);
    assert_int_equal(scene->diagnostics.count, 3);
    assert_string_equal(items[0].what, "A certificate of node-3 has expired, or expires within a day");
    assert_string_equal(items[1].what, "The disks of node-3 (900 ms per fsync), node-1 (200 ms per fsync) and node-2 "
                                       "(100 ms per fsync) are slow");
    assert_string_equal(items[2].what, "Certificates of node-4 (3 d) and node-2 (19 d) expire soon");
    assert_string_equal(items[2].command, "coracle cert node node-4 --renew");

    /* Members that are equally affected are ordered by name. */
    scene = scene_new(5);
    scene->members[0].node_id[5] = '9';
    lose(scene, 0);
    lose(scene, 1);
    diagnostics_evaluate(&scene->cluster, &scene->diagnostics);
    assert_string_equal(items[0].what, "node-2 and node-9 are unreachable");
}

/* All members have all warnings, except for the last one, which is down. */
static struct scene *scene_with_many_problems(void)
{
    struct scene *scene = scene_new(MEMBERS_MAX);
    scene->backups.backup_s = 0;
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) {
        scene->reports[i] = (struct member_report){.machine = 1,
                                                   .disk_needed_bytes = 1,
                                                   .log_sync_us = 1000000,
                                                   .exposed_ports = 1,
                                                   .early_compactions = 1,
                                                   .audit_lines_missing = 1,
                                                   .audit_gap_count = 1,
                                                   .open_files = 99,
                                                   .open_files_max = 100,
                                                   .thread_headroom = 2,
                                                   .certificate_days = 5,
                                                   .has_other_secret = 1};
        scene->cluster.members[i].entries_behind = UINT64_MAX - 1;
    }
    lose(scene, MEMBERS_MAX - 1);
    return scene;
}

TEST(test_order)
{
    struct scene *scene = scene_with_many_problems();
    const struct diagnostic *items = scene->diagnostics.items;
    diagnostics_evaluate(&scene->cluster, &scene->diagnostics);
    assert_string_equal(items[0].what, "node-10 is unreachable");
    assert_int_equal(scene->diagnostics.count, 15);
    for (uint32_t i = 1; i < scene->diagnostics.count; i++) assert_true(items[i - 1].level >= items[i].level);
    for (uint32_t i = 1; i < 14; i++) assert_int_equal(items[i].member_count, MEMBERS_MAX - 1);

    scene->reports[0].is_disk_full = 1;
    for (uint32_t i = 4; i < MEMBERS_MAX; i++) lose(scene, i);
    lose_quorum(scene);
    diagnostics_evaluate(&scene->cluster, &scene->diagnostics);
    assert_string_equal(items[0].what, NO_QUORUM);
    assert_string_equal(items[1].what, "The disk of node-1 is full");
    assert_string_equal(items[2].what, "node-5, node-6, node-7, node-8, node-9 and node-10 are unreachable");
}

TEST(test_the_longest_names_all_appear)
{
    struct scene *scene = scene_new(MEMBERS_MAX);
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) {
        memset(scene->members[i].node_id, (int)('a' + i), NODE_ID_BYTES_MAX);
        scene->reports[i].log_sync_us = UINT64_MAX;
    }
    diagnostics_evaluate(&scene->cluster, &scene->diagnostics);
    assert_non_null(strstr(scene->diagnostics.items[0].what, "jjj (18446744073709551 ms per fsync) are slow"));
}

TEST(test_commands_fit_the_platform)
{
    static const struct {
        struct platform platform;
        const char *one_is_down, *two_are_down, *quorum_is_lost;
    } cases[] = {
        {{PLATFORM_UNKNOWN, .k8s_namespace = ""}, "coracle status", "coracle status", "coracle recover"},
        {{PLATFORM_SYSTEMD, .k8s_namespace = ""},
         "systemctl status coracle",
         "systemctl status coracle",
         "coracle recover"},
        {{PLATFORM_LOCAL_CLUSTER, .k8s_namespace = ""},
         "coracle cluster start node-3",
         "coracle cluster start",
         "coracle recover"},
        {{PLATFORM_KUBERNETES, .k8s_namespace = ""},
         "kubectl describe pod node-3",
         "kubectl describe pod node-2",
         "kubectl exec node-1 -- coracle recover"},
        {{PLATFORM_KUBERNETES, .k8s_namespace = "shop"},
         "kubectl -n shop describe pod node-3",
         "kubectl -n shop describe pod node-2",
         "kubectl -n shop exec node-1 -- coracle recover"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct scene *scene = scene_new(3);
        scene->cluster.platform = cases[i].platform;
        lose(scene, 2);
        diagnostics_evaluate(&scene->cluster, &scene->diagnostics);
        assert_string_equal(scene->diagnostics.items[0].command, cases[i].one_is_down);
        lose(scene, 1);
        lose_quorum(scene);
        diagnostics_evaluate(&scene->cluster, &scene->diagnostics);
        assert_string_equal(scene->diagnostics.items[0].command, cases[i].quorum_is_lost);
        assert_string_equal(scene->diagnostics.items[1].command, cases[i].two_are_down);
    }
}

TEST(test_no_command_is_for_another_platform)
{
    for (enum platform_kind kind = PLATFORM_UNKNOWN; kind <= PLATFORM_LOCAL_CLUSTER; kind++) {
        struct scene *scene = scene_with_many_problems();
        scene->cluster.platform.kind = kind;
        diagnostics_evaluate(&scene->cluster, &scene->diagnostics);
        for (uint32_t i = 0; i < scene->diagnostics.count; i++) {
            const char *command = scene->diagnostics.items[i].command;
            if (command[0] == '\0') continue;
            bool is_kubectl = strncmp(command, "kubectl ", strlen("kubectl ")) == 0;
            assert_int_equal(is_kubectl, kind == PLATFORM_KUBERNETES);
            if (!is_kubectl && kind != PLATFORM_SYSTEMD) assert_null(strstr(command, "ctl "));
        }
    }
}

TEST(test_an_invalid_name_is_in_no_command)
{
    struct scene *scene = scene_new(4);
    scene->members[3] = (struct configured_member){.id = 0xabc, .node_id = "x;reboot", .role = MEMBER_LEARNER};
    scene->reports[3].certificate_days = 1;
    diagnostics_evaluate(&scene->cluster, &scene->diagnostics);
    assert_int_equal(scene->diagnostics.count, 2);
    assert_string_equal(scene->diagnostics.items[0].command, "");
    assert_string_equal(scene->diagnostics.items[1].command, "coracle member promote 0000000000000abc");
}

static const struct diagnostic *find_scale_advice(struct scene *scene)
{
    diagnostics_evaluate(&scene->cluster, &scene->diagnostics);
    for (uint32_t i = 0; i < scene->diagnostics.count; i++) {
        if (strstr(scene->diagnostics.items[i].command, " scale ") != NULL) return &scene->diagnostics.items[i];
    }
    return NULL;
}

TEST(test_a_stateful_set_that_was_scaled_down)
{
    static const char command[] = "kubectl -n shop scale statefulset node --replicas=5";
    struct scene *scene = scene_new(5);
    scene->cluster.platform = (struct platform){PLATFORM_KUBERNETES, .k8s_namespace = "shop"};
    snprintf(scene->members[4].node_id, sizeof scene->members[4].node_id, "node-0");
    lose(scene, 1);
    assert_null(find_scale_advice(scene));

    lose(scene, 3); /* node-4 */
    assert_string_equal(find_scale_advice(scene)->command, command);
    assert_int_equal(find_scale_advice(scene)->level, DIAGNOSTIC_WARNING);
    lose(scene, 2);
    scene->cluster.has_leader = false;
    assert_string_equal(find_scale_advice(scene)->command, command);
    assert_int_equal(find_scale_advice(scene)->level, DIAGNOSTIC_BAD);

    scene->cluster.platform.kind = PLATFORM_SYSTEMD;
    assert_null(find_scale_advice(scene));

    /* The last pod runs, as the successor of its old member. */
    scene->cluster.platform.kind = PLATFORM_KUBERNETES;
    snprintf(scene->members[0].node_id, sizeof scene->members[0].node_id, "node-4");
    assert_null(find_scale_advice(scene));
}

static void assert_action(struct scene *scene, const char *beginning)
{
    diagnostics_evaluate(&scene->cluster, &scene->diagnostics);
    assert_memory_equal(scene->diagnostics.items[0].why, beginning, strlen(beginning));
}

TEST(test_a_slow_member_is_named_once_with_what_was_done)
{
    struct scene *scene = scene_new(3);
    struct slow_member *slow = &scene->cluster.members[1].slow;
    slow->verdict = (struct health_verdict){HEALTH_DISK, 210 * TIME_NS_PER_MS, 2 * TIME_NS_PER_MS};
    scene->reports[1].log_sync_us = 210000;
    assert_diagnostic(scene, "All 3 members serve. 1 of them is slow.", DIAGNOSTIC_WARNING,
                      "node-2's disk takes 210 ms for a sync; the others take 2 ms");
    assert_int_equal(scene->diagnostics.count, 1);
    assert_ptr_equal(scene->diagnostics.items[0].members[0].state, &scene->cluster.members[1]);

    slow->hold = HOLD_DISABLED;
    assert_action(scene, "Nothing is done about it, because avoid_slow_members is off.");
    slow->hold = HOLD_NO_QUORUM;
    assert_action(scene, "Nothing is done about it, because the healthy members are no majority");
    slow->sheds = true;
    assert_action(scene, "The other members don't wait for it, and clients");
    slow->lost_leadership = true;
    assert_action(scene, "Leadership has moved away from it. The other members");

    scene->reports[1].staying_returned = 3;
    diagnostics_evaluate(&scene->cluster, &scene->diagnostics);
    assert_string_equal(scene->diagnostics.items[1].what, "Some clients stay on the slow node-2");
    assert_non_null(strstr(scene->diagnostics.items[1].why, "return after each rejection: 3;"));

    slow->hanging = 12 * TIME_NS_PER_S;
    assert_diagnostic(scene, "All 3 members serve. 1 of them is slow.", DIAGNOSTIC_WARNING,
                      "node-2's disk hasn't finished a write for 12 s; the others take 2 ms");
}

TEST(test_an_unavailable_member_does_not_count_as_serving)
{
    struct scene *scene = scene_new(3);
    scene->reports[2].is_unavailable = 1;
    assert_diagnostic(scene, "3 of 3 members are up, but 1 of them can't serve.", DIAGNOSTIC_WARNING,
                      "node-3 can't serve, and rejects requests");
}

TEST(test_a_missing_link_between_two_other_voters)
{
    struct scene *scene = scene_new(3);
    scene->reports[1].missing_links = 1u << 2; /* node-3 has just started */
    diagnostics_evaluate(&scene->cluster, &scene->diagnostics);
    assert_int_equal(scene->diagnostics.count, 0);

    scene->reports[2].missing_links = 1u << 1;
    diagnostics_evaluate(&scene->cluster, &scene->diagnostics);
    assert_int_equal(scene->diagnostics.count, 1);
    assert_int_equal(scene->diagnostics.level, DIAGNOSTIC_WARNING);
    assert_string_equal(scene->diagnostics.items[0].what, "node-2 and node-3 have no connection to each other");
}

TEST(test_a_heavy_client_is_one_note_and_is_named_only_to_root)
{
    struct scene *scene = scene_new(3);
    const struct diagnostic *first = &scene->diagnostics.items[0];
    for (int i = 1; i < 3; i++)
        scene->reports[i].clients[REPORTED_HEAVY] = (struct reported_client){90, LOAD_LIST_ALL, 0, "10.0.0.5", "curl"};
    assert_diagnostic(scene, "All 3 members serve.", DIAGNOSTIC_NOTE,
                      "A client (only root sees which) causes most of the load on node-2 (90 %) and node-3 (90 %)");
    assert_string_equal(first->command, "coracle top");

    scene->cluster.users = &(struct users){0};
    assert_diagnostic(scene, "All 3 members serve.", DIAGNOSTIC_NOTE,
                      "The client at 10.0.0.5 (curl) causes most of the load on node-2 (90 %) and node-3 (90 %)");
    assert_int_equal(scene->diagnostics.count, 1);
    assert_non_null(strstr(first->why, "paginate"));
    assert_string_equal(first->command, "coracle top --client=10.0.0.5");
}

TEST(test_a_hostile_report_about_a_client)
{
    struct scene *scene = scene_new(3);
    struct buffer encoded = {0};
    scene->cluster.users = &(struct users){0};
    scene->reports[1].clients[REPORTED_REJECTED] = (struct reported_client){12, LIMIT_COST, 7, "a;b", "\033[2J"};
    scene->reports[2].clients[REPORTED_REJECTED] = (struct reported_client){.amount = 12, .cause = LIMIT_COUNT};
    member_report_encode(&scene->reports[1], &encoded);
    assert_true(member_report_decode(buffer_bytes(&encoded), &scene->reports[1]));
    assert_diagnostic(scene, "All 3 members serve.", DIAGNOSTIC_WARNING,
                      "The client at a;b (?[2J) is being rejected by node-2 (12 rejections)");
    assert_string_equal(scene->diagnostics.items[0].command, "coracle top");
    assert_int_equal(scene->diagnostics.count, 1);
    buffer_free(&encoded);
}

TEST(test_reports)
{
    struct member_report report, read;
    memset(&report, 0xff, sizeof report); /* the longest one, within the range of each field */
    report.is_recovering = report.is_disk_full = report.is_memory_full = report.has_other_secret = 1;
    report.serves_as_learner = report.requires_auth = report.is_unavailable = report.lost_leadership = report.sheds = 1;
    report.slow_cause = report.slow_hold = report.audit_level = report.exposed_ports = report.unguarded_ports = 127;
    report.staying_returned = report.staying_unchecked = report.staying_other = report.priority = UINT32_MAX;
    report.lacks_files = report.lacks_inodes = report.is_in_memory = 1;
    report.certificate_days = 10000 * 366; /* X.509 has no date after the year 9999 */
    report.early_bound = report.login_need = 127;
    report.missing_links = (1u << MEMBERS_MAX) - 1;
    report.slow_time_ns = report.slow_reference_ns = HEALTH_DOWN;
    for (int role = 0; role < REPORTED_ROLE_COUNT; role++)
        report.clients[role].host[LOAD_NAME_BYTES - 1] = report.clients[role].program[LOAD_NAME_BYTES - 1] = '\0';
    struct buffer out = {0};
    member_report_encode(&report, &out);
    assert_true(out.size <= PEER_REPORT_BYTES_MAX);
    assert_true(member_report_decode(buffer_bytes(&out), &read));
    memset(report.clients, 0, sizeof report.clients); /* they give way */
    assert_memory_equal(&report, &read, sizeof report);
    for (size_t size = 0; size < out.size; size++) member_report_decode(bytes_of(out.data, size), &read);
    assert_false(member_report_decode(bytes_of(out.data, out.size - 1), &read));
    buffer_free(&out);
}
