/* The snapshot store: sending a snapshot to a peer, and receiving one from a leader. */
#include "transfer_fixture.h"

#include "../quick.h"

TEST(test_sends_and_installs)
{
    static const size_t sizes[] = {0, 100, 256 * KIB, 3 * MIB + 5};
    for (uint64_t seed = 1; seed <= 20; seed++) {
        start_both(seed);
        for (raft_index i = 0; i < ARRAY_COUNT(sizes); i++) {
            make(&a, 50 + i, sizes[i]);
            uint64_t before = a.data_bytes_sent;
            snapshot_store_send(a.handler, FOLLOWER, TERM);
            snapshot_store_send(a.handler, FOLLOWER, TERM); /* has no effect */
            run_both();
            assert_int_equal(a.sent_count, i + 1);
            assert_int_equal(a.sent_index, 50 + i);
            assert_int_equal(b.received_count, i + 1);
            assert_int_equal(a.data_bytes_sent - before, snapshot_store_current(a.handler)->size_bytes);
            assert_state(&b, 50 + i);
            assert_int_equal(snapshot_store_current(b.handler)->index, 50 + i);
            assert_int_equal(disk_fixture_count(&b.disk_fixture, DIRECTORY, ""), 2);
            assert_true(snapshot_store_idle(a.handler) && snapshot_store_idle(b.handler));
        }
        node_restart(&b, true);
        assert_int_equal(recover(&b), ERR_OK);
        assert_int_equal(applied(&b), 53);
        assert_int_equal(a.rejected_count, 0);
        free_both();
    }
}

static void lose_one(struct node *from)
{
    struct mail *mail = take_mail(from);
    if (mail != NULL) free_mail(mail);
}

/* Each of the first messages in either direction is lost, while the connection stays. */
TEST(test_what_got_lost_is_sent_again)
{
    for (unsigned losing = 0; losing < 12; losing++) {
        start_both(losing + 1);
        make(&a, 50, losing % 2 == 0 ? 100 : 2 * MIB);
        snapshot_store_send(a.handler, FOLLOWER, TERM);
        for (unsigned i = 0; a.sent_count == 0 && i < 200; i++) {
            disk_fixture_run(&a.disk_fixture);
            if (i == losing / 4 && losing / 2 % 2 == 0) lose_one(&a);
            deliver_one(&a, &b);
            disk_fixture_run(&b.disk_fixture);
            if (b.received_count > b.installed_count) install(&b);
            if (i == losing / 4 && losing / 2 % 2 == 1) lose_one(&b);
            deliver_one(&b, &a);
        }
        uint64_t before = a.data_bytes_sent;
        for (unsigned i = 0; a.sent_count == 0 && i < SNAPSHOT_SEND_RETRY_HEARTBEATS; i++) {
            assert_int_equal(a.data_bytes_sent, before);
            snapshot_store_send(a.handler, FOLLOWER, TERM);
        }
        run_both();
        assert_int_equal(a.sent_count, 1);
        assert_int_equal(b.installed_count, 1);
        assert_state(&b, 50);
        free_both();
    }
}

/* Each read waits behind the WAL's writes for longer than the leader waits for a response. */
TEST(test_the_leaders_disk_is_slow)
{
    start_both(1);
    make(&a, 50, 600 * KIB);
    for (unsigned reads = 0; reads < 10 && a.sent_count == 0; reads++) {
        for (unsigned i = 0; i < 2 * SNAPSHOT_SEND_RETRY_HEARTBEATS; i++)
            snapshot_store_send(a.handler, FOLLOWER, TERM);
        disk_fixture_run_one(&a.disk_fixture);
        while (deliver_one(&a, &b)) continue;
        disk_fixture_run(&b.disk_fixture);
        if (b.received_count > b.installed_count) install(&b);
        while (deliver_one(&b, &a)) continue;
    }
    assert_int_equal(a.sent_count, 1);
    assert_state(&b, 50);
    free_both();
}

/* A slow peer delays no other peer, and at most one window of data is in flight to it. */
TEST(test_the_window)
{
    start_both(1);
    make(&a, 50, 5 * MIB);
    snapshot_store_send(a.handler, FOLLOWER, TERM);
    disk_fixture_run(&a.disk_fixture);
    assert_int_equal(mail_count(&a), 1); /* the leader first queries the peer's progress */
    while (b.received_count == 0) {
        disk_fixture_run(&a.disk_fixture);
        uint64_t in_flight = 0;
        for (const struct mail *mail = a.outbox; mail != NULL; mail = mail->next)
            in_flight += peer_message_payload_bytes(&mail->message);
        assert_true(in_flight <= SNAPSHOT_SEND_WINDOW);
        if (a.data_bytes_sent > 2 * MIB && a.data_bytes_sent < 4 * MIB) {
            assert_int_equal(mail_count(&a), SNAPSHOT_SEND_WINDOW / SNAPSHOT_SEND_BYTES);
        }
        /* The last response is only sent after the snapshot was installed. */
        while (deliver_one(&a, &b)) continue;
        disk_fixture_run(&b.disk_fixture);
        while (deliver_one(&b, &a)) continue;
        assert_int_equal(a.sent_count, 0);
    }
    install(&b);
    run_both();
    assert_int_equal(a.sent_count, 1);
    free_both();
}

