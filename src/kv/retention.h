/*
 * retention.h - how long history is kept, and what the leader compacts by itself.
 *
 * A client may compact any revision. By itself the leader proposes to compact
 *
 *     revisions older than `history_age`, if that is set;
 *     all but the last `history_revisions` revisions, every RETENTION_REVISIONS_INTERVAL, if that is set;
 *     revisions older than RETENTION_AGE_DEFAULT, if neither is set and the history exceeds RETENTION_BYTES_FREE;
 *     and the oldest revisions, however young, if the history exceeds its budget. If they are younger than the rules
 *     above promise, the leader logs it and counts it in a metric.
 *
 * The budget is replicated state (replog/command_sessions.h): the smallest budget that any member offers. Members send
 * their offers with their acknowledgements, and the leader proposes a command when the smallest offer changes. The
 * leader waits until it has heard from all members. The budget is part of the quota: the history gets only the room
 * that the live keys leave, but always a small share of the quota, which live keys can't use.
 *
 * Each member measures ages by itself: it remembers which revision was the newest at which time. These notes stay valid
 * when the leader changes. A member that was behind, or has just started, takes revisions for younger than they are,
 * and so keeps them longer. The times in the log (revision_times.h) aren't used here, since a
 * clock that jumps must not delete history.
 */
#ifndef CORACLE_KV_RETENTION_H
#define CORACLE_KV_RETENTION_H

#include "base/types.h"

/* Ten minutes of history are promised. A watcher may have to wait 11 minutes until it hears up to which revision
   nothing happened, and must be able to continue from there. */
#define RETENTION_AGE_DEFAULT (720 * TIME_NS_PER_S)
#define RETENTION_BYTES_FREE (64ull * 1024 * 1024)
/* The same interval as etcd's. */
#define RETENTION_REVISIONS_INTERVAL (300 * TIME_NS_PER_S)

/* For messages that say where the history ends. */
#define RETENTION_ADVICE "The settings --auto-compaction-retention and --history-bytes keep more"

#endif
