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

/* Far more than a server accepts by default (max-txn-ops). */
#define TXN_TEXT_ITEMS_MAX 100000u

enum txn_section { TXN_CONDITIONS, TXN_ON_SUCCESS, TXN_ON_FAILURE, TXN_SECTION_COUNT };

/* A transaction that is read line by line. The caller sets the first two fields, and zeroes the others. */
struct txn_text {
    struct arena *arena; /* for the request */
    bool as_etcdctl;
    unsigned section; /* of the next line; TXN_SECTION_COUNT after the third empty line */
    unsigned line_count;
    struct buffer items; /* the pointers of all sections, in order */
    size_t counts[TXN_SECTION_COUNT];
};

/* On a syntax error, appends a message with the line number to `problem`, and returns false. */
bool txn_text_add_line(struct txn_text *text, struct bytes line, struct buffer *problem);
/* Returns the request. Call it after an error, too, since it frees the rest. */
Etcdserverpb__TxnRequest *txn_text_finish(struct txn_text *text);

/* Does both for a whole text. Returns NULL after an error. */
Etcdserverpb__TxnRequest *txn_text_read(struct bytes content, bool as_etcdctl, struct arena *arena,
                                        struct buffer *problem);

/* txn_text_words splits a line into a NULL-terminated array of words, and returns their count. On a bad quote or
   escape, an escaped zero byte, or too many words, it appends a message to `problem` and returns -1. */
#define TXN_TEXT_WORDS_MAX 32
int txn_text_words(const char *line, char *words[TXN_TEXT_WORDS_MAX + 1], struct arena *arena, struct buffer *problem);

#endif
