/*
 * key_condition.h - writes one key only if it is still at a known revision, for --if-revision and `coracle edit`.
 *
 * The write is a transaction that compares the key's mod revision, which is 0 while the key doesn't exist. The client
 * never repeats a transaction whose outcome is unknown. Otherwise a write whose response was lost would fail its own
 * condition the second time, and be reported as not done.
 */
#ifndef CORACLE_CLI_KEYS_KEY_CONDITION_H
#define CORACLE_CLI_KEYS_KEY_CONDITION_H

#include "cli/call.h"

struct key_condition {
    store_revision expected;
    store_revision found; /* set if the condition has failed */
};

#define KEY_CONDITION_ROW(text)                                                                                        \
    OPT_TEXT("if-revision", (text), "N",                                                                               \
             "Change the key only if it was last changed at this revision, which `coracle get --json` shows. With "    \
             "0, the key must not exist. If the condition fails, nothing changes, and the exit code is 5.")

/* Parses the value of --if-revision. Records a usage error in `run` if it is invalid. */
struct key_condition key_condition_parse(struct call_run *run, const char *text);

/* Like call_request, for ETCD_PUT or ETCD_DELETE of one key. If the condition fails, prints that, sets
   run->exit_code to CLI_CONFLICT, and returns NULL. */
void *key_condition_request(struct call_run *run, struct key_condition *condition, enum client_method method,
                            ProtobufCMessage *request);
/* Like call_request_text. If `condition` isn't NULL, the request is sent as by key_condition_request. */
void *key_condition_request_text(struct call_run *run, struct key_condition *condition, enum client_method method,
                                 ProtobufCMessage *request);

#endif
