/*
 * counter.c - several processes count together. None of them loses its count, however often they are killed.
 *
 *     cc counter.c $(pkg-config --cflags --libs replog) -o counter
 *     ./counter a /tmp/a 1000 a=127.0.0.1:7001 b=127.0.0.1:7002 c=127.0.0.1:7003
 *     (and the same for b and c)
 *
 * Each member counts to the limit. A command means "member M counts to N". If a member is killed, it doesn't know
 * whether its last command was applied. So it reads the state first, and resumes from there. Commands are idempotent,
 * since they set the count rather than increment it.
 */
#include <inttypes.h>
#include <replog.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct state {
    uint64_t counts[REPLOG_MEMBERS_MAX]; /* replicated */

    struct replog_node *node;
    size_t member_count, self;
    uint64_t limit;
    int has_told;
};

struct command {
    uint32_t member;
    uint64_t count;
};

/* ---- the replicated state machine ---- */

static void apply(void *user, const void *bytes, size_t size, void *request)
{
    struct state *state = user;
    struct command command;
    (void)request;
    if (size != sizeof command) return;
    memcpy(&command, bytes, size);
    if (command.member >= state->member_count || command.count != state->counts[command.member] + 1) return;
    state->counts[command.member]++;

    uint64_t sum = 0;
    for (size_t i = 0; i < state->member_count; i++) sum += state->counts[i];
    if (sum < state->limit * state->member_count || state->has_told) return;
    state->has_told = 1;
    printf("all have counted: %" PRIu64 "\n", sum);
    fflush(stdout);
}

static void save(void *user, struct replog_snapshot *snapshot)
{
    const struct state *state = user;
    replog_save(snapshot, state->counts, sizeof state->counts);
}

static void load(void *user, const void *bytes, size_t size)
{
    struct state *state = user;
    if (size == sizeof state->counts) memcpy(state->counts, bytes, size);
}

/* ---- counting ---- */

static void count_next(void *user, enum replog_result result);

static void count(struct state *state)
{
    struct command command;
    memset(&command, 0, sizeof command);
    command.member = (uint32_t)state->self;
    command.count = state->counts[state->self] + 1;
    if (command.count <= state->limit) replog_propose(state->node, &command, sizeof command, count_next, state);
}

static void count_next(void *user, enum replog_result result)
{
    struct state *state = user;
    if (result == REPLOG_OK) {
        count(state);
    } else if (result != REPLOG_STOPPED && result != REPLOG_FAILED) {
        replog_read(state->node, count_next, state); /* to find out whether the command was applied */
    }
}

/* ---- the process ---- */

static struct state state;

static void stop(int signal_number)
{
    (void)signal_number;
    replog_stop(state.node);
}

/* "name=host:port" */
static int read_member(char *text, struct replog_member *out)
{
    char *host = strchr(text, '='), *port = strrchr(text, ':');
    if (host == NULL || port == NULL || port < host) return 0;
    *host = *port = '\0';
    out->name = text;
    out->host = host + 1;
    out->port = (uint16_t)strtoul(port + 1, NULL, 10);
    return out->port != 0;
}

int main(int argc, char **argv)
{
    struct replog_member members[REPLOG_MEMBERS_MAX];
    if (argc < 5 || argc > 4 + REPLOG_MEMBERS_MAX) {
        fprintf(stderr, "usage: counter NAME DIRECTORY LIMIT NAME=HOST:PORT...\n");
        return 2;
    }
    state.limit = strtoull(argv[3], NULL, 10);
    for (int i = 4; i < argc; i++) {
        if (!read_member(argv[i], &members[state.member_count])) {
            fprintf(stderr, "counter: %s isn't NAME=HOST:PORT\n", argv[i]);
            return 2;
        }
        if (strcmp(members[state.member_count].name, argv[1]) == 0) state.self = state.member_count;
        state.member_count++;
    }

    struct replog_options options = {.name = argv[1],
                                     .members = members,
                                     .member_count = state.member_count,
                                     .directory = argv[2],
                                     .election_timeout_ms = 300,
                                     .level = REPLOG_WARNING};
    struct replog_functions functions = {.apply = apply, .save = save, .load = load};
    char text[REPLOG_TEXT_BYTES];
    state.node = replog_open(&options, &functions, &state, text);
    if (state.node == NULL) {
        fprintf(stderr, "counter: %s\n", text);
        return 1;
    }
    signal(SIGTERM, stop);
    signal(SIGINT, stop);
    replog_read(state.node, count_next, &state);
    int failed = replog_run(state.node, text);
    if (failed) fprintf(stderr, "counter: %s\n", text);
    signal(SIGTERM, SIG_IGN); /* the handler must not use the node any more */
    signal(SIGINT, SIG_IGN);
    replog_close(state.node);
    return failed ? 1 : 0;
}
