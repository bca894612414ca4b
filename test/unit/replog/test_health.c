/* The judgment of replog/core/health.h. Each test describes a cluster, and says who is slow and what follows. */

#include "../unit.h"
#include "replog/core/health_statement.h"

#define MS TIME_NS_PER_MS
enum { A, B, C, D, E };
#define SET(member) (1u << (member))

static struct configuration members;
static struct health_report reports[MEMBERS_MAX], long_reports[MEMBERS_MAX];

static struct health_figure steady(time_ns time)
{
    return (struct health_figure){time, time};
}

static void set_link(uint32_t one, uint32_t other, time_ns time)
{
    reports[one].links[other] = reports[other].links[one] = steady(time);
}

static void set_links(uint32_t member, time_ns time)
{
    for (uint32_t i = 0; i < members.count; i++) set_link(member, i, time);
}

/* All links take 1 ms, and all disks 2 ms. */
static void begin(uint32_t count)
{
    members = (struct configuration){.count = count};
    for (uint32_t i = 0; i < count; i++) {
        members.items[i] = (struct configured_member){.id = i + 1, .role = MEMBER_VOTER};
        reports[i] = (struct health_report){.is_settled = true, .is_fresh = true, .disk = steady(2 * MS)};
    }
    for (uint32_t i = 0; i < count; i++) set_links(i, MS);
    memcpy(long_reports, reports, sizeof reports);
}

/* A leads. */
static struct health_judgment expect(member_set slow, member_set successors)
{
    struct health_judgment judgment = health_judge(&members, A, reports, long_reports);
    assert_int_equal(judgment.slow, slow);
    assert_int_equal(judgment.successors, successors);
    return judgment;
}

TEST(a_fault_counts_after_two_seconds_and_a_hiccup_never)
{
    struct health_window window = {0};
    for (time_ns now = 0; now < 10000 * MS; now += 100 * MS) {
        health_window_add(&window, now, now >= 5000 * MS && now < 6400 * MS ? 900 * MS : MS);
        assert_true(health_window_figure(&window, HEALTH_SHORT).usual <= MS);
    }
    for (time_ns now = 10000 * MS; now < 13000 * MS; now += 100 * MS) {
        health_window_add(&window, now, now % (500 * MS) == 0 ? 200 * MS : MS); /* one stall in each period */
        struct health_figure figure = health_window_figure(&window, HEALTH_SHORT);
        assert_int_equal(figure.high, now >= 10500 * MS ? 200 * MS : MS);
        assert_int_equal(figure.usual, now >= 11500 * MS ? 200 * MS : MS);
    }

    /* A process that was paused has no measurements for that time. */
    health_window_add(&window, 60000 * MS, 47000 * MS);
    assert_int_equal(health_window_figure(&window, HEALTH_SHORT).usual, 47000 * MS);
}

TEST(a_member_that_is_busy_with_clients_is_not_slow)
{
    for (uint32_t busy = A; busy <= B; busy++) {
        begin(3);
        set_links(busy, 80 * MS);
        reports[busy].load = 15 * MS;
        expect(0, 0);
        set_links(busy, 200 * MS); /* more than its load explains */
        expect(SET(busy), busy == A ? SET(B) | SET(C) : 0);
    }
}

/* Each character is half a second: 1 ms for a dot, and 100 ms times a digit. */
static time_ns usual_of_long_span(const char *peaks)
{
    struct health_window window = {0};
    for (time_ns i = 0; peaks[i] != 0; i++)
        health_window_add(&window, i * HEALTH_PEAK_PERIOD, peaks[i] == '.' ? MS : (peaks[i] - '0') * 100 * MS);
    return health_window_figure(&window, HEALTH_LONG).usual;
}

TEST(a_fault_that_comes_and_goes_counts_at_its_third_burst)
{
    assert_int_equal(usual_of_long_span("..44......44......4"), 0);
    assert_int_equal(usual_of_long_span("..44......99......45"), 400 * MS);
    assert_int_equal(usual_of_long_span("..44.................44.................44"), 400 * MS);
    assert_int_equal(usual_of_long_span("..44.................44.................44."), 0);
    assert_int_equal(usual_of_long_span("..9...9...9...9...9...9...9...9"), 0); /* hiccups */
    assert_int_equal(usual_of_long_span("..4423442344234423........"), 0);      /* one fault, which is over */
}

