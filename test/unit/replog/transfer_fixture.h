/*
 * transfer_fixture.h - for tests of snapshot transfers: a leader and a follower from snapshot_fixture.h, and the
 * delivery of their messages to each other.
 */
#ifndef CORACLE_TEST_REPLOG_TRANSFER_FIXTURE_H
#define CORACLE_TEST_REPLOG_TRANSFER_FIXTURE_H

#include "snapshot_fixture.h"

#define FOLLOWER 2
#define TERM 9

static struct node a, b; /* the leader and the follower */

/* Removes and returns the first message. */
static inline struct mail *take_mail(struct node *node)
{
    struct mail *mail = node->outbox;
    if (mail != NULL) node->outbox = mail->next;
    return mail;
}

static inline void free_mail(struct mail *mail)
{
    if (mail->message.type == PEER_SNAPSHOT) mem_free((void *)mail->message.snapshot.data.data);
    mem_free(mail);
}

static inline unsigned mail_count(const struct node *node)
{
    unsigned count = 0;
    for (const struct mail *mail = node->outbox; mail != NULL; mail = mail->next) count++;
    return count;
}

static inline void give(struct node *node, const struct peer_message *message)
{
    if (message->type == PEER_SNAPSHOT) {
        snapshot_store_receive(node->handler, node->replog, message);
    } else {
        assert_int_equal(message->type, PEER_SNAPSHOT_REPLY);
        snapshot_store_handle_reply(node->handler, message);
    }
}

/* Delivers one message. Returns false if there is none. */
static inline bool deliver_one(struct node *from, struct node *to)
{
    struct mail *mail = take_mail(from);
    if (mail == NULL) return false;
    if (mail->message.to == to->self) give(to, &mail->message);
    free_mail(mail);
    return true;
}

/* Does the owner's work after a snapshot was received. */
static inline void install(struct node *node)
{
    node->installed_count++;
    assert_int_equal(node->installed_count, node->received_count);
    struct replog_effects effects = {0};
    assert_true(replog_install_prepare(node->replog, node->received_index, ENTRY_TERM));
    assert_int_equal(replog_install_finish(node->replog, 1, &effects), ERR_OK);
    replog_effects_free(&effects);
    assert_state(node, node->received_index);
    snapshot_store_installed(node->handler, TERM);
}

/* Runs everything in a random order, and installs received snapshots. */
static inline void run_both(void)
{
    for (unsigned idle = 0; idle < 100;) {
        bool happened = false;
        switch (random_below(&a.random, 4)) {
        case 0:
            happened = disk_fixture_run_one(&a.disk_fixture);
            break;
        case 1:
            happened = disk_fixture_run_one(&b.disk_fixture);
            break;
        case 2:
            happened = deliver_one(&a, &b);
            break;
        case 3:
            happened = deliver_one(&b, &a);
            break;
        }
        if (b.received_count > b.installed_count) install(&b);
        if (b.disk_fixture.disk.dead) return;
        idle = happened ? 0 : idle + 1;
    }
}

static inline void start_both(uint64_t seed)
{
    start(&a, LEADER, seed);
    start(&b, FOLLOWER, seed + 1000000);
}

static inline void free_both(void)
{
    node_free(&a);
    node_free(&b);
}

#endif
