#include "test/sim/ports/sim_overflow.h"

#include <string.h>
#include <sys/mman.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/overflow_heap.h"
#include "base/random.h"

#define RANGE_BYTES ((size_t)1 << 30)
#define FULL_PER_MILLE 100u
#define SCRIBBLED_BYTES 256u

static struct overflow_heap *heap;
static struct mem_overflow port;
static struct random chance;
static bool is_on;

static bool commit_slabs(size_t offset, size_t size_bytes)
{
    (void)offset, (void)size_bytes;
    return !random_chance(&chance, FULL_PER_MILLE);
}

static void discard_slabs(size_t offset, size_t size_bytes)
{
    void *slabs = (void *)(port.begin + offset);
    UNPOISON(slabs, size_bytes);
    memset(slabs, 0, size_bytes); /* like MADV_DONTNEED, but without page faults at the next use */
    POISON(slabs, size_bytes);
}

static enum mem_shortage draw_shortage(size_t allocated_bytes, uint64_t expected_bytes)
{
    (void)allocated_bytes, (void)expected_bytes;
    return is_on ? (enum mem_shortage)random_below(&chance, MEM_EXHAUSTED + 1) : MEM_PLENTY;
}

static size_t block_bytes(const void *block)
{
    return overflow_heap_block_bytes(heap, block);
}

static void *alloc_block(size_t size_bytes)
{
    return is_on ? overflow_heap_alloc(heap, size_bytes) : NULL;
}

static void free_block(void *block)
{
    if (!POISON_IS_ON) memset(block, 0xa5, min_u64(block_bytes(block), SCRIBBLED_BYTES));
    overflow_heap_free(heap, block);
}

void sim_overflow_begin(uint64_t seed)
{
    if (heap == NULL) {
        uint8_t *begin =
            mmap(NULL, RANGE_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
        CHECK(begin != MAP_FAILED);
        heap = overflow_heap_new(&(struct overflow_range){begin, RANGE_BYTES, commit_slabs, discard_slabs});
        port = (struct mem_overflow){draw_shortage,
                                     alloc_block,
                                     free_block,
                                     block_bytes,
                                     NULL,
                                     (uintptr_t)begin,
                                     (uintptr_t)begin + RANGE_BYTES};
    }
    mem_set_overflow(&port);
    random_seed(&chance, seed);
    is_on = true;
}

void sim_overflow_end(void)
{
    is_on = false;
}
