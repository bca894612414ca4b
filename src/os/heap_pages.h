/*
 * heap_pages.h - makes the heap's pages cheaper, which halves the time of a start (docs/PERFORMANCE.md).
 *
 * A start fills hundreds of megabytes, and the kernel clears each page when it is first touched. Huge pages cause fewer
 * of these faults, and fewer misses afterwards. A thread can also touch the next pages while the core thread fills the
 * pages before them.
 *
 * Needs glibc's malloc and, for the thread, a Linux with MADV_POPULATE_WRITE (5.14). Does nothing on other systems.
 */
#ifndef CORACLE_OS_HEAP_PAGES_H
#define CORACLE_OS_HEAP_PAGES_H

/*
 * Asks for a heap of huge pages. glibc reads the setting (glibc.malloc.hugetlb=1: madvise) from the environment, before
 * main. So this function sets the variable and executes the program again, once. The process id, arguments and open
 * files stay the same. Returns if the variable GLIBC_TUNABLES is already set, or if the program can't be executed
 * again.
 */
void os_prefer_huge_pages(char **arguments);

/* The opposite, for a process that has to stay small: no huge pages from now on, and freed memory is returned soon. */
void os_keep_heap_small(void);

struct heap_prefault;

/* Until heap_prefault_end, the heap grows in larger steps, and a thread touches the new pages. */
struct heap_prefault *heap_prefault_begin(void);
/* Returns unused memory to the system. */
void heap_prefault_end(struct heap_prefault *prefault);

#endif
