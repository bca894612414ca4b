/*
 * txn.h - reads a transaction in etcdctl's text format: three lists with an empty line after each.
 *
 *     mod("config") = "17"                     conditions: version, create, mod, value or lease of a key,
 *     value("owner") != "bob"                  compared with = != < or >
 *
 *     put config "new text"                    run if all conditions hold: put, get and del with the commands' flags
 *     del drafts/ --prefix
 *
 *     get config                               run otherwise
 *
 * Any list may be empty, and the last ones may be missing. A word is "quoted" with escapes as in C, 'quoted' without
 * escapes, or plain. Lines that begin with # are skipped.
 */
#ifndef CORACLE_CLI_KEYS_TXN_H
#define CORACLE_CLI_KEYS_TXN_H

#include "client/methods.h"

/* Returns the request, allocated in `arena`. On a syntax error, appends a message with the line number to `problem` and
   returns NULL. */
Etcdserverpb__TxnRequest *txn_text_read(struct bytes text, struct arena *arena, struct buffer *problem);

/* txn_text_words splits a line into a NULL-terminated array of words, and returns their count. On a bad quote or
   escape, or too many words, it appends a message to `problem` and returns -1. */
#define TXN_TEXT_WORDS_MAX 32
int txn_text_words(const char *line, char *words[TXN_TEXT_WORDS_MAX + 1], struct arena *arena, struct buffer *problem);

#endif
