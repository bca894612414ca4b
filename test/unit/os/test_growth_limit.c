/* The kernel enforces os_limit_growth. This is a separate test program because it can't run under qemu-user. */
#include "os/limits.h"

#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../unit.h"

static bool can_map(size_t size_bytes)
{
    return mmap(NULL, size_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) != MAP_FAILED;
}

TEST(a_process_cannot_grow_beyond_its_limit)
{
    pid_t child = fork();
    if (child == 0) {
        int fd = memfd_create("file", 0);
        bool is_limited = os_limit_growth(64u << 20, 1000) && os_free_memory().process_free_bytes <= 65u << 20;
        bool limits_memory = can_map(32u << 20) && !can_map(48u << 20);
        bool limits_files = pwrite(fd, "x", 1, 999) == 1 && pwrite(fd, "x", 1, 1000) < 0;
        _exit((is_limited ? 0 : 1) + (limits_memory ? 0 : 2) + (limits_files ? 0 : 4));
    }
    int status = -1;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
}
