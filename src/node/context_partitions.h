/*
 * context_partitions.h - simulated network partitions.
 *
 * `coracle cluster cut` partitions a node from the other members by sending it a signal, which needs no root
 * privileges.
 *
 * A node handles the two signals only if the environment variable PARTITION_FILE_VARIABLE names a file. The node
 * creates that file when it is partitioned, and removes it when the partition heals, so the sender of the signal can
 * wait for the effect. Both signals are ignored by default. They therefore can't kill a node that hasn't installed its
 * handlers yet, and can safely be repeated.
 *
 * The variable also tells a node that `coracle cluster` has started it.
 */
#ifndef CORACLE_NODE_CONTEXT_PARTITIONS_H
#define CORACLE_NODE_CONTEXT_PARTITIONS_H

#include <signal.h>

#define PARTITION_FILE_VARIABLE "CORACLE_CUT_FILE"
#define PARTITION_SIGNAL SIGURG
#define PARTITION_HEAL_SIGNAL SIGWINCH

struct context;
void context_enable_simulated_partitions(struct context *context);

#endif
