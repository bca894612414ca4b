#include "replog/recovery/recover_mailbox.h"

#include "../unit.h"

TEST(test_a_message_with_any_byte_changed_or_missing_is_rejected)
{
    struct recover_message sent = {1, 2, RECOVER_NEWER_DATA, true, "Run it there.\n"}, read;
    struct buffer slot = {0};
    recover_message_encode(&sent, &slot);
    assert_true(recover_message_decode(buffer_bytes(&slot), &read));

    for (size_t i = 0; i < slot.size; i++) {
        assert_false(recover_message_decode(bytes_of(slot.data, i), &read));
        slot.data[i] ^= 1;
        assert_false(recover_message_decode(buffer_bytes(&slot), &read));
        slot.data[i] ^= 1;
    }
    assert_true(read.id == 1 && read.challenge == 2 && read.state == RECOVER_NEWER_DATA && read.is_dry_run);
    assert_string_equal(read.text, sent.text);
    buffer_free(&slot);
}

/* Root's command prints the response, and the node's user can write it. */
TEST(test_a_response_cannot_control_a_terminal_or_have_an_unknown_state)
{
    struct recover_message bad[] = {{.text = "\033[2J"}, {.state = RECOVER_NEEDS_RESTORE + 1}}, read;
    for (size_t i = 0; i < ARRAY_COUNT(bad); i++) {
        struct buffer slot = {0};
        recover_message_encode(&bad[i], &slot);
        assert_false(recover_message_decode(buffer_bytes(&slot), &read));
        buffer_free(&slot);
    }
}