TEST(test_six_peers_at_once)
{
    start(&a, LEADER, 1);
    make(&a, 50, 2 * MIB);
    static struct node peers[MEMBERS_MAX - 1];
    for (unsigned i = 0; i < ARRAY_COUNT(peers); i++) start(&peers[i], 10 + i, 100 + i);
    for (unsigned round = 0; round < 2; round++) {
        for (unsigned i = 0; i < ARRAY_COUNT(peers); i++) snapshot_store_send(a.handler, peers[i].self, TERM);
        unsigned done = 0;
        while (done < ARRAY_COUNT(peers)) {
            disk_fixture_run_one(&a.disk_fixture);
            struct mail *mail = take_mail(&a);
            for (unsigned i = 0; i < ARRAY_COUNT(peers); i++) {
                struct node *peer = &peers[i];
                if (mail != NULL && mail->message.to == peer->self) give(peer, &mail->message);
                if (random_chance(&a.random, 200 + 100 * i))
                    disk_fixture_run_one(&peer->disk_fixture); /* some peers are slow */
                if (peer->received_count > peer->installed_count) {
                    install(peer);
                    done++;
                }
                deliver_one(peer, &a);
            }
            if (mail != NULL) free_mail(mail);
        }
        for (unsigned i = 0; i < ARRAY_COUNT(peers); i++) {
            while (deliver_one(&peers[i], &a)) continue;
            disk_fixture_run(&peers[i].disk_fixture);
        }
        disk_fixture_run(&a.disk_fixture);
        assert_int_equal(a.sent_count, (round + 1) * ARRAY_COUNT(peers));
        if (round == 0) make(&a, 60, MIB);
    }
    for (unsigned i = 0; i < ARRAY_COUNT(peers); i++) {
        assert_state(&peers[i], 60);
        node_free(&peers[i]);
    }
    node_free(&a);
}

/* After a lost connection, the transfer continues. After a restart of the follower, it starts again. */
TEST(test_resumes)
{
    for (uint64_t seed = 1; seed <= 60; seed += quick_step(5)) {
        start_both(seed);
        make(&a, 50, 3 * MIB);
        uint64_t size = snapshot_store_current(a.handler)->size_bytes;
        unsigned cuts = 0;
        bool lost_all = false;
        snapshot_store_send(a.handler, FOLLOWER, TERM);
        while (a.sent_count == 0) {
            for (uint64_t i = random_below(&a.random, 60); i > 0; i--) {
                disk_fixture_run_one(&a.disk_fixture);
                disk_fixture_run_one(&b.disk_fixture);
                deliver_one(&a, &b);
                deliver_one(&b, &a);
                if (b.received_count > b.installed_count) install(&b);
            }
            if (a.sent_count > 0) break;
            if (cuts++ >= 4) {
                run_both();
                break;
            }
            snapshot_store_peer_lost(a.handler, FOLLOWER);
            drop_mail(&a);
            drop_mail(&b);
            if (!lost_all && seed % 3 == 0 && b.received_count == 0) {
                node_restart(&b, true);
                assert_int_equal(recover(&b), ERR_OK);
                lost_all = true;
            }
            if (random_chance(&a.random, 500)) disk_fixture_run(&a.disk_fixture);
            if (random_chance(&a.random, 500)) disk_fixture_run(&b.disk_fixture);
            if (b.received_count > b.installed_count) install(&b);
            snapshot_store_send(a.handler, FOLLOWER, TERM);
        }
        assert_int_equal(a.sent_count, 1);
        /* After a restart, the follower may find the complete file, which wasn't installed yet. */
        if (!lost_all) assert_int_equal(b.received_count, 1);
        assert_state(&b, 50);
        /* After each interruption, at most one window and the initial query are sent again. */
        if (!lost_all) assert_true(a.data_bytes_sent <= size + cuts * (SNAPSHOT_SEND_WINDOW + SNAPSHOT_SEND_BYTES));
        free_both();
    }
}

static void chunk(struct node *node, raft_index index, uint64_t offset, uint64_t total, const uint8_t *data,
                  size_t size)
{
    struct peer_message message = {
        .type = PEER_SNAPSHOT,
        .from = LEADER,
        .to = node->self,
        .term = TERM,
        .snapshot = {
            .last_index = index, .last_term = 3, .size_bytes = total, .offset = offset, .data = bytes_of(data, size)}};
    snapshot_store_receive(node->handler, node->replog, &message);
}

