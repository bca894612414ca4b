/*
 * cut_switch.h - how `coracle cluster cut` cuts a node off from the other members, without the rights of root.
 *
 * Only a node that has the variable PARTITION_FILE_VARIABLE listens to the two signals. The variable names a file. The node
 * makes the file when it is cut off, and removes it when it is joined again, so that the sender can wait for that.
 * A process ignores both signals by default. So they can't end a node that isn't listening yet, and can be repeated.
 */
#ifndef CORACLE_NODE_CUT_SWITCH_H
#define CORACLE_NODE_CUT_SWITCH_H

#include <signal.h>

#include "base/logger.h"
#include "os/loop.h"
#include "port/net.h"

#define PARTITION_FILE_VARIABLE "CORACLE_CUT_FILE"
#define PARTITION_SIGNAL SIGURG
#define PARTITION_HEAL_SIGNAL SIGWINCH

struct partition_switch;

/* Returns NULL if the variable isn't set. `members` is the port of os/net.h that the node uses for the other members.
   All arguments are borrowed. */
struct partition_switch *partition_switch_new(struct os_loop *loop, struct net *members, struct logger *logger);
/* Call it before the network and the loop are freed. Does nothing for NULL. */
void partition_switch_free(struct partition_switch *partition_switch);

#endif
