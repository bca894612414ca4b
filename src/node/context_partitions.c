/*
 * context_partitions.c - cuts the node off from the other members at a signal, and reconnects it at another.
 */
#include "node/context_partitions.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "node/context_state.h"
#include "os/loop.h"
#include "os/net/net.h"

static void context_on_partition_signal(void *user, int signal_number)
{
    struct context *context = user;
    bool partitioned = signal_number == PARTITION_SIGNAL;
    if (partitioned == context->is_partitioned) return;
    context->is_partitioned = partitioned;
    os_net_set_partitioned(context->member_net, partitioned);
    if (partitioned) {
        logger_warn(context->logger, "partitioned from the other members", "remedy=\"coracle cluster start\"");
    } else {
        logger_info(context->logger, "no longer partitioned from the other members", "signal=%d", signal_number);
    }
    int result = partitioned ? open(context->partition_file, O_WRONLY | O_CREAT | O_CLOEXEC, 0644)
                             : unlink(context->partition_file);
    if (result < 0) {
        logger_warn(context->logger, "can't update the partition marker file", "file=%s error=\"%s\"",
                    context->partition_file, strerror(errno));
    } else if (partitioned) {
        close(result);
    }
}

void context_enable_simulated_partitions(struct context *context)
{
    context->partition_file = getenv(PARTITION_FILE_VARIABLE);
    if (context->partition_file == NULL || context->partition_file[0] == '\0') return;
    context->partition_signal = os_signal_new(context->loop, PARTITION_SIGNAL, context_on_partition_signal, context);
    context->heal_signal = os_signal_new(context->loop, PARTITION_HEAL_SIGNAL, context_on_partition_signal, context);

    /* A partition outlasts the restart as a fork, as a real one would. */
    if (context->server_config.member.fork_requested && access(context->partition_file, F_OK) == 0)
        context_on_partition_signal(context, PARTITION_SIGNAL);
}