static void expect_reply(struct node *node, raft_index index, uint64_t offset, bool rejected, enum error reason)
{
    struct mail *mail = take_mail(node);
    assert_non_null(mail);
    assert_int_equal(mail->message.type, PEER_SNAPSHOT_REPLY);
    assert_int_equal(mail->message.to, LEADER);
    assert_int_equal(mail->message.term, TERM);
    assert_int_equal(mail->message.snapshot_reply.last_index, index);
    assert_int_equal(mail->message.snapshot_reply.received_bytes, offset);
    assert_int_equal(mail->message.snapshot_reply.rejected, rejected);
    assert_int_equal(mail->message.snapshot_reply.reason, reason);
    free_mail(mail);
}

/* Returns the bytes of a snapshot that a leader has made. */
static uint8_t *snapshot_bytes(raft_index index, size_t state_bytes, size_t *size)
{
    make(&a, index, state_bytes);
    *size = (size_t)snapshot_store_current(a.handler)->size_bytes;
    uint8_t *bytes = mem_alloc(*size);
    disk_fixture_read(&a.disk_fixture, current_path(&a), 0, bytes, *size);
    return bytes;
}

TEST(test_responses_of_the_receiver)
{
    start_both(1);
    size_t size, other_size;
    uint8_t *data = snapshot_bytes(50, 300 * KIB, &size);
    uint8_t *other = snapshot_bytes(60, 200 * KIB, &other_size);

    /* Invalid chunks are ignored. */
    chunk(&b, 0, 0, size, data, 10);
    chunk(&b, 50, 0, 0, data, 0);
    chunk(&b, 50, size + 1, size, data, 0);
    chunk(&b, 50, size - 5, size, data, 6);
    assert_null(b.outbox);

    chunk(&b, 50, 100, size, data + 100, 10); /* a gap */
    expect_reply(&b, 50, 0, true, ERR_OK);
    chunk(&b, 50, 0, size, data, 1000);
    assert_null(b.outbox); /* no response before the chunk is written */
    disk_fixture_run(&b.disk_fixture);
    expect_reply(&b, 50, 1000, false, ERR_OK);
    chunk(&b, 50, 0, size, data, 1000); /* a duplicate */
    expect_reply(&b, 50, 1000, false, ERR_OK);
    chunk(&b, 50, 2000, size, data + 2000, 10);
    expect_reply(&b, 50, 1000, true, ERR_OK);
    chunk(&b, 50, 500, size, data + 500, 1000); /* half of it is new */
    disk_fixture_run(&b.disk_fixture);
    expect_reply(&b, 50, 1500, false, ERR_OK);
    assert_null(b.outbox);

    /* Another snapshot replaces this one. */
    chunk(&b, 60, 0, other_size, other, 100);
    assert_null(b.outbox);
    disk_fixture_run(&b.disk_fixture);
    expect_reply(&b, 60, 0, true, ERR_OK);
    assert_int_equal(disk_fixture_count(&b.disk_fixture, DIRECTORY, ".snap"), 0);
    chunk(&b, 60, 0, other_size, other, 100);
    disk_fixture_run(&b.disk_fixture);
    expect_reply(&b, 60, 100, false, ERR_OK);

    /* The same during a write. Two snapshots with the same length can be different. */
    chunk(&b, 60, 100, other_size, other + 100, 100);
    chunk(&b, 50, 0, size, data, size);
    chunk(&b, 50, 0, size, data, size);
    disk_fixture_run(&b.disk_fixture);
    expect_reply(&b, 50, 0, true, ERR_OK);
    chunk(&b, 50, 0, size, data, size);
    while (b.received_count == 0) assert_true(disk_fixture_run_one(&b.disk_fixture));
    /* Before the snapshot is installed, neither the last chunk nor duplicates get a response. */
    chunk(&b, 50, 0, size, data, size);
    assert_null(b.outbox);
    chunk(&b, 60, 0, other_size, other, 100);
    assert_null(b.outbox);
    install(&b);
    expect_reply(&b, 50, size, false, ERR_OK);
    expect_reply(&b, 60, 0, true, ERR_OK);
    assert_null(b.outbox);

    /* An index that is already covered is reported as complete. */
    chunk(&b, 50, 0, size, data, 100);
    expect_reply(&b, 50, size, false, ERR_OK);
    chunk(&b, 40, 0, 777, data, 100);
    expect_reply(&b, 40, 777, false, ERR_OK);
    disk_fixture_run(&b.disk_fixture);
    assert_int_equal(b.received_count, 1);
    assert_state(&b, 50);
    mem_free(data);
    mem_free(other);
    free_both();
}

