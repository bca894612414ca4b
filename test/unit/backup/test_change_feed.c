/* What the feed does if an etcd member dies during a watch. test/sim/archive tests the rest of it. */
#include "../unit.h"
#include "backup/archive/change_feed.h"

enum { CLUSTER_ID = 7, ARCHIVED_REVISION = 100 };

static struct change_feed feed;

static void resume(void)
{
    feed = (struct change_feed){.limits = feed_limits_for_memory(256u << 20)};
    change_feed_reset(&feed, FEED_RESUME,
                      &(struct archive_position){.cluster_id = CLUSTER_ID, .revision = ARCHIVED_REVISION});
}

/* Opens a watch that is this many revisions behind, and lets the member confirm it. */
static void open_watch(uint64_t backlog)
{
    change_feed_end_poll(&feed, change_feed_begin_poll(&feed, 1), CLUSTER_ID, ARCHIVED_REVISION + backlog, 0);
    change_feed_begin_watch(&feed);
    assert_int_equal(change_feed_handle_response(&feed, bytes_of("\x18\x01", 2), 1), FEED_WATCH_CONTINUES);
}

static bool gives_up_when_the_member_dies(void)
{
    change_feed_handle_lost_etcd_member(&feed);
    bool gives_up = feed.status.state == FEED_TOO_LARGE;
    change_feed_free(&feed);
    return gives_up;
}

TEST(a_few_missed_revisions_are_requested_from_the_next_member)
{
    resume();
    open_watch(63);
    assert_false(gives_up_when_the_member_dies());
}

TEST(a_backlog_is_not_requested_from_the_next_member)
{
    resume();
    open_watch(64);
    assert_true(gives_up_when_the_member_dies());
}

TEST(neither_is_a_backlog_that_was_requested_again_without_fragments)
{
    resume();
    open_watch(1000);
    change_feed_handle_slow_fragment(&feed);
    change_feed_end_watch(&feed);

    open_watch(1000);
    assert_false(feed.has_fragments);
    assert_true(gives_up_when_the_member_dies());
}
