/*
 * script.h - runs a script: events for a few members, and the trace that they should produce.
 *
 *     # a comment
 *     cluster 3
 *     elect 1
 *     ----
 *     the expected trace, up to an empty line
 *
 * Lines up to `----` are commands. After each command, every member that was stepped is flushed, as the host does at
 * the end of a loop iteration.
 *
 *     quietly COMMAND           omits it from the trace; `unflushed COMMAND` skips the flush
 *     cluster N [append|inflight|cache|unapplied=BYTES] [seed=S] [initial=N] [learners=N] [witness=ID] [release=R] [down]
 *                               starts N nodes, unless `down`; the first are initial members, the last of those
 *                               are learners
 *     disk ID [term=T] [vote=V] [commit=C] [log=T,T,T]   sets a stopped member's disk; T is an entry's term
 *     corrupt ID INDEX [unknown] | wipe ID | suspect ID | start ID… | crash ID [silently] | restart ID
 *     tick ID [MS] | pass MS | run MS | elect ID | stabilize | status [ID…]
 *     hurry ID MS               like `tick`, but only this member's clock advances
 *     sleep MS                  pauses all members for this time
 *     propose ID KEY… | read ID | flush ID | save ID | write ID | read-log ID [gone] | transfer ID TO
 *     members ID 1,2,(3)        proposes the change to this configuration; learners are in parentheses
 *     learn ID 1,2 INDEX        the member learns that entry INDEX committed this configuration
 *     save-unreported ID | write-unreported ID      completes the I/O without notifying the member
 *     report-save ID NUMBER | report-write ID NUMBER      reports a completion with any number
 *     deliver [FROM->]TO [TYPE] [COUNT] [skip=N] | drop … | duplicate … | reorder [FROM->]TO
 *     receive ID TYPE from=F [term= index= log_term= commit= context= hint_index= hint_term= log=T,T:KEY]
 *         [rejected] [transfer] [recovering]      the options are fields on the wire (replog/peers/peer_codec.c)
 *     cut A->B | cut A-B | uncut A->B | uncut A-B | isolate ID | heal      a partition drops messages silently
 *     connect A B | disconnect A B | hello ID FROM TERM
 *     snapshot ID [KEEP]        creates a snapshot, and keeps the last KEEP entries that it covers
 *     install ID | send-snapshot ID TO | fail-snapshot ID TO
 *     tamper ID                 makes its state diverge from the others'; the checks then skip it
 */
#ifndef CORACLE_TEST_SCRIPT_H
#define CORACLE_TEST_SCRIPT_H

#include "base/bytes.h"

/* Runs the script in `text`, which is overwritten. Appends the script to `out`, with the actual traces in place of
   the expected ones, and a line to `violations` for each cluster that violated a guarantee. Aborts on an invalid
   command. */
void script_run(char *text, struct buffer *out, struct buffer *violations);

/* The same format with other commands (node_script.h). `run_command` may overwrite the line, and appends to `trace`. */
struct script_interpreter {
    void (*run_command)(void *user, char *line);
    void *user;
    struct buffer *trace;
};
void script_run_blocks(char *text, const struct script_interpreter *interpreter, struct buffer *out);

/* Returns the next line from `*at`, without its newline, or NULL at the end of the text. */
char *script_next_line(char **at);

#endif