/* Corruption at any position is noticed when it arrives, and none of the data is kept. */
TEST(test_corruption_in_transit)
{
    start_both(1);
    size_t size;
    uint8_t *data = snapshot_bytes(50, 500 * KIB, &size);
    static const size_t offsets[] = {0, 4, 17, 40, 300, 1000, 250 * KIB};
    for (size_t i = 0; i < ARRAY_COUNT(offsets) + 1; i++) {
        size_t flip_offset = i < ARRAY_COUNT(offsets) ? offsets[i] : size - 1;
        data[flip_offset] ^= 4;
        for (size_t at = 0; at < size && b.outbox == NULL; at += 100 * KIB) {
            chunk(&b, 50, at, size, data + at, size - at < 100 * KIB ? size - at : 100 * KIB);
            disk_fixture_run(&b.disk_fixture);
            struct mail *mail = b.outbox;
            if (mail != NULL && !mail->message.snapshot_reply.rejected) free_mail(take_mail(&b));
        }
        expect_reply(&b, 50, 0, true, ERR_CORRUPT_FILE);
        assert_null(b.outbox);
        assert_int_equal(disk_fixture_count(&b.disk_fixture, DIRECTORY, ""), 0);
        data[flip_offset] ^= 4;
    }
    /* A file that ends too early, one that continues after its end, and one that isn't the announced snapshot. */
    chunk(&b, 50, 0, size - 10, data, size - 10);
    disk_fixture_run(&b.disk_fixture);
    expect_reply(&b, 50, 0, true, ERR_CORRUPT_FILE);
    data = mem_realloc(data, size + 10);
    memset(data + size, 0, 10);
    chunk(&b, 50, 0, size + 10, data, size + 10);
    disk_fixture_run(&b.disk_fixture);
    expect_reply(&b, 50, 0, true, ERR_CORRUPT_FILE);
    chunk(&b, 51, 0, size, data, size);
    disk_fixture_run(&b.disk_fixture);
    expect_reply(&b, 51, 0, true, ERR_CORRUPT_FILE);
    assert_int_equal(b.received_count, 0);
    assert_int_equal(b.failed_count, 0);
    /* Then the correct file. */
    chunk(&b, 50, 0, size, data, size);
    disk_fixture_run(&b.disk_fixture);
    assert_int_equal(b.received_count, 1);
    install(&b);
    assert_state(&b, 50);
    mem_free(data);
    free_both();
}

/* The file is checked again when it is read back. */
TEST(test_corruption_found_by_reading_back)
{
    start_both(1);
    make(&a, 50, 600 * KIB);
    snapshot_store_send(a.handler, FOLLOWER, TERM);
    const char *path = DIRECTORY "/snapshot-0000000000000001.snap";
    while (!disk_fixture_exists(&b.disk_fixture, path) || disk_fixture_size(&b.disk_fixture, path) < 600 * KIB) {
        disk_fixture_run_one(&a.disk_fixture);
        disk_fixture_run_one(&b.disk_fixture);
        deliver_one(&a, &b);
        deliver_one(&b, &a);
    }
    disk_fixture_flip(&b.disk_fixture, path, 400 * KIB, 1);
    run_both();
    assert_int_equal(b.received_count, 0);
    assert_false(b.machine.loading);
    assert_false(replog_current(b.replog)->released);
    assert_int_equal(b.failed_count, 0);
    assert_int_equal(a.rejected_count, 1);
    assert_int_equal(disk_fixture_count(&b.disk_fixture, DIRECTORY, "0001"), 0); /* the leader has the file */
    assert_true(disk_fixture_logged(&b.disk_fixture, path));
    snapshot_store_send(a.handler, FOLLOWER, TERM);
    run_both();
    assert_int_equal(b.received_count, 1);
    assert_int_equal(a.sent_count, 1);
    free_both();
}

/* A corrupt file of the leader never reaches another member's state. */
TEST(test_the_leaders_file_is_corrupt)
{
    start_both(1);
    make(&a, 50, 600 * KIB);
    disk_fixture_flip(&a.disk_fixture, current_path(&a), 300 * KIB, 1);
    snapshot_store_send(a.handler, FOLLOWER, TERM);
    run_both();
    assert_int_equal(a.rejected_count, 1);
    assert_int_equal(a.sent_count, 0);
    assert_int_equal(b.received_count, 0);
    assert_true(disk_fixture_logged(&a.disk_fixture, "peer rejected the snapshot"));
    /* The file is too short, or missing. */
    struct disk_file *file;
    assert_int_equal(disk_open(&a.disk_fixture.disk.disk, current_path(&a), DISK_WRITE, &file), ERR_OK);
    assert_int_equal(disk_truncate(&a.disk_fixture.disk.disk, file, 1000), ERR_OK);
    disk_close(&a.disk_fixture.disk.disk, file);
    snapshot_store_send(a.handler, FOLLOWER, TERM);
    run_both();
    assert_int_equal(a.rejected_count, 2);
    disk_fixture_remove(&a.disk_fixture, current_path(&a));
    snapshot_store_send(a.handler, FOLLOWER, TERM);
    run_both();
    assert_int_equal(a.rejected_count, 3);
    assert_int_equal(a.failed_count, 0);
    free_both();
}

