#define _GNU_SOURCE 1
#include "node/cut_switch.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "os/net.h"

struct partition_switch {
    struct net *members;
    struct logger *logger;
    const char *file;
    struct os_signal *partition_signal, *heal_signal;
    bool is_partitioned;
};

static void partition_switch_on_signal(void *user, int signal_number)
{
    struct partition_switch *partition_switch = user;
    bool partitioned = signal_number == PARTITION_SIGNAL;
    if (partitioned == partition_switch->is_partitioned) return;
    partition_switch->is_partitioned = partitioned;
    os_net_set_cut(partition_switch->members, partitioned);
    if (partitioned) {
        logger_warn(partition_switch->logger, "cut off from the other members", "remedy=\"coracle cluster start\"");
    } else {
        logger_info(partition_switch->logger, "no longer cut off from the other members", "signal=%d", signal_number);
    }
    int result = partitioned ? open(partition_switch->file, O_WRONLY | O_CREAT | O_CLOEXEC, 0644)
                             : unlink(partition_switch->file);
    if (result < 0) {
        logger_warn(partition_switch->logger, "can't note whether this node is cut off", "file=%s error=\"%s\"",
                    partition_switch->file, strerror(errno));
    } else if (partitioned) {
        close(result);
    }
}

struct partition_switch *partition_switch_new(struct os_loop *loop, struct net *members, struct logger *logger)
{
    const char *file = getenv(PARTITION_FILE_VARIABLE);
    if (file == NULL || file[0] == '\0') return NULL;
    struct partition_switch *partition_switch = mem_alloc(sizeof *partition_switch);
    *partition_switch = (struct partition_switch){
        .members = members,
        .logger = logger,
        .file = file,
        .partition_signal = os_signal_new(loop, PARTITION_SIGNAL, partition_switch_on_signal, partition_switch),
        .heal_signal = os_signal_new(loop, PARTITION_HEAL_SIGNAL, partition_switch_on_signal, partition_switch),
    };
    return partition_switch;
}

void partition_switch_free(struct partition_switch *partition_switch)
{
    if (partition_switch == NULL) return;
    os_signal_free(partition_switch->partition_signal);
    os_signal_free(partition_switch->heal_signal);
    mem_free(partition_switch);
}
