#include "base/sort.h"

#include <stdbool.h>

#include "../unit.h"
#include "base/random.h"

#define COUNT_MAX 700u

static int by_value(const void *a, const void *b, const void *user)
{
    const int *first = a, *second = b, *sign = user;
    return (*first < *second ? -1 : *first > *second) * *sign;
}

TEST(pointers_are_sorted_by_the_comparator)
{
    int values[] = {5, 3, 9, 3, 1}, up = 1, down = -1;
    const void *array[] = {&values[0], &values[1], &values[2], &values[3], &values[4]};
    sort_pointers(array, 5, by_value, &up);
    for (unsigned i = 1; i < 5; i++) assert_true(*(const int *)array[i - 1] <= *(const int *)array[i]);
    sort_pointers(array, 5, by_value, &down);
    for (unsigned i = 1; i < 5; i++) assert_true(*(const int *)array[i - 1] >= *(const int *)array[i]);
    sort_pointers(array, 0, by_value, &up);
    sort_pointers(array, 1, by_value, &up);
    assert_int_equal(*(const int *)array[0], 9);
}

/* Arrays of any length are sorted in steps of bounded length. */
TEST(a_long_sort_runs_in_steps)
{
    enum { POINTERS_MAX = 40000 };
    static int values[POINTERS_MAX];
    static const void *first[POINTERS_MAX], *second[POINTERS_MAX];
    static const size_t counts[] = {0,    1,    2,    511,  512,   513,   1023,        1024,
                                    1025, 1537, 4096, 5000, 32768, 32769, POINTERS_MAX};
    struct random random;
    random_seed(&random, 2);
    int up = 1;
    for (size_t i = 0; i < sizeof counts / sizeof counts[0]; i++) {
        for (size_t j = 0; j < counts[i]; j++) {
            values[j] = (int)random_below(&random, i % 2 == 0 ? 10 : 1000000);
            first[j] = &values[j];
        }
        struct sort_steps steps = {first, second, counts[i], by_value, &up, 0, 0, 0, 0};
        size_t taken = 1;
        for (; !sort_step(&steps); taken++) assert_true(taken < 1000);
        assert_true(counts[i] < 5000 || taken > counts[i] / SORT_STEP_COMPARES);
        assert_true(steps.array == first || steps.array == second);
        uint64_t sum = 0, expected = 0;
        for (size_t j = 0; j < counts[i]; j++) {
            const int *value = steps.array[j];
            sum += random_mix((uint64_t)(value - values));
            expected += random_mix(j); /* each value appears once */
            if (j > 0) assert_true(*(const int *)steps.array[j - 1] <= *value);
        }
        assert_true(sum == expected);
    }
}

TEST(numbers_are_sorted_with_their_sign)
{
    int64_t numbers[] = {INT64_MAX, 1, INT64_MIN, -1, 1, INT64_C(1) << 32};
    const int64_t sorted[] = {INT64_MIN, -1, 1, 1, INT64_C(1) << 32, INT64_MAX};
    sort_numbers(numbers, sizeof numbers / sizeof numbers[0]);
    assert_memory_equal(numbers, sorted, sizeof sorted);
}
