#include "replog/raft/peer_message.h"

#include "../unit.h"
#include "base/mem.h"

TEST(names_are_known_and_different)
{
    for (unsigned a = PEER_PREVOTE; a < PEER_MESSAGE_TYPE_END; a++) {
        const char *name = peer_message_type_name((enum peer_message_type)a);
        assert_string_not_equal(name, "unknown");
        for (unsigned b = PEER_PREVOTE; b < a; b++) {
            assert_string_not_equal(name, peer_message_type_name((enum peer_message_type)b));
        }
    }
    assert_string_equal(peer_message_type_name((enum peer_message_type)0), "unknown");
    assert_string_equal(peer_message_type_name(PEER_MESSAGE_TYPE_END), "unknown");
    assert_string_equal(peer_message_type_name((enum peer_message_type)1000000), "unknown");
}

TEST(release_drops_the_entries)
{
    struct entry *entry = entry_new(ENTRY_COMMAND, 10);
    struct peer_message append = {.type = PEER_APPEND,
                                  .append = {.entries = mem_alloc(sizeof(struct entry *)), .entry_count = 1}};
    append.append.entries[0] = entry_ref(entry);
    struct peer_message forward = {.type = PEER_FORWARD, .forward = {.entry = entry_ref(entry)}};

    for (int i = 0; i < 2; i++) { /* the second time, nothing is left to release */
        peer_message_release(&append);
        peer_message_release(&forward);
        assert_int_equal(entry->refs, 1);
    }
    assert_null(append.append.entries);
    assert_int_equal(append.append.entry_count, 0);
    entry_unref(entry);
}
