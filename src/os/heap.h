/*
 * heap.h - tuning of this process's heap.
 *
 * Startup fills hundreds of megabytes, and the kernel zeroes each page on its first fault. Huge pages reduce page
 * faults and TLB misses, and a thread can prefault pages ahead of the core thread. Together, these halve the startup
 * time.
 *
 * Requires glibc's malloc and, for prefaulting, MADV_POPULATE_WRITE (Linux 5.14). Has no effect on other systems.
 */
#ifndef CORACLE_OS_HEAP_H
#define CORACLE_OS_HEAP_H

/*
 * Enables transparent huge pages for the heap. glibc reads the setting (glibc.malloc.hugetlb=1) from the environment
 * before main, so this function sets GLIBC_TUNABLES and re-executes the binary once, keeping the process id, arguments
 * and open files. Returns only if the variable is already set or exec fails.
 */
void os_prefer_huge_pages(char **arguments);

/* From now on, the process and its children get no transparent huge pages, whatever the system's setting is. */
void os_disable_huge_pages(void);

/* Minimizes the memory footprint: disables huge pages, and makes malloc return freed memory promptly. */
void os_keep_heap_small(void);

/* Returns the heap's free pages to the system. That takes 2 to 4 microseconds for each run of free pages, even if it
   was returned before. Calling this on another thread doesn't help, because malloc is locked meanwhile. */
void os_release_free_memory(void);

struct heap_prefault;

/* Until heap_prefault_end, the heap grows in larger increments, and a thread prefaults the new pages. */
struct heap_prefault *heap_prefault_begin(void);
/* Stops the thread, frees `prefault`, and returns unused memory to the system. */
void heap_prefault_end(struct heap_prefault *prefault);

#endif
