/*
 * ---- "did you mean" suggestions for misspelled names ----
 *
 *     struct nearest nearest = nearest_to("perfix", 6);
 *     for (…each valid name…) nearest_consider(&nearest, name, name);
 *     nearest.best                                         "prefix"
 */
#ifndef CORACLE_BASE_NEAREST_H
#define CORACLE_BASE_NEAREST_H

#include <stddef.h>

struct nearest {
    const char *name; /* the unknown name; borrowed */
    size_t size;
    const char *best; /* NULL if no candidate is close enough */
    unsigned best_distance;
};

struct nearest nearest_to(const char *name, size_t size);
/* Sets `best` to `suggestion` if `candidate` is the closest match so far. Both are borrowed. Ignores a NULL
   candidate. */
void nearest_consider(struct nearest *nearest, const char *candidate, const char *suggestion);

/* Returns the edit distance between `a` and `b`, at most 255. Ignores case, and treats '-' as '_'. */
unsigned nearest_distance(const char *a, size_t a_size, const char *b, size_t b_size);

#endif
