/* embed_snapshot.c - a member whose state is so large that its snapshot has several chunks. For each SIGUSR1, it
   commits one large command, and prints what it then knows. test_embed.py checks the output. */
#define _POSIX_C_SOURCE 200809L
#include <replog.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define COMMAND_BYTES (8u << 20)
#define STATE_WORD_COUNT (1u << 20)

static struct replog_node *node;
static uint32_t state[STATE_WORD_COUNT]; /* word i is i times the number of commands */
static unsigned load_count;

static void apply(void *user, const void *command, size_t size, void *request)
{
    (void)user, (void)command, (void)size, (void)request;
    for (uint32_t i = 0; i < STATE_WORD_COUNT; i++) state[i] += i;
}

static void save(void *user, struct replog_snapshot *snapshot)
{
    (void)user;
    replog_save(snapshot, state, sizeof state / 2);
    replog_save(snapshot, state + STATE_WORD_COUNT / 2, sizeof state / 2);
}

static void load(void *user, const void *saved, size_t size)
{
    (void)user;
    if (size != sizeof state) abort();
    memcpy(state, saved, size);
    load_count++;
}

static void print_state(void *request, enum replog_result result)
{
    (void)request;
    unsigned wrong_count = 0;
    for (uint32_t i = 0; i < STATE_WORD_COUNT; i++) wrong_count += state[i] != i * state[1];

    struct replog_report report;
    replog_look(node, &report);
    printf("%s: commands=%u wrong=%u loads=%u leader=%s leads=%d\n", replog_result_text(result), state[1], wrong_count,
           load_count, report.leader != NULL ? report.leader : "", report.leads);
    fflush(stdout);
}

static void propose(void *user)
{
    static char command[COMMAND_BYTES];
    replog_propose(node, command, sizeof command, print_state, user);
}

static void wake(int signal_number)
{
    (void)signal_number;
    replog_wake(node);
}

int main(int argc, char **argv)
{
    struct replog_member self = {.name = "a", .host = "127.0.0.1", .port = (uint16_t)atoi(argv[1])};
    struct replog_options options = {
        .name = "a", .members = &self, .member_count = 1, .directory = argv[argc - 1], .request_timeout_ms = 120000};
    struct replog_functions functions = {.apply = apply, .save = save, .load = load, .woken = propose};
    char text[REPLOG_TEXT_BYTES];

    node = replog_open(&options, &functions, NULL, text);
    if (node != NULL) {
        sigaction(SIGUSR1, &(struct sigaction){.sa_handler = wake, .sa_flags = SA_RESTART}, NULL);
        replog_read(node, print_state, NULL);
        replog_run(node, text);
    }
    fprintf(stderr, "%s\n", text);
    return 1;
}
