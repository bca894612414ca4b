/*
 * node_script.h - runs a script for complete members (replog/host/member.h) on simulated ports. Its trace shows their
 * handshakes and decisions. script.h describes the format.
 *
 * The hosts are a, b, c, d, x and y. A node is named after its host, unless it is started `as` another one. The network
 * and the disks have fixed latencies, and no faults.
 *
 *     quietly COMMAND           omits it from the trace
 *     cluster a,b,c [secret]    sets the initial members, and whether they have a cluster secret; starts no node
 *     start HOST… [as=NAME] [hosts=d,x,y] [join [via=HOST]] [token] [secret=none] [learner]
 *         [etcd] [force] [stays] [witness=NAME] [next[=only]] [rpc=MS] [own=HOST] [uncached] [alone] [listens]
 *                               `as`: the settings list NAME at this host; `join`: they ask to join the initial members,
 *                               or only the node at `via`; `hosts`: they list the initial members at these hosts;
 *                               `token`: with the join token of the last `add`; `learner`: it joins as one;
 *                               `etcd`: the addresses are only assumed, as in etcd's flags, and ignore `point`;
 *                               `force`: force_new_cluster; `stays`: outlives_removal;
 *                               `next`: the next release, which finishes an upgrade after 20 s; with `only`, it
 *                               rejects peers of this one;
 *                               `uncached`: it reads applied entries for peers from its files;
 *                               `rpc`: rpc_timeout; `own`: the settings list this node there, whatever it listens on
 *                               `alone`: the settings list only this node; `listens`: listens_first
 *     stop HOST…                shuts down in order, or shows why the member has failed
 *     crash HOST… | wipe HOST | copy FROM TO [files]  `wipe` and `copy` replace the disk of a host that is down;
 *                                                     with `files`, the node can tell that it has a copy
 *     corrupt HOST [state]      flips a bit in the middle of the log of a host, or overwrites its Raft state
 *     delete HOST               deletes the first log file of a host, also while it runs
 *     add HOST | remove NAME | update NAME HOST       like `coracle member …`, sent to the leader
 *     dns HOST… works|fails|denies|hangs|slow         sets their resolvers; from the first use on, hosts are DNS names
 *     point NAME HOST           makes the name lead to that host, and no longer to its own
 *     cut HOST… | heal          blocks the links between these hosts and the others, or unblocks all
 *     write [LETTER] [at=HOST]  proposes a command, by default at the leader. `status` shows the applied letters as data
 *     recover HOST [NAME,…|dry] starts `coracle recover --run --gone=NAME,…`, or with `dry`, only `coracle recover`
 *     withdraw | kill           ends that command like Ctrl-C, or like SIGKILL
 *     verdict [text]            runs until that command has ended, and shows its verdict, or also its text. If the node
 *                               wants to fork, this restarts it, as its server would
 *     run MS | status
 *     show KIND… [between=a,b]  restricts the trace from now on. A KIND is a message, `states` or `log`. With `between`,
 *                               it shows only connections between two of these hosts, and only their logs
 *
 * Lines of the trace:
 *
 *     #1 a->b Hello a1 bootstrapping      a message on connection 1, when it is sent; a1 is the first incarnation of a
 *     #1 a: ESTABLISHED                   a's state of that connection after an event, from LOCATING on
 *     a logs: bootstrapped the cluster    a warning, an error, or an event of joining
 *
 * A node sends at the end of a loop iteration, so its messages follow the state that it has reached by then. Status
 * messages and Raft's messages aren't shown.
 */
#ifndef CORACLE_TEST_NODE_SCRIPT_H
#define CORACLE_TEST_NODE_SCRIPT_H

#include "base/bytes.h"

/* Like script_run. A member that fails is a violation, unless `stop` shows that. */
void node_script_run(char *text, struct buffer *out, struct buffer *violations);

#endif
