#include "replog/recovery/recover_request.h"

#include "../unit.h"

TEST(test_a_request_with_any_byte_changed_or_missing_is_rejected)
{
    struct recover_request sent = {1, 2, 3, 4, "node-2,node-3"}, read;
    struct buffer file = {0};
    recover_request_encode(&sent, &file);
    assert_true(recover_request_decode(buffer_bytes(&file), &read));
    assert_true(read.id == 1 && read.cluster_id == 2 && read.incarnation == 3 && read.expires_s == 4);
    assert_string_equal(read.gone, sent.gone);

    for (size_t i = 0; i < file.size; i++) {
        assert_false(recover_request_decode(bytes_of(file.data, i), &read));
        file.data[i] ^= 1;
        assert_false(recover_request_decode(buffer_bytes(&file), &read));
        file.data[i] ^= 1;
    }
    buffer_free(&file);
}

/* Root's command prints the response, and the node's user can write it. */
TEST(test_a_response_cannot_control_a_terminal)
{
    struct recover_response read;
    assert_true(recover_response_decode(bytes_of_string("00000000000000a1 newer_data\nRun it there.\n"), &read));
    assert_true(read.id == 0xa1 && read.state == RECOVER_NEWER_DATA);
    assert_string_equal(read.text, "Run it there.\n");

    assert_false(recover_response_decode(bytes_of_string("00000000000000a1 done\n\033[2J"), &read));
    assert_false(recover_response_decode(bytes_of_string("00000000000000a1 unknown\n"), &read));
    assert_false(recover_response_decode(bytes_of_string("a1 done\n"), &read));
}
