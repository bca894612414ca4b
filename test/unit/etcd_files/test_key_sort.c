#include "etcd_files/key_sort.h"

#include "../unit.h"
#include "base/random.h"

enum { ITEMS_MAX = 200, KEY_BYTES_MAX = 40 };

/* Each key is a prefix of an earlier one, often with one other byte. So there are equal keys, long common prefixes, and
   keys that differ only in trailing zeros. */
TEST(test_keys_ascend_and_equal_ones_keep_their_order)
{
    static const uint8_t alphabet[] = {0, 1, 7, 0x80, 0xff};
    struct random random;
    random_seed(&random, 1);
    for (size_t count = 0; count <= ITEMS_MAX; count++) {
        uint8_t keys[ITEMS_MAX][KEY_BYTES_MAX] = {{0}};
        struct keyed_item items[ITEMS_MAX];
        size_t shared = random_below(&random, KEY_BYTES_MAX);
        for (size_t i = 0; i < count; i++) {
            if (i > 0) memcpy(keys[i], keys[random_below(&random, i)], KEY_BYTES_MAX);
            keys[i][shared + random_below(&random, KEY_BYTES_MAX - shared)] =
                alphabet[random_below(&random, sizeof alphabet)];
            size_t size = shared + random_below(&random, KEY_BYTES_MAX - shared + 1);
            items[i] = (struct keyed_item){.key = bytes_of(keys[i], size), .item = keys[i]};
        }

        key_sort(items, count);
        for (size_t i = 1; i < count; i++) {
            int order = bytes_compare(items[i - 1].key, items[i].key);
            assert_ptr_equal(items[i].item, items[i].key.data);
            assert_true(order < 0 || (order == 0 && items[i - 1].item < items[i].item));
        }
    }
}
