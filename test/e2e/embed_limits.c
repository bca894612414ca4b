/* embed_limits.c - calls the library with invalid and maximal arguments, and prints each result. test_embed.py checks
   the output. */
#include <replog.h>
#include <stdio.h>
#include <stdlib.h>

static struct replog_node *node;

static void apply(void *user, const void *command, size_t size, void *request)
{
    (void)user;
    (void)command;
    (void)request;
    printf("applied %zu\n", size);
}

static void save(void *user, struct replog_snapshot *snapshot)
{
    (void)user;
    (void)snapshot;
}

static void load(void *user, const void *state, size_t size)
{
    (void)user;
    (void)state;
    (void)size;
}

static void done(void *request, enum replog_result result)
{
    printf("%s: %s\n", (const char *)request, replog_result_text(result));
}

static void last_done(void *request, enum replog_result result)
{
    done(request, result);
    replog_stop(node);
}

static void propose_largest(void *command, enum replog_result result)
{
    (void)result;
    replog_propose(node, command, REPLOG_COMMAND_BYTES_MAX, last_done, "the largest");
}

int main(int argc, char **argv)
{
    struct replog_member self = {.name = "a", .host = "127.0.0.1", .port = (uint16_t)atoi(argv[1])};
    struct replog_options options = {
        .name = "a", .members = &self, .member_count = 1, .directory = argv[argc - 1], .level = REPLOG_ERROR};
    struct replog_functions functions = {.apply = apply, .load = load};
    char text[REPLOG_TEXT_BYTES];
    if (replog_open(&options, &functions, NULL, text) == NULL) printf("open: %s\n", text);
    functions.save = save;
    self.name = options.name = "a;b";
    if (replog_open(&options, &functions, NULL, text) == NULL) printf("open: %s\n", text);
    self.name = options.name = "a";
    node = replog_open(&options, &functions, NULL, text);
    if (node == NULL) return 1;
    size_t size = (size_t)REPLOG_COMMAND_BYTES_MAX + 1;
    void *command = calloc(1, size);
    replog_propose(node, command, size, done, "one byte more");
    replog_propose(node, NULL, 0, NULL, NULL);
    replog_propose(node, "1", 1, propose_largest, command);
    int failed = replog_run(node, text);
    free(command);
    replog_close(node);
    return failed;
}
