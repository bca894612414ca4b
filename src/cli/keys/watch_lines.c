#include "cli/keys/watch_lines.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cli/cli.h"
#include "cli/keys/key_requests.h"
#include "cli/keys/txn_text.h"

#define WATCHES_MAX 64u
/* The time between two looks at stdin, which isn't part of the session. */
#define INPUT_INTERVAL (50 * TIME_NS_PER_MS)

struct interactive_watches {
    struct call_run *run;
    const struct resumable_watch *like;
    size_t count;
    struct {
        struct resumable_watch watch;
        struct session_stream *stream;
    } items[WATCHES_MAX];
    struct buffer input; /* the last line, while it is incomplete */
};

static void interactive_open_stream(struct interactive_watches *watches, size_t i)
{
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &watches->items[i].watch.create;
    watches->items[i].stream = session_stream_open(watches->run->session, ETCD_WATCH, &request.base);
}

/* Adds a watch for a line "watch KEY [END] [flags] [-- PROGRAM [ARGUMENT]...]". */
static void interactive_add_watch(struct interactive_watches *watches, int count, char **words)
{
    const char *keys[2];
    size_t key_count;
    char **program;
    struct buffer help = {0}, *problem = &watches->run->problem;
    struct watch_flag_values options = {0};
    const struct option_row rows[] = {WATCH_ROWS(&options)};
    const struct option_table table = {.usage = "watch KEY [END] [flags]",
                                       .description = "",
                                       .rows = rows,
                                       .row_count = ARRAY_COUNT(rows),
                                       .positional_max = ARRAY_COUNT(keys),
                                       .command = &program};
    enum options_outcome outcome = options_parse(&table, count, words, keys, &key_count, problem, &help);
    cli_print_and_free(&help);
    if (outcome != OPTIONS_OK) return;
    if (watches->count == WATCHES_MAX) {
        buffer_append_format(problem, "there are %u watches already", WATCHES_MAX);
        return;
    }
    struct resumable_watch *watch = &watches->items[watches->count].watch;
    *watch = *watches->like;
    watch->command = program;
    watch_request(&options, keys, key_count, &watches->run->arena, &watch->create, problem);
    if (problem->size == 0) interactive_open_stream(watches, watches->count++);
}

static void interactive_run_line(struct interactive_watches *watches, const char *line)
{
    struct call_run *run = watches->run;
    /* The words stay in the arena, since a watch may need those of its program. */
    char **words = arena_alloc(&run->arena, (TXN_TEXT_WORDS_MAX + 1) * sizeof *words);
    int count = txn_text_words(line, words, &run->arena, &run->problem);
    if (count > 0 && strcmp(words[0], "watch") == 0) {
        interactive_add_watch(watches, count - 1, words + 1);
    } else if (count > 0 && strcmp(words[0], "progress") == 0) {
        Etcdserverpb__WatchProgressRequest progress = ETCDSERVERPB__WATCH_PROGRESS_REQUEST__INIT;
        Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
        request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST;
        request.progress_request = &progress;
        for (size_t i = 0; i < watches->count; i++) session_stream_send(watches->items[i].stream, &request.base);
    } else if (count >= 0) {
        buffer_append_string(&run->problem, "the only commands are \"watch KEY\" and \"progress\"");
    }
    if (run->problem.size == 0) return;
    fprintf(stderr, "Invalid command %s (%.*s)\n", line, (int)run->problem.size, (const char *)run->problem.data);
    buffer_clear(&run->problem);
}

/* Runs the commands in the lines that have arrived. Returns false if stdin has ended. */
static bool interactive_read_input(struct interactive_watches *watches)
{
    struct pollfd input = {.fd = STDIN_FILENO, .events = POLLIN};
    char piece[4096];
    while (poll(&input, 1, 0) > 0) {
        ssize_t size = read(STDIN_FILENO, piece, sizeof piece);
        if (size <= 0) return false;
        buffer_append(&watches->input, piece, (size_t)size);
        uint8_t *end;
        while ((end = memchr(watches->input.data, '\n', watches->input.size)) != NULL) {
            *end = '\0';
            interactive_run_line(watches, (const char *)watches->input.data);
            buffer_consume(&watches->input, (size_t)(end - watches->input.data) + 1);
            if (watches->input.size == 0) break;
        }
    }
    return true;
}

/* Prints the messages that arrived. If the stream broke, opens it again at another node. If the server ended it, ends
   the program. */
static void interactive_read_stream(struct interactive_watches *watches, size_t i)
{
    struct session_stream *stream = watches->items[i].stream;
    const Etcdserverpb__WatchResponse *response;
    while ((response = session_stream_poll(stream)) != NULL) {
        if (response->canceled) {
            fprintf(stderr, "watch was canceled (%s)\n", response->cancel_reason);
        } else if (watch_handle_response(&watches->items[i].watch, response) != CLI_OK) {
            exit(CTL_FAILED);
        }
    }
    if (!session_stream_ended(stream)) return;
    bool broke = session_stream_is_resumable(stream);
    if (!broke) exit(cli_fail(CTL_FAILED, "%s", call_ctl_error(watches->run)));
    session_stream_free(stream);
    interactive_open_stream(watches, i);
}

int watch_interactive(struct call_run *run, const struct resumable_watch *like)
{
    static struct interactive_watches watches;
    struct session *session = run->session;
    watches.run = run;
    watches.like = like;
    while (interactive_read_input(&watches)) {
        session_wait(session, session_now(session) + INPUT_INTERVAL);
        for (size_t i = 0; i < watches.count; i++) interactive_read_stream(&watches, i);
    }
    for (size_t i = 0; i < watches.count; i++) session_stream_free(watches.items[i].stream);
    buffer_free(&watches.input);
    return cli_fail(CTL_BAD_INPUT, "stdin has ended");
}
