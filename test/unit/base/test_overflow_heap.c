/* The overflow's allocator, by itself and behind mem_alloc, against a model of its blocks and its committed slabs. */
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "../quick.h"
#include "../unit.h"
#include "base/mem.h"
#include "base/overflow_heap.h"
#include "base/random.h"

#define SLAB_COUNT 512u
#define RANGE_BYTES (SLAB_COUNT * OVERFLOW_SLAB_BYTES)
#define BLOCK_COUNT 600u

static uint8_t *range;
static struct overflow_heap *heap;
static size_t committed_bytes, committed_bytes_max;
static enum mem_shortage shortage;

/* Slabs that aren't committed can't be accessed. */
static bool commit(size_t offset, size_t size_bytes)
{
    if (committed_bytes + size_bytes > committed_bytes_max) return false;
    committed_bytes += size_bytes;
    return mprotect(range + offset, size_bytes, PROT_READ | PROT_WRITE) == 0;
}

static void discard(size_t offset, size_t size_bytes)
{
    committed_bytes -= size_bytes;
    assert_int_equal(mprotect(range + offset, size_bytes, PROT_NONE), 0);
}

static int begin(void **state)
{
    (void)state;
    range = mmap(NULL, RANGE_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    heap = overflow_heap_new(&(struct overflow_range){range, RANGE_BYTES, commit, discard});
    committed_bytes = 0;
    committed_bytes_max = SIZE_MAX;
    return range == MAP_FAILED;
}

static int end(void **state)
{
    (void)state;
    mem_set_overflow(NULL);
    overflow_heap_destroy(heap);
    return munmap(range, RANGE_BYTES);
}

TEST_WITH(each_size_wastes_little, begin, end)
{
    for (size_t size = 1 + POISON_GAP_BYTES; size <= OVERFLOW_SLAB_BYTES / 2; size++) {
        void *block = overflow_heap_alloc(heap, size - POISON_GAP_BYTES);
        assert_in_range(overflow_heap_block_bytes(heap, block), size, size + size / 8 + 15);
        assert_int_equal((uintptr_t)block % 16, 0);
        overflow_heap_free(heap, block);
    }
    assert_int_equal(overflow_heap_used_bytes(heap), 0);
}

TEST_WITH(space_is_reused_and_given_back, begin, end)
{
    static void *blocks[RANGE_BYTES / 8192];
    size_t count = 0;
    while ((blocks[count] = overflow_heap_alloc(heap, 9000)) != NULL) count++;
    assert_int_equal(count, SLAB_COUNT * (OVERFLOW_SLAB_BYTES / 9216));
    assert_null(overflow_heap_alloc(heap, SIZE_MAX));

    for (size_t i = 0; i < count; i += 2) overflow_heap_free(heap, blocks[i]);
    for (size_t i = 0; i < count; i += 2) assert_non_null(blocks[i] = overflow_heap_alloc(heap, 9000));
    for (size_t i = 0; i < count; i++) overflow_heap_free(heap, blocks[i]);
    assert_int_equal(committed_bytes, OVERFLOW_SLAB_BYTES);
    assert_non_null(overflow_heap_alloc(heap, RANGE_BYTES / 2 - OVERFLOW_SLAB_BYTES));
}

static enum mem_shortage check(size_t allocated_bytes, uint64_t expected_bytes)
{
    (void)expected_bytes;
    assert_true(allocated_bytes >= MEM_CHECK_BYTES);
    return shortage;
}

static void *alloc_block(size_t size_bytes)
{
    return overflow_heap_alloc(heap, size_bytes);
}

static void free_block(void *block)
{
    overflow_heap_free(heap, block);
}

static size_t block_bytes(const void *block)
{
    return overflow_heap_block_bytes(heap, block);
}

static void set_overflow(void)
{
    static struct mem_overflow port;
    port = (struct mem_overflow){
        check, alloc_block, free_block, block_bytes, NULL, (uintptr_t)range, (uintptr_t)range + RANGE_BYTES};
    mem_set_overflow(&port);
}

static bool has_overflowed(void *block)
{
    bool is_inside = (uintptr_t)block - (uintptr_t)range < RANGE_BYTES;
    mem_free(block);
    return is_inside;
}

TEST_WITH(bulk_data_overflows_first, begin, end)
{
    set_overflow();
    for (shortage = MEM_PLENTY; shortage <= MEM_EXHAUSTED; shortage++) {
        assert_int_equal(has_overflowed(mem_alloc_bulk(MEM_CHECK_BYTES)), shortage >= MEM_SHORT);
        assert_int_equal(has_overflowed(mem_alloc_bulk(1)), shortage >= MEM_SHORT);
        assert_int_equal(has_overflowed(mem_alloc(1)), shortage == MEM_EXHAUSTED);
        assert_false(has_overflowed(mem_alloc_aligned(4096, 4096)));
    }
    committed_bytes_max = 0;
    assert_false(has_overflowed(mem_alloc(5000)));
}

static void assert_filled(const uint8_t *block, size_t size, uint8_t byte)
{
    assert_true(size == 0 || (block[0] == byte && memcmp(block, block + 1, size - 1) == 0));
}

TEST_WITH(blocks_keep_their_content_and_are_counted_wherever_they_move, begin, end)
{
    static uint8_t *blocks[BLOCK_COUNT];
    static size_t sizes[BLOCK_COUNT];
    struct random random;
    random_seed(&random, 1);
    set_overflow();
    uint64_t before_bytes = mem_used_bytes();
    for (unsigned step = 0; step < 30000 / quick_step(3); step++) {
        if (step % 100 == 0) shortage = (enum mem_shortage)random_below(&random, MEM_EXHAUSTED + 1);
        if (step % 1000 == 0) committed_bytes_max = random_below(&random, RANGE_BYTES);
        size_t i = random_below(&random, BLOCK_COUNT), size = random_below(&random, 2u << random_below(&random, 21));
#ifdef __SANITIZE_THREAD__
        if (size == 0) size = 1; /* it says that an empty block has one usable byte, but reports a read of that byte */
#endif
        assert_filled(blocks[i], sizes[i], (uint8_t)i);
        if (random_chance(&random, 500)) {
            blocks[i] = mem_realloc(blocks[i], size);
            assert_filled(blocks[i], min_u64(size, sizes[i]), (uint8_t)i);
        } else {
            mem_free(blocks[i]);
            blocks[i] = step % 2 ? mem_alloc_bulk(size) : mem_alloc_zero(size);
            if (step % 2 == 0) assert_filled(blocks[i], size, 0);
        }
        sizes[i] = size;
        if (size > 0) memset(blocks[i], (uint8_t)i, size);
    }
    assert_true(overflow_heap_used_bytes(heap) > 0);
    uint64_t asked_bytes = 0;
    for (size_t i = 0; i < BLOCK_COUNT; i++) asked_bytes += sizes[i];
    assert_in_range(mem_used_bytes() - before_bytes, asked_bytes, 2 * asked_bytes);

    for (size_t i = 0; i < BLOCK_COUNT; i++) mem_free(blocks[i]);
    assert_int_equal(overflow_heap_used_bytes(heap), 0);
    assert_int_equal(mem_used_bytes(), before_bytes);
}

static void *replace_block(void *block)
{
    mem_free(block);
    return mem_alloc_aligned(4096, 100000);
}

TEST(blocks_are_counted_across_threads)
{
    uint64_t before_bytes = mem_used_bytes();
    pthread_t thread;
    void *block = mem_alloc(30000);
    assert_int_equal(pthread_create(&thread, NULL, replace_block, block), 0);
    assert_int_equal(pthread_join(thread, &block), 0);
    assert_in_range(mem_used_bytes() - before_bytes, 100000, 110000);

    mem_free(block);
    assert_int_equal(mem_used_bytes(), before_bytes);
}
