#include "base/nearest.h"

#include <stdbool.h>
#include <string.h>

/* Folds case and maps '-' to '_', so that these differences don't count as typos. */
static char normalize_letter(char letter)
{
    if (letter >= 'A' && letter <= 'Z') return (char)(letter - 'A' + 'a');
    return letter == '-' ? '_' : letter;
}

unsigned nearest_distance(const char *a, size_t a_size, const char *b, size_t b_size)
{
    /* Computes the optimal string alignment distance, which counts insertions, deletions, substitutions and
       transpositions of adjacent characters. Only the last three rows of the matrix are kept. */
    enum { SIZE_MAX_COMPARED = 63 };
    if (a_size > SIZE_MAX_COMPARED || b_size > SIZE_MAX_COMPARED) return 255;
    unsigned rows[3][SIZE_MAX_COMPARED + 1];
    for (size_t j = 0; j <= b_size; j++) rows[0][j] = (unsigned)j;
    for (size_t i = 1; i <= a_size; i++) {
        unsigned *row = rows[i % 3];
        const unsigned *above = rows[(i - 1) % 3];
        char letter = normalize_letter(a[i - 1]);
        row[0] = (unsigned)i;
        for (size_t j = 1; j <= b_size; j++) {
            unsigned best = above[j - 1] + (letter != normalize_letter(b[j - 1]));
            if (above[j] + 1 < best) best = above[j] + 1;
            if (row[j - 1] + 1 < best) best = row[j - 1] + 1;
            bool swapped = i > 1 && j > 1 && letter == normalize_letter(b[j - 2]) &&
                           normalize_letter(a[i - 2]) == normalize_letter(b[j - 1]);
            if (swapped && rows[(i - 2) % 3][j - 2] + 1 < best) best = rows[(i - 2) % 3][j - 2] + 1;
            row[j] = best;
        }
    }
    return rows[a_size % 3][b_size];
}

struct nearest nearest_to(const char *name, size_t size)
{
    /* A name that differs in more than a third of its characters is a different word, not a typo. */
    size_t limit = size / 3 < 2 ? 2 : size / 3;
    if (limit >= size) limit = size > 0 ? size - 1 : 0;
    return (struct nearest){.name = name, .size = size, .best_distance = (unsigned)limit + 1};
}

void nearest_consider(struct nearest *nearest, const char *candidate, const char *suggestion)
{
    if (candidate == NULL) return;
    unsigned distance = nearest_distance(nearest->name, nearest->size, candidate, strlen(candidate));
    if (distance >= nearest->best_distance) return;
    nearest->best = suggestion;
    nearest->best_distance = distance;
}
