#define _GNU_SOURCE 1
#include "node/cut_switch.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "os/net.h"

struct cut_switch {
    struct net *members;
    struct logger *logger;
    const char *file;
    struct os_signal *cut_signal, *join_signal;
    bool is_cut;
};

static void cut_switch_on_signal(void *user, int signal_number)
{
    struct cut_switch *cut_switch = user;
    bool cut = signal_number == CUT_SWITCH_CUT_SIGNAL;
    if (cut == cut_switch->is_cut) return;
    cut_switch->is_cut = cut;
    os_net_set_cut(cut_switch->members, cut);
    if (cut) {
        logger_warn(cut_switch->logger, "cut off from the other members", "remedy=\"coracle cluster start\"");
    } else {
        logger_info(cut_switch->logger, "no longer cut off from the other members", "signal=%d", signal_number);
    }
    int result = cut ? open(cut_switch->file, O_WRONLY | O_CREAT | O_CLOEXEC, 0644) : unlink(cut_switch->file);
    if (result < 0) {
        logger_warn(cut_switch->logger, "can't note whether this node is cut off", "file=%s error=\"%s\"",
                    cut_switch->file, strerror(errno));
    } else if (cut) {
        close(result);
    }
}

struct cut_switch *cut_switch_new(struct os_loop *loop, struct net *members, struct logger *logger)
{
    const char *file = getenv(CUT_SWITCH_VARIABLE);
    if (file == NULL || file[0] == '\0') return NULL;
    struct cut_switch *cut_switch = mem_alloc(sizeof *cut_switch);
    *cut_switch = (struct cut_switch){
        .members = members,
        .logger = logger,
        .file = file,
        .cut_signal = os_signal_new(loop, CUT_SWITCH_CUT_SIGNAL, cut_switch_on_signal, cut_switch),
        .join_signal = os_signal_new(loop, CUT_SWITCH_JOIN_SIGNAL, cut_switch_on_signal, cut_switch),
    };
    return cut_switch;
}

void cut_switch_free(struct cut_switch *cut_switch)
{
    if (cut_switch == NULL) return;
    os_signal_free(cut_switch->cut_signal);
    os_signal_free(cut_switch->join_signal);
    mem_free(cut_switch);
}