/* Sends the snapshot again, as raft does with each heartbeat, until a peer that rejected is tried again. */
static void resend_snapshot(void)
{
    uint64_t before = a.data_bytes_sent;
    for (unsigned i = 1; i < SNAPSHOT_SEND_RETRY_HEARTBEATS; i++) {
        snapshot_store_send(a.handler, FOLLOWER, TERM);
        run_both();
    }
    assert_int_equal(a.data_bytes_sent, before);
    snapshot_store_send(a.handler, FOLLOWER, TERM);
    run_both();
    assert_true(a.data_bytes_sent > before);
}

/* A state machine that keeps its old state while it loads can reject a snapshot, and continue. */
TEST(test_the_replog_rejects)
{
    start_both(1);
    b.functions.restore.release = NULL;
    make(&a, 50, 600 * KIB);
    static const enum error errors[] = {ERR_BAD_VERSION, ERR_WRONG_CLUSTER, ERR_CORRUPT_FILE, ERR_CORRUPT_FILE};
    for (size_t i = 0; i < ARRAY_COUNT(errors); i++) {
        b.machine.load_error = errors[i];
        if (i == 1 || i == 2) {
            resend_snapshot();
        } else {
            snapshot_store_send(a.handler, FOLLOWER, TERM);
            run_both();
        }
        assert_int_equal(a.rejected_count, i + 1);
        assert_int_equal(b.received_count, 0);
        assert_false(b.machine.loading);
        assert_int_equal(disk_fixture_count(&b.disk_fixture, DIRECTORY, ".snap"), 0);
        assert_int_equal(disk_fixture_count(&b.disk_fixture, DIRECTORY, "metadata"), 0);
    }
    assert_int_equal(disk_fixture_count(&b.disk_fixture, DIRECTORY, "damaged"), 0);
    b.machine.load_error = ERR_OK;
    /* The same snapshot isn't sent a third time, unless the peer has reconnected. */
    uint64_t before = a.data_bytes_sent;
    for (unsigned i = 0; i < 2 * SNAPSHOT_SEND_RETRY_HEARTBEATS; i++) {
        snapshot_store_send(a.handler, FOLLOWER, TERM);
        run_both();
    }
    assert_int_equal(a.data_bytes_sent, before);
    snapshot_store_peer_lost(a.handler, FOLLOWER);
    snapshot_store_send(a.handler, FOLLOWER, TERM);
    run_both();
    assert_int_equal(a.sent_count, 1);
    free_both();
}

/* Sends the leader's snapshot until the follower has begun to release its state. */
static void run_until_released(void)
{
    snapshot_store_send(a.handler, FOLLOWER, TERM);
    while (!replog_current(b.replog)->released) {
        disk_fixture_run(&a.disk_fixture);
        while (deliver_one(&a, &b) || deliver_one(&b, &a)) continue;
        assert_true(disk_fixture_run_one(&b.disk_fixture) || disk_fixture_waiting(&a.disk_fixture) > 0);
    }
}

TEST(test_the_state_is_released_in_steps_before_loading)
{
    start_both(1);
    make(&a, 50, 600 * KIB);
    make(&b, 5, 500 * KIB);
    run_until_released();
    unsigned steps = 1;
    for (; b.machine.state.size > 0; steps++) {
        assert_false(b.machine.loading);
        assert_true(disk_fixture_run_one(&b.disk_fixture));
    }
    assert_true(steps >= 5);
    assert_int_equal(snapshot_store_current(b.handler)->index, 5);
    run_both();
    assert_state(&b, 50);
    assert_false(replog_current(b.replog)->released);
    free_both();
}

/* The log catches up during the transfer. The state stays, and the unvalidated file doesn't become current. */
TEST(test_a_redundant_snapshot_releases_nothing)
{
    start_both(1);
    make(&a, 50, 600 * KIB);
    make(&b, 5, 1000);
    snapshot_store_send(a.handler, FOLLOWER, TERM);
    disk_fixture_run(&a.disk_fixture);
    assert_true(deliver_one(&a, &b));
    set_state(&b, 50, 2000);
    run_both();
    assert_int_equal(a.sent_count, 1);
    assert_int_equal(b.received_count, 0);
    assert_int_equal(b.machine.state.size, 2000);
    assert_false(replog_current(b.replog)->released);
    assert_int_equal(snapshot_store_current(b.handler)->index, 5);
    assert_int_equal(disk_fixture_count(&b.disk_fixture, DIRECTORY, ".snap"), 1);
    free_both();
}

/* Whatever fails after the release, the member stops, and starts again from its old files, with or without a snapshot
   of its own. */