TEST(a_member_with_bursts_may_only_succeed_a_leader_that_is_always_slow)
{
    begin(3);
    long_reports[A].links[B] = long_reports[A].links[C] = steady(400 * MS);
    assert_int_equal(expect(0, SET(B) | SET(C)).verdicts[A].cause, HEALTH_NETWORK);
    long_reports[B].disk = steady(400 * MS);
    expect(0, 0);
    set_links(A, 400 * MS);
    expect(SET(A), SET(B) | SET(C));
}

TEST(members_that_are_throttled_in_step_are_no_faster_than_the_third)
{
    begin(3);
    set_links(B, 160 * MS);
    reports[B].pause = steady(80 * MS);
    expect(SET(B), 0);
    reports[A].pause = reports[C].pause = steady(80 * MS);
    expect(0, 0);
    reports[B].pause = steady(20 * MS); /* its own timer has seen little of its pauses */
    expect(0, 0);
    set_links(B, 400 * MS); /* more than the pauses explain */
    expect(SET(B), 0);
}

TEST(a_slow_leader_gives_way)
{
    begin(3);
    expect(0, 0);
    set_links(A, 200 * MS);
    assert_int_equal(expect(SET(A), SET(B) | SET(C)).verdicts[A].cause, HEALTH_NETWORK);
    reports[A].pause = steady(150 * MS);
    reports[A].is_fresh = false; /* the followers' measurements are enough */
    assert_int_equal(expect(SET(A), SET(B) | SET(C)).verdicts[A].cause, HEALTH_CPU);

    begin(3);
    reports[A].disk = steady(210 * MS);
    struct health_verdict verdict = expect(SET(A), SET(B) | SET(C)).verdicts[A];
    struct buffer text = {0};
    health_describe("node-1", &verdict, 0, &text);
    assert_string_equal(buffer_string(&text), "node-1's disk takes 210 ms for a sync; the others take 2 ms");
    buffer_clear(&text);
    health_describe("node-1", &verdict, 75000 * MS, &text);
    assert_string_equal(buffer_string(&text), "node-1's disk hasn't finished a write for 75 s; the others take 2 ms");
    buffer_free(&text);
}

TEST(a_leader_is_judged_by_its_commits)
{
    begin(3);
    reports[A].lag = steady(3000 * MS);
    assert_int_equal(expect(SET(A), SET(B) | SET(C)).verdicts[A].cause, HEALTH_LAG);
    reports[B].disk = reports[C].disk = steady(3000 * MS); /* then no other leader would commit, either */
    expect(0, 0);
}

TEST(nothing_moves_if_all_are_slow_alike)
{
    begin(3);
    for (uint32_t i = 0; i < 3; i++) {
        set_links(i, 200 * MS);
        reports[i].disk = reports[i].lag = steady(2000 * MS);
    }
    expect(0, 0);

    /* The fault has reached A a second before the others. */
    reports[B].disk.usual = reports[C].disk.usual = 2 * MS;
    reports[B].links[C].usual = reports[C].links[B].usual = MS;
    expect(0, 0);
}

TEST(zones_learners_witnesses_and_new_members_are_normal)
{
    begin(3);
    set_links(A, 20 * MS);
    expect(0, 0);

    begin(4);
    members.items[D].role = MEMBER_LEARNER;
    set_links(D, 300 * MS);
    reports[D].disk = steady(900 * MS);
    expect(0, 0);

    begin(3);
    members.items[C].witness = true;
    set_links(C, 80 * MS);
    expect(0, 0);
    set_link(A, B, 900 * MS); /* the witness is a reference, but never a successor */
    set_link(A, C, 900 * MS);
    expect(SET(A), SET(B));

    begin(3);
    reports[B].is_settled = false;
    reports[B].lag = steady(9000 * MS);
    expect(0, 0);
}

TEST(a_slow_leader_stays_if_the_others_are_no_quorum)
{
    begin(3);
    set_links(A, 200 * MS);
    reports[C].disk = steady(900 * MS);
    expect(SET(A) | SET(C), 0);

    begin(3);
    set_links(A, 200 * MS);
    set_links(C, HEALTH_DOWN);
    reports[C].is_fresh = false;
    expect(SET(C), 0);
}

