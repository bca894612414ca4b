/* The newest keys of a mirror's position, under random changes. */
#include <stdlib.h>

#include "../unit.h"
#include "backup/mirror/position.h"

#define KEY_COUNT 24u

/* If the first entry were older than some key, a source that was restored from before that key would pass
   verification. */
TEST(test_no_key_is_newer_than_the_first_entry)
{
    struct {
        store_revision created; /* 0 if the key doesn't exist */
        bool is_leased;
    } keys[KEY_COUNT] = {{0}};
    struct mirror_position position = {.phase = MIRROR_FOLLOWING};
    unsigned seed = 1, named_count = 0;
    for (store_revision revision = 2; revision < 20000; revision++) {
        uint8_t key = (uint8_t)((unsigned)rand_r(&seed) % KEY_COUNT);
        /* The store alternately fills and empties. */
        bool is_put = rand_r(&seed) % 10 < (revision / 100 % 2 == 0 ? 8 : 2);
        keys[key].created = !is_put ? 0 : keys[key].created != 0 ? keys[key].created : revision;
        keys[key].is_leased = rand_r(&seed) % 5 == 0;
        const Mvccpb__KeyValue kv = {
            .key = {.len = 1, .data = &key}, .create_revision = keys[key].created, .lease = keys[key].is_leased};
        mirror_newest_keys_update(&position.newest, &kv, is_put);

        char text[MIRROR_POSITION_BYTES];
        assert_true(mirror_position_parse(bytes_of_string(mirror_position_format(&position, text)), &position));
        const struct mirror_newest_key *first = &position.newest.keys[0];
        bool names_a_key = false;
        for (uint8_t i = 0; i < KEY_COUNT; i++) {
            if (keys[i].created == 0 || keys[i].is_leased) continue;
            assert_true(keys[i].created <= first->created);
            names_a_key |= keys[i].created == first->created && mirror_hash(bytes_of(&i, 1)) == first->hash;
        }
        assert_true(names_a_key || first->hash == 0);
        named_count += names_a_key;
    }
    assert_true(named_count > 15000); /* an entry without a key can't be verified, and stops the mirror */
}