TEST(test_a_failed_load_loses_nothing)
{
    enum { UNKNOWN_CHUNK, INVALID_CHUNK, INVALID_STATE, FLIPPED_BIT, CAUSES };
    for (unsigned i = 0; i < 2 * CAUSES; i++) {
        unsigned cause = i / 2;
        raft_index old = i % 2 == 0 ? 0 : 5;
        start_both(i + 1);
        make(&a, 50, 600 * KIB);
        if (old > 0) make(&b, old, 1000);
        run_until_released();
        enum error load_error = cause == UNKNOWN_CHUNK   ? ERR_BAD_VERSION
                                : cause == INVALID_CHUNK ? ERR_CORRUPT_FILE
                                                         : ERR_OK;
        enum error finish_error = cause == INVALID_STATE ? ERR_CORRUPT_FILE : ERR_OK;
        b.machine.load_error = load_error;
        b.machine.finish_error = finish_error;
        const char *path =
            old > 0 ? DIRECTORY "/snapshot-0000000000000002.snap" : DIRECTORY "/snapshot-0000000000000001.snap";
        if (cause == FLIPPED_BIT) disk_fixture_flip(&b.disk_fixture, path, 400 * KIB, 1);
        run_both();
        assert_int_equal(b.failed_count, 1);
        assert_non_null(strstr(b.text, path));
        assert_int_equal(b.received_count + a.sent_count, 0);

        node_restart(&b, true);
        if (old == 0) { /* the start tries the leader's file, which is rejected again */
            b.machine.load_error = load_error;
            b.machine.finish_error = finish_error;
        }
        assert_int_equal(recover(&b), ERR_OK);
        assert_state(&b, old);
        assert_false(snapshot_store_lost(b.handler)->any);
        free_both();
    }
}

/* A member's first snapshot needs space for the metadata file. Without a state, the member waits for that space. */
TEST(test_disk_full_after_the_release)
{
    start_both(1);
    make(&a, 50, 600 * KIB);
    run_until_released();
    b.disk_fixture.disk.capacity_bytes = 1;
    for (unsigned i = 0; i < 3; i++) {
        run_both();
        snapshot_store_tick(b.handler);
    }
    assert_true(disk_fixture_logged(&b.disk_fixture, "no disk space"));
    assert_int_equal(b.received_count + b.failed_count, 0);
    b.disk_fixture.disk.capacity_bytes = 0;
    run_both();
    assert_state(&b, 50);
    assert_int_equal(a.sent_count, 1);
    free_both();
}

TEST(test_disk_full_at_the_receiver)
{
    start_both(1);
    make(&a, 50, 2 * MIB);
    make(&b, 5, 10 * KIB);
    b.disk_fixture.disk.capacity_bytes = MIB;
    snapshot_store_send(a.handler, FOLLOWER, TERM);
    run_both();
    assert_int_equal(a.rejected_count, 1);
    assert_int_equal(b.failed_count, 0);
    assert_int_equal(disk_fixture_count(&b.disk_fixture, DIRECTORY, ".snap"), 1);
    /* The first chunk contains the total size, which is too large. So nothing is written, little is sent, and the
       leader waits before it tries again. */
    assert_true(a.data_bytes_sent <= SNAPSHOT_SEND_BYTES);
    b.disk_fixture.disk.capacity_bytes = 0;
    resend_snapshot();
    assert_int_equal(a.sent_count, 1);
    assert_state(&b, 50);
    free_both();
}

/* The leader makes a newer snapshot meanwhile. The older file is kept until its transfer has ended. */
TEST(test_a_newer_snapshot_while_sending)
{
    for (int lost = 0; lost <= 1; lost++) {
        start_both(1);
        make(&a, 50, 5 * MIB);
        snapshot_store_send(a.handler, FOLLOWER, TERM);
        for (unsigned i = 0; i < 3; i++) {
            disk_fixture_run(&a.disk_fixture);
            while (deliver_one(&a, &b)) continue;
            disk_fixture_run(&b.disk_fixture);
            while (deliver_one(&b, &a)) continue;
        }
        make(&a, 60, 100 * KIB);
        make(&a, 70, 100 * KIB);
        assert_int_equal(disk_fixture_count(&a.disk_fixture, DIRECTORY, ".snap"),
                         2); /* the one in between isn't needed */
        if (lost) {
            snapshot_store_peer_lost(a.handler, FOLLOWER);
            drop_mail(&a);
            drop_mail(&b);
            disk_fixture_run(&a.disk_fixture);
            assert_int_equal(disk_fixture_count(&a.disk_fixture, DIRECTORY, ".snap"), 1);
            snapshot_store_send(a.handler, FOLLOWER, TERM);
            run_both();
            assert_state(&b, 70); /* not the snapshot that was sent first */
        } else {
            run_both();
            assert_state(&b, 50);
            assert_int_equal(a.sent_index, 50);
            assert_int_equal(disk_fixture_count(&a.disk_fixture, DIRECTORY, ".snap"), 1);
        }
        assert_int_equal(a.sent_count, 1);
        assert_int_equal(b.received_count, 1);
        free_both();
    }
}

