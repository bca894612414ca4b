#include "base/sort.h"

#include <stdlib.h>

#include "base/types.h"
#include "base/work.h"

struct sort_context {
    sort_compare compare;
    const void *user;
};

static int compare_elements(const void *a, const void *b, void *context)
{
    const struct sort_context *sort = context;
    return sort->compare(*(const void *const *)a, *(const void *const *)b, sort->user);
}

void sort_pointers(const void **array, size_t count, sort_compare compare, const void *user)
{
    if (count < 2) return;
    struct sort_context context = {.compare = compare, .user = user};
    qsort_r(array, count, sizeof array[0], compare_elements, &context);
}

static int compare_int64_elements(const void *a, const void *b)
{
    int64_t left = *(const int64_t *)a, right = *(const int64_t *)b;
    return left < right ? -1 : left > right;
}

void sort_numbers(int64_t *array, size_t count)
{
    if (count > 1) qsort(array, count, sizeof array[0], compare_int64_elements);
}

/* ---- incremental bottom-up merge sort ---- */

/* Appends the next pointer to the merged run. */
static void merge_one(struct sort_steps *steps)
{
    size_t begin = steps->at - steps->left - steps->right;
    size_t middle = min_u64(begin + steps->run_size, steps->count);
    size_t end = min_u64(middle + steps->run_size, steps->count);
    const void **left = steps->array + begin + steps->left, **right = steps->array + middle + steps->right;
    bool left_is_next = begin + steps->left < middle;
    if (left_is_next && middle + steps->right < end) {
        left_is_next = steps->compare(*left, *right, steps->user) <= 0;
    }
    steps->scratch[steps->at++] = left_is_next ? *left : *right;
    if (left_is_next) {
        steps->left++;
    } else {
        steps->right++;
    }
    if (steps->at == end) steps->left = steps->right = 0;
}

bool sort_step(struct sort_steps *steps)
{
    uint64_t begun = work_done();
    if (steps->run_size == 0) steps->run_size = 1;
    for (size_t i = 0; i < SORT_STEP_COMPARES && steps->run_size < steps->count; i++) {
        merge_one(steps);
        work_add(WORK_COMPARE);
        if (steps->at == steps->count) {
            const void **merged = steps->scratch;
            steps->scratch = steps->array;
            steps->array = merged;
            steps->run_size *= 2;
            steps->at = 0;
        }
        if (work_done() - begun >= WORK_STEP_MAX) break;
    }
    return steps->run_size >= steps->count;
}
