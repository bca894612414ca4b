/*
 * Functions that all callers of the etcd interface share: the end of a range, and the revision from which a watch
 * continues.
 */

#include "../unit.h"
#include "base/types.h"
#include "client/methods.h"
#include "store/store_request.h"

TEST(a_prefix_ends_at_the_next_key_without_it)
{
    static const char *const cases[][2] = {{"a", "b"}, {"a/", "a0"}, {"a\xff", "b"}, {"\xff\xff", ""}, {"", ""}};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct buffer end = {0};
        range_append_prefix_end(bytes_of_string(cases[i][0]), &end);
        /* If no such key exists, a zero byte means all following keys. */
        struct bytes expected = cases[i][1][0] != '\0' ? bytes_of_string(cases[i][1]) : bytes_of("", 1);
        assert_true(bytes_equal(buffer_bytes(&end), expected));
        buffer_free(&end);
    }
}

/* Returns the watch's next revision after a response with this header revision and this last event (0: none). */
static int64_t next(int64_t start, int64_t header_revision, int64_t event_revision, bool created)
{
    Etcdserverpb__ResponseHeader header = ETCDSERVERPB__RESPONSE_HEADER__INIT;
    Etcdserverpb__WatchResponse response = ETCDSERVERPB__WATCH_RESPONSE__INIT;
    Mvccpb__KeyValue kv = MVCCPB__KEY_VALUE__INIT;
    Mvccpb__Event event = MVCCPB__EVENT__INIT, *events[] = {&event};
    header.revision = header_revision;
    kv.mod_revision = event_revision;
    event.kv = &kv;
    response.header = &header;
    response.created = created;
    response.events = events;
    response.n_events = event_revision != 0;
    return client_watch_next(start, &response);
}

TEST(a_watch_resumes_after_its_last_event)
{
    /* A watch from the current revision on: the store is at revision 100. */
    int64_t at = next(0, 100, 0, true);
    assert_int_equal(at, 101);
    assert_int_equal(next(at, 107, 103, false), 104);
    /* A watch from revision 5 on, which is far behind. The header's revision counts as progress only if the watch has
       caught up. */
    at = next(5, 100, 0, true);
    assert_int_equal(at, 5);
    at = next(at, 100, 20, false);
    assert_int_equal(at, 21);
    assert_int_equal(next(at, 100, 0, false), 101);
}
