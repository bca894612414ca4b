/* An overrun and a use after free in each allocator of src/base. */
#include "../sanitizer.h"
#include "base/arena.h"
#include "base/bytes.h"
#include "base/mem.h"
#include "base/overflow_heap.h"

static const size_t sizes[] = {1, 7, 8, 16, 64, 3000, ARENA_CHUNK_BYTES, OVERFLOW_SLAB_BYTES};

#ifdef __SANITIZE_ADDRESS__
_Static_assert(POISON_IS_ON, "the build must define CORACLE_ASAN");
#endif

TEST(an_object_in_an_arena_ends_before_the_next_one_and_with_a_reset)
{
    for (size_t i = 0; i < ARRAY_COUNT(sizes); i++) {
        struct arena arena = {0};
        void *first = arena_alloc(&arena, sizes[i]), *second = arena_alloc(&arena, sizes[i]);
        assert_ends_after(first, sizes[i]);
        assert_ends_after(second, sizes[i]);

        arena_reset(&arena);
        void *third = arena_alloc(&arena, sizes[i]);
        assert_inaccessible(first);
        assert_ends_after(third, sizes[i]);
        arena_free(&arena);
        assert_inaccessible(third);
    }
}

TEST(a_buffer_ends_with_its_content)
{
    struct buffer buffer = {0};
    buffer_append_string(&buffer, "abc");
    assert_ends_after(buffer.data, 3);
    buffer_append_format(&buffer, "%d", 42);
    assert_ends_after(buffer.data, 5);
    buffer_append_format(&buffer, "%200d", 42);
    assert_ends_after(buffer.data, 205);
    buffer_consume(&buffer, 200);
    assert_ends_after(buffer.data, 5);
    assert_ends_after(buffer_string(&buffer), 6);

    buffer_reserve(&buffer, 20);
    assert_ends_after(buffer.data, 25);
    buffer_truncate(&buffer, 10);
    assert_ends_after(buffer.data, 10);
    buffer_clear(&buffer);
    assert_inaccessible(buffer.data);
    buffer_free(&buffer);
}

TEST(a_growing_array_ends_with_its_last_item)
{
    uint32_t *items = NULL, *first = NULL, capacity = 0;
    for (uint32_t count = 0; count < 18; count++) {
        MEM_GROW(items, count, capacity);
        assert_ends_after(items, (count + 1) * sizeof items[0]);
        if (count == 0) first = items;
    }
    assert_inaccessible(first);
    mem_free(items);
}

TEST(a_free_list_hides_no_use_after_free)
{
    struct free_list list = {0};
    void *old = mem_alloc(24);
    if (!free_list_push(&list, old)) mem_free(old);
    void *block = free_list_pop(&list);
    assert_ptr_equal(block, POISON_IS_ON ? NULL : old);
    if (block == NULL) block = mem_alloc(24);
    assert_inaccessible(old);
    assert_ends_after(block, 24);
    mem_free(block);
}

static bool commit(size_t offset, size_t size_bytes)
{
    (void)offset, (void)size_bytes;
    return true;
}

static void discard(size_t offset, size_t size_bytes)
{
    (void)offset, (void)size_bytes;
}

TEST(a_block_of_the_overflow_ends_before_the_next_one_and_when_it_is_freed)
{
    struct overflow_range range = {mem_alloc(32 * OVERFLOW_SLAB_BYTES), 32 * OVERFLOW_SLAB_BYTES, commit, discard};
    struct overflow_heap *heap = overflow_heap_new(&range);
    for (size_t i = 0; i < ARRAY_COUNT(sizes); i++) {
        void *first = overflow_heap_alloc(heap, sizes[i]), *second = overflow_heap_alloc(heap, sizes[i]);
        assert_ends_after(first, sizes[i]);
        overflow_heap_free(heap, first);
        assert_inaccessible(first);
        assert_ends_after(second, sizes[i]);
    }
    overflow_heap_destroy(heap);
    mem_free(range.begin);
}
