/*
 * txn_json.h - reads a transaction in either of the JSON formats that a node accepts:
 *
 *      {"if": […], "then": […], "else": […]}                 POST /v1/txn (api/rest/rest_txn.c)
 *      {"compare": […], "success": […], "failure": […]}      etcd's gateway (codec/transcode.h)
 *
 * Unlike the gateway, it rejects unknown names, since a misspelled condition would make a write unconditional.
 */
#ifndef CORACLE_CLI_KEYS_TXN_JSON_H
#define CORACLE_CLI_KEYS_TXN_JSON_H

#include "client/methods.h"

/* Returns the request, allocated in `arena`. If the text is invalid, appends a message to `problem`, and returns NULL. */
Etcdserverpb__TxnRequest *txn_json_read(struct bytes text, struct arena *arena, struct buffer *problem);

#endif