TEST(the_member_that_reaches_both_others_leads)
{
    begin(3);
    set_link(A, C, HEALTH_DOWN);
    reports[C].silence = 3000 * MS;
    expect(SET(C), SET(B)); /* C's reports still arrive if only large packets from A are lost */
    reports[C].is_fresh = false;
    expect(SET(C), SET(B));
    reports[B].links[C].high = 300 * MS; /* that link isn't proven */
    expect(SET(C), 0);

    /* B leads now. Neither of the others may have the leadership back, whatever its priority. */
    begin(3);
    set_link(A, C, HEALTH_DOWN);
    struct health_judgment judgment = health_judge(&members, B, reports, long_reports);
    assert_int_equal(judgment.slow | judgment.successors, 0);
    assert_int_equal(judgment.unfit, SET(A) | SET(C));
}

TEST(a_healthy_leader_stays_unless_a_link_has_been_broken_and_still_is)
{
    /* The figures still show that the link was down, but echoes arrive again. */
    begin(3);
    set_link(A, C, HEALTH_DOWN);
    expect(SET(C), 0);

    /* A slow link stalls once. */
    begin(3);
    set_link(A, C, 40 * MS);
    reports[C].silence = 1500 * MS;
    reports[C].is_fresh = false;
    expect(SET(C), 0);
}

TEST(at_most_a_minority_sheds)
{
    begin(5);
    set_links(D, 200 * MS);
    reports[E].disk = steady(900 * MS);
    expect(SET(D) | SET(E), 0);

    for (member_set present = SET(A); present < 32; present += 2) {
        for (member_set slow = 0; slow < 32; slow++) {
            for (member_set recently_slow = 0; recently_slow < 32; recently_slow++) {
                member_set shedders = health_choose_shedders(&members, A, present, slow, recently_slow);
                assert_int_equal(shedders & ~((slow | recently_slow) & ~SET(A)), 0);
                assert_true(shedders == 0 || configuration_is_quorum(&members, present & ~shedders));
            }
        }
    }
    assert_int_equal(health_choose_shedders(&members, A, 31, SET(D) | SET(E), SET(B)), SET(D) | SET(E));
}

TEST(an_idle_link_is_loaded_until_it_has_shown_to_be_no_better)
{
    begin(3);
    assert_false(health_link_needs_load(&members, A, reports, B, C, MS));
    set_links(A, 400 * MS);
    assert_true(health_link_needs_load(&members, A, reports, B, C, 150 * MS));
    assert_false(health_link_needs_load(&members, A, reports, B, C, 200 * MS));
    assert_false(health_link_needs_load(&members, A, reports, B, A, MS));

    set_link(A, B, MS); /* now only C is in question, and leadership stays, unless that link is broken */
    assert_false(health_link_needs_load(&members, A, reports, B, C, MS));
    set_link(A, C, 600 * MS);
    assert_true(health_link_needs_load(&members, A, reports, B, C, MS));
    assert_false(health_link_needs_load(&members, A, reports, B, C, 50 * MS));
}

TEST(a_statement_survives_its_encoding)
{
    struct health_statement sent = {.is_settled = true,
                                    .penalties = PENALTY_FULL_DISK,
                                    .against = 7,
                                    .hanging = TIME_NS_NEVER,
                                    .link_count = 1},
                            read;
    sent.disk[HEALTH_SHORT] = (struct health_figure){2 * MS, 3 * MS};
    sent.links[0] = (struct stated_link){.id = 9, .time = {steady(HEALTH_DOWN), steady(MS)}, .must_shed = true};
    struct buffer bytes = {0};
    health_statement_encode(&sent, &bytes);
    for (size_t size = 0; size < bytes.size; size++)
        assert_false(health_statement_decode(bytes_of(bytes.data, size), &read));

    buffer_append_string(&bytes, "a later release's fields");
    assert_true(health_statement_decode(buffer_bytes(&bytes), &read));
    assert_true(read.is_settled && !read.sheds && read.against == 7 && read.hanging == HEALTH_DOWN);
    assert_true(read.disk[HEALTH_SHORT].usual == 2 * MS && read.disk[HEALTH_SHORT].high == 3 * MS &&
                read.link_count == 1);
    assert_true(read.links[0].id == 9 && read.links[0].time[HEALTH_SHORT].usual == HEALTH_DOWN &&
                read.links[0].must_shed);
    assert_true(read.penalties == PENALTY_FULL_DISK && read.links[0].time[HEALTH_LONG].high == MS);
    buffer_free(&bytes);
}