/* A transfer of an earlier term doesn't block a new one. All transfers end when the leader steps down. */
TEST(test_terms)
{
    start_both(1);
    make(&a, 50, 2 * MIB);
    snapshot_store_send(a.handler, FOLLOWER, TERM - 1);
    disk_fixture_run(&a.disk_fixture);
    drop_mail(&a); /* the follower ignored it */
    snapshot_store_send(a.handler, FOLLOWER, TERM);
    run_both();
    assert_int_equal(a.sent_count, 1);
    assert_state(&b, 50);
    make(&a, 60, 2 * MIB);
    snapshot_store_send(a.handler, FOLLOWER, TERM);
    disk_fixture_run_one(&a.disk_fixture);
    snapshot_store_stop_sending(a.handler);
    disk_fixture_run(&a.disk_fixture);
    drop_mail(&a);
    make(&a, 70, 100);
    assert_int_equal(disk_fixture_count(&a.disk_fixture, DIRECTORY, ".snap"), 1);
    assert_int_equal(a.sent_count, 1);
    assert_int_equal(a.rejected_count, 0);
    /* Unexpected responses have no effect. */
    struct peer_message late = {
        .type = PEER_SNAPSHOT_REPLY, .from = FOLLOWER, .snapshot_reply = {.last_index = 60, .received_bytes = 5}};
    snapshot_store_handle_reply(a.handler, &late);
    late.from = 99;
    snapshot_store_handle_reply(a.handler, &late);
    assert_int_equal(disk_fixture_waiting(&a.disk_fixture), 0);
    free_both();
}

/* A member stops making its own snapshot when it loads a leader's. A transfer is dropped if the member's own snapshot
   is newer. */
TEST(test_making_and_receiving)
{
    for (unsigned jobs = 0; jobs < 60; jobs += 3) {
        start_both(jobs);
        make(&a, 50, MIB);
        begin_make(&b, 20, 2 * MIB);
        for (unsigned i = 0; i < jobs; i++) disk_fixture_run_one(&b.disk_fixture);
        snapshot_store_send(a.handler, FOLLOWER, TERM);
        run_both();
        assert_int_equal(a.sent_count, 1);
        assert_state(&b, 50);
        assert_int_equal(b.made_count + b.not_made_count, 1);
        assert_int_equal(disk_fixture_count(&b.disk_fixture, DIRECTORY, ""), 2);
        free_both();
    }
    start_both(1);
    size_t size;
    uint8_t *data = snapshot_bytes(50, 300 * KIB, &size);
    chunk(&b, 50, 0, size, data, 100 * KIB);
    disk_fixture_run(&b.disk_fixture);
    expect_reply(&b, 50, 100 * KIB, false, ERR_OK);
    make(&b, 49, 1000); /* not new enough */
    assert_int_equal(disk_fixture_count(&b.disk_fixture, DIRECTORY, ".snap"), 2);
    make(&b, 55, 1000);
    assert_int_equal(disk_fixture_count(&b.disk_fixture, DIRECTORY, ".snap"), 1);
    chunk(&b, 50, 100 * KIB, size, data + 100 * KIB, 100);
    expect_reply(&b, 50, size, false, ERR_OK);
    mem_free(data);
    free_both();
}

TEST(test_a_crash_at_every_operation)
{
    unsigned crash_count = 0, older_count = 0, newer_count = 0;
    for (uint64_t seed = 1; seed <= 5; seed++) {
        start(&a, LEADER, seed);
        make(&a, 50, 700 * KIB);
        bool crashed = true;
        for (uint64_t at = 1; crashed; at++) {
            node_init(&b, FOLLOWER, seed * 1000 + at);
            assert_int_equal(recover(&b), ERR_OK);
            make(&b, 5, 1000);
            b.disk_fixture.disk.crash_at = b.disk_fixture.disk.counters.operations + at;
            snapshot_store_send(a.handler, FOLLOWER, TERM);
            run_both();
            crashed = b.disk_fixture.disk.dead;
            crash_count += crashed;
            bool received = b.received_count > 0;
            snapshot_store_peer_lost(a.handler, FOLLOWER);
            disk_fixture_run(&a.disk_fixture);
            drop_mail(&a);
            node_restart(&b, true);
            assert_int_equal(recover(&b), ERR_OK);
            assert_true(applied(&b) == 50 || applied(&b) == 5);
            if (received) assert_int_equal(applied(&b), 50);
            older_count += applied(&b) == 5;
            newer_count += applied(&b) == 50;
            assert_int_equal(disk_fixture_count(&b.disk_fixture, DIRECTORY, ""), 2);
            b.received_count = 0;
            b.installed_count = 0;
            /* The transfer is repeated to its end. */
            snapshot_store_send(a.handler, FOLLOWER, TERM);
            run_both();
            assert_int_equal(snapshot_store_current(b.handler)->index, 50);
            node_free(&b);
        }
        node_free(&a);
    }
    assert_true(crash_count > 60);
    assert_true(older_count > 30 && newer_count > 5);
}

