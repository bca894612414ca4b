#include "store/treap.h"

#include "base/check.h"

#include <stddef.h>

static void treap_update(struct treap_link *link, const struct treap_order *order)
{
    if (order->update) order->update(link);
}

/* Splits the tree into the links before `at` and the links after it. `at` must not be in the tree. */
static void treap_split(struct treap_link *root, const struct treap_link *at, struct treap_link **before,
                        struct treap_link **after, const struct treap_order *order)
{
    if (!root) {
        *before = NULL;
        *after = NULL;
        return;
    }
    int compared = order->compare(at, root);
    CHECK(compared != 0);
    if (compared < 0) {
        treap_split(root->left, at, before, &root->left, order);
        *after = root;
    } else {
        treap_split(root->right, at, &root->right, after, order);
        *before = root;
    }
    treap_update(root, order);
}

/* Joins two trees. All links of `before` must come before all links of `after`. */
static struct treap_link *treap_join(struct treap_link *before, struct treap_link *after,
                                     const struct treap_order *order)
{
    if (!before) return after;
    if (!after) return before;
    if (before->priority > after->priority) {
        before->right = treap_join(before->right, after, order);
        treap_update(before, order);
        return before;
    }
    after->left = treap_join(before, after->left, order);
    treap_update(after, order);
    return after;
}

void treap_insert(struct treap_link **root, struct treap_link *link, const struct treap_order *order)
{
    if (!*root || link->priority > (*root)->priority) {
        treap_split(*root, link, &link->left, &link->right, order);
        *root = link;
        treap_update(link, order);
        return;
    }
    int compared = order->compare(link, *root);
    CHECK(compared != 0);
    treap_insert(compared < 0 ? &(*root)->left : &(*root)->right, link, order);
    treap_update(*root, order);
}

void treap_remove(struct treap_link **root, struct treap_link *link, const struct treap_order *order)
{
    CHECK(*root);
    if (*root == link) {
        *root = treap_join(link->left, link->right, order);
        return;
    }
    treap_remove(order->compare(link, *root) < 0 ? &(*root)->left : &(*root)->right, link, order);
    treap_update(*root, order);
}
