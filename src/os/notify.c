#include "os/notify.h"

#include <fcntl.h>
#include <signal.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

bool os_is_systemd_service(void)
{
    if (getenv("NOTIFY_SOCKET") != NULL) return true;

    /* A shell in a desktop's terminal may inherit these variables, so they count only for the service's main process.
       systemd sets SYSTEMD_EXEC_PID since version 248. */
    const char *pid = getenv("SYSTEMD_EXEC_PID");
    return pid != NULL ? strtol(pid, NULL, 10) == getpid() : getenv("INVOCATION_ID") != NULL && getppid() == 1;
}

void os_ignore_sighup_as_service(void)
{
    /* Only systemd identifies itself. But no service manager or container runtime provides a controlling terminal,
       unless it is asked to. */
    int terminal = open("/dev/tty", O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (terminal < 0 || os_is_systemd_service()) signal(SIGHUP, SIG_IGN);
    if (terminal >= 0) close(terminal);
}

void os_notify(const char *state)
{
    const char *path = getenv("NOTIFY_SOCKET");
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    if (path == NULL || path[0] == '\0' || strlen(path) >= sizeof address.sun_path) return;
    memcpy(address.sun_path, path, strlen(path));
    if (path[0] == '@') address.sun_path[0] = '\0'; /* an abstract address */
    socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + strlen(path));
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) return;
    sendto(fd, state, strlen(state), MSG_NOSIGNAL, (const struct sockaddr *)&address, size);
    close(fd);
}