TEST(test_a_failure_at_every_operation)
{
    start(&a, LEADER, 1);
    make(&a, 50, 700 * KIB);
    bool failed = true;
    unsigned failed_count = 0;
    for (uint64_t at = 1; failed; at++) {
        node_init(&b, FOLLOWER, at);
        assert_int_equal(recover(&b), ERR_OK);
        make(&b, 5, 1000);
        b.disk_fixture.disk.fail_at = b.disk_fixture.disk.counters.operations + at;
        snapshot_store_send(a.handler, FOLLOWER, TERM);
        run_both();
        failed = b.disk_fixture.disk.counters.failures > 0;
        bool received = b.received_count > 0;
        assert_int_equal(b.failed_count, failed);
        if (failed) {
            failed_count++;
            assert_non_null(strstr(b.text, DIRECTORY));
            uint64_t operations = b.disk_fixture.disk.counters.operations;
            chunk(&b, 60, 0, 100, (const uint8_t *)"x", 1);
            disk_fixture_run(&b.disk_fixture);
            assert_int_equal(b.disk_fixture.disk.counters.operations, operations);
            assert_null(b.outbox);
        }
        snapshot_store_peer_lost(a.handler, FOLLOWER);
        disk_fixture_run(&a.disk_fixture);
        drop_mail(&a);
        node_restart(&b, at % 2 == 0);
        assert_int_equal(recover(&b), ERR_OK);
        if (received) assert_int_equal(applied(&b), 50);
        assert_true(applied(&b) == 50 || applied(&b) == 5);
        node_free(&b);
    }
    assert_true(failed_count > 10);
    node_free(&a);
}

/* The follower tells a newer format from corruption, so that the leader doesn't suspect its own file. */
TEST(test_a_snapshot_of_a_newer_version_is_rejected)
{
    start_both(1);
    make(&a, 50, 1000);
    set_format_version(&a, current_path(&a), SNAPSHOT_VERSION + 1);
    snapshot_store_send(a.handler, FOLLOWER, TERM);
    disk_fixture_run(&a.disk_fixture);
    assert_true(deliver_one(&a, &b));
    disk_fixture_run(&b.disk_fixture);

    expect_reply(&b, 50, 0, true, ERR_BAD_VERSION);
    assert_true(disk_fixture_logged(&b.disk_fixture, "unsupported format version"));
    assert_int_equal(b.received_count, 0);
    assert_int_equal(b.failed_count, 0);
    assert_int_equal(disk_fixture_count(&b.disk_fixture, DIRECTORY, ""), 0);
    free_both();
}

/* Whenever the member's own, newer snapshot ends, the received one never takes its place. */
TEST(test_a_newer_snapshot_overtakes_the_received_one)
{
    for (unsigned jobs = 0; jobs < 6; jobs++) {
        start_both(jobs);
        size_t size;
        uint8_t *data = snapshot_bytes(50, 1000, &size);
        begin_make(&b, 60, 1000);
        for (unsigned i = 0; i < jobs; i++) disk_fixture_run_one(&b.disk_fixture);
        chunk(&b, 50, 0, size, data, size);
        disk_fixture_run(&b.disk_fixture);
        assert_int_equal(b.received_count + b.failed_count, 0);
        assert_state(&b, 60);
        assert_int_equal(snapshot_store_current(b.handler)->index, b.made_index);
        assert_int_equal(disk_fixture_count(&b.disk_fixture, DIRECTORY, ".snap"), b.made_count);
        assert_true(snapshot_store_idle(b.handler));
        mem_free(data);
        free_both();
    }
}

/* It is rejected before the member gives up its own state. */
TEST(test_a_snapshot_of_another_cluster)
{
    start(&b, FOLLOWER, 1);
    make(&b, 5, 1000);
    struct snapshot_header header = {
        .snapshot_id = 1, .cluster_id = 8, .index = 50, .term = ENTRY_TERM, .members = *replog_members(b.replog)};
    struct snapshot_writer writer = {.snapshot_id = header.snapshot_id};
    struct buffer file = {0};
    snapshot_write_header(&writer, &header, &file);
    snapshot_write_end(&writer, &file);
    chunk(&b, 50, 0, file.size, file.data, file.size);
    disk_fixture_run(&b.disk_fixture);
    expect_reply(&b, 50, 0, true, ERR_WRONG_CLUSTER);
    assert_int_equal(b.failed_count, 0);
    assert_int_equal(b.machine.state.size, 1000);
    buffer_free(&file);
    node_free(&b);
}

/* A request without a snapshot doesn't block the next one. */
TEST(test_nothing_to_send_yet)
{
    start_both(1);
    snapshot_store_send(a.handler, FOLLOWER, TERM);
    assert_true(disk_fixture_logged(&a.disk_fixture, "this member has none"));
    make(&a, 50, 1000);
    snapshot_store_send(a.handler, FOLLOWER, TERM);
    run_both();
    assert_state(&b, 50);
    free_both();
}
