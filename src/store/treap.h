/*
 * treap.h - an intrusive binary search tree, balanced by random priorities.
 *
 * Links are embedded in the caller's elements, so the treap allocates nothing. The caller's compare function defines
 * the order, and no two links may be equal. To search, the caller follows `left` and `right` itself.
 *
 * To augment the tree with per-subtree data, such as the greatest end of an interval, supply an `update` function. It
 * is called bottom-up for each link whose subtree changed.
 *
 * The caller chooses the priorities. If clients can't predict them, the expected depth is about 2 × log2(n) for any
 * insertion order. Recursion is as deep as the tree.
 */
#ifndef CORACLE_STORE_TREAP_H
#define CORACLE_STORE_TREAP_H

#include <stdint.h>

struct treap_link {
    struct treap_link *left;
    struct treap_link *right;
    uint32_t priority;
};

struct treap_order {
    /* Returns a number below, equal to or above 0 if `a` comes before, is equal to, or comes after `b`. */
    int (*compare)(const struct treap_link *a, const struct treap_link *b);
    void (*update)(struct treap_link *link); /* may be NULL */
};

void treap_insert(struct treap_link **root, struct treap_link *link, const struct treap_order *order);
/* The link must be in the tree. */
void treap_remove(struct treap_link **root, struct treap_link *link, const struct treap_order *order);

#endif
