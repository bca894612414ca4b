/*
 * txn_text.h - reads a transaction in etcdctl's text format: three lists with an empty line after each.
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
#ifndef CORACLE_CLI_KEYS_TXN_TEXT_H
#define CORACLE_CLI_KEYS_TXN_TEXT_H

#include "client/methods.h"

/* Returns the request, which lives in `arena`. Returns NULL if the text isn't a transaction, with a sentence that names
   the line in `problem`. */
Etcdserverpb__TxnRequest *txn_text_read(struct bytes text, struct arena *arena, struct buffer *problem);

/* Splits a line into its words, with NULL after the last one, and returns their number. Returns -1 if a quote or an
   escape is wrong, or if there are too many words, with a sentence in `problem`. */
#define TXN_TEXT_WORDS_MAX 32
int txn_text_words(const char *line, char *words[TXN_TEXT_WORDS_MAX + 1], struct arena *arena, struct buffer *problem);

#endif
