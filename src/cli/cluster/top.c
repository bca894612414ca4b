/*
 * top.c - `coracle top` shows who causes the load. One member reports for the entire cluster (GET /v1/load).
 */
#include "cli/call.h"

#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <unistd.h>

#include "base/mem.h"
#include "cli/cluster/top_table.h"
#include "cli/screen.h"

#define REFRESH_INTERVAL (2 * TIME_NS_PER_S)
#define KEY_POLL_MS 40u
#define PERIOD_DEFAULT_S 6
#define PERIOD_MAX_S 900
#define OVERVIEW_LINES 6
#define CLIENT_ID_BYTES 17

static const char *since_flag, *until_flag, *client_flag;
static bool once_flag;

enum top_state { TOP_CURRENT, TOP_QUERY_CHANGED, TOP_QUITTING };

struct top {
    struct session *session;
    int64_t since_s, until_s;        /* the period, in seconds ago */
    char opened_id[CLIENT_ID_BYTES]; /* the client that Enter has opened, or "" */
    enum top_view view;
    const json_t *load; /* the last valid response, in `arena` */
    struct arena arena;

    /* Only for the full screen: */
    enum top_state state;
    bool is_interrupted; /* a key has changed `state` since the last request was sent */
    size_t selected;
    char problem[SESSION_EXPLANATION_BYTES]; /* why `load` is stale, or "" */
};

static const json_t *top_rows(const struct top *top)
{
    return json_object_get(top->load, top_view_names[top->view]);
}

static const char *top_row_id(const struct top *top, size_t index)
{
    return json_get_text(json_array_get(top_rows(top), index), "id");
}

/* Replaces top->load. On failure, keeps it and returns false; the session has the error. */
static bool top_fetch(struct top *top)
{
    struct buffer path = {0};
    const char *client = top->opened_id[0] != '\0' ? top->opened_id : client_flag;
    buffer_append_format(&path, "/v1/load?since=%" PRId64 "&until=%" PRId64, top->since_s, top->until_s);
    if (client != NULL) {
        buffer_append_string(&path, "&client=");
        buffer_append_for_url(&path, bytes_of_string(client));
    }
    struct arena arena = {0};
    const json_t *load = session_call_json(top->session, "GET", buffer_string(&path), "", "clients", &arena);
    buffer_free(&path);
    if (load == NULL) {
        arena_free(&arena);
        return false;
    }

    /* Once it was moved, the selection follows its client, so that Enter doesn't open another one. */
    const char *selected_id = top->selected > 0 ? top_row_id(top, top->selected) : "";
    top->load = load;
    if (top->selected >= json_array_size(top_rows(top))) top->selected = 0;
    for (size_t i = 0; selected_id[0] != '\0' && i < json_array_size(top_rows(top)); i++) {
        if (strcmp(top_row_id(top, i), selected_id) == 0) top->selected = i;
    }
    arena_free(&top->arena);
    top->arena = arena;
    return true;
}

static void top_print(const struct top *top, bool json, bool is_overview)
{
    struct buffer out = {0};
    struct top_layout layout = {.columns = isatty(STDOUT_FILENO) ? screen_measure().columns : INT_MAX,
                                .lines = is_overview ? OVERVIEW_LINES : INT_MAX};
    if (json) {
        json_append_value(&out, top->load, "");
        buffer_append_byte(&out, '\n');
    } else {
        top_append_summary(top->load, top->until_s, layout.columns, &out);
        for (enum top_view view = 0; view < TOP_VIEW_COUNT; view++) {
            if (!is_overview && view != top->view) continue;
            buffer_append_byte(&out, '\n');
            top_append_table(top->load, view, layout, &out);
        }
    }
    cli_print_and_free(&out);
}

/* ---- the full screen ---- */

static void top_draw(const struct top *top)
{
    enum { FRAME_LINES = 5, OPENED_CLIENT_LINES = 6 }; /* tabs, headings, blank lines, and the footer */
    struct buffer out = {0};
    struct screen_size size = screen_measure();
    bool is_opened = top->opened_id[0] != '\0';
    int summary_lines = top_append_summary(top->load, top->until_s, size.columns, &out);
    buffer_append_format(&out, SCREEN_BOLD "%s\n", top->problem);
    for (enum top_view view = 0; view < TOP_VIEW_COUNT; view++) {
        buffer_append_format(&out, "%s %d %s " SCREEN_NORMAL, view == top->view ? SCREEN_REVERSE : "", (int)view + 1,
                             top_view_names[view]);
    }
    buffer_append_string(&out, "  period ");
    buffer_append_format(&out, top->since_s % 60 == 0 ? "%" PRId64 "m" : "%" PRId64 "s",
                         top->since_s % 60 == 0 ? top->since_s / 60 : top->since_s);
    buffer_append_string(&out, is_opened || client_flag != NULL ? ", filtered\n\n" : "\n\n");

    struct top_layout layout = {
        .columns = size.columns, .lines = size.lines - summary_lines - FRAME_LINES, .is_styled = true};
    if (top->state == TOP_QUERY_CHANGED) {
        buffer_append_string(&out, "Waiting for a response.");
    } else if (is_opened && top->view == TOP_CLIENTS) {
        layout.lines = (layout.lines - OPENED_CLIENT_LINES) / 2;
        for (enum top_view view = TOP_CLIENTS; view <= TOP_REQUESTS; view++) {
            top_append_table(top->load, view, layout, &out);
            buffer_append_byte(&out, '\n');
        }
    } else {
        layout.has_selection = true;
        layout.selected = top->selected;
        top_append_table(top->load, top->view, layout, &out);
    }
    screen_draw(buffer_string(&out), is_opened ? "q quit   1-4 view   t period   Esc all clients"
                                               : "q quit   1-4 view   t period   Up/Down select   Enter open a client");
    buffer_free(&out);
}

static int64_t top_next_period_s(int64_t period_s)
{
    static const int64_t periods_s[] = {60, 300, PERIOD_MAX_S};
    for (size_t i = 0; i < ARRAY_COUNT(periods_s); i++) {
        if (periods_s[i] > period_s) return periods_s[i];
    }
    return PERIOD_DEFAULT_S;
}

static void top_switch_view(struct top *top, int view)
{
    top->view = (enum top_view)((view + TOP_VIEW_COUNT) % TOP_VIEW_COUNT);
    top->selected = 0;
}

/* Ends the request in flight, or the pause before the next one. */
static void top_interrupt(struct top *top, enum top_state state)
{
    top->state = state;
    top->is_interrupted = true;
    session_abort_call(top->session, ERR_TIMEOUT);
    session_wake(top->session);
}

static void top_open_client(struct top *top, const char *id)
{
    text_format(top->opened_id, sizeof top->opened_id, "%s", id);
    top_switch_view(top, TOP_CLIENTS);
    top_interrupt(top, TOP_QUERY_CHANGED);
}

static void top_handle_key(struct top *top, int key)
{
    switch (key) {
    case 'q':
        top_interrupt(top, TOP_QUITTING);
        break;
    case 't':
        top->since_s = top_next_period_s(top->since_s);
        top_interrupt(top, TOP_QUERY_CHANGED);
        break;
    case '\n':
        if (top->view == TOP_CLIENTS) top_open_client(top, top_row_id(top, top->selected));
        break;
    case SCREEN_ESCAPE:
        top_open_client(top, "");
        break;
    case SCREEN_UP:
        if (top->selected > 0) top->selected--;
        break;
    case SCREEN_DOWN:
        if (top->selected + 1 < json_array_size(top_rows(top))) top->selected++;
        break;
    case SCREEN_LEFT:
    case SCREEN_RIGHT:
        top_switch_view(top, (int)top->view + (key == SCREEN_LEFT ? -1 : 1));
        break;
    default:
        if (key >= '1' && key < '1' + TOP_VIEW_COUNT) top_switch_view(top, key - '1');
    }
}

/* Keys are polled, because libuv would make the terminal non-blocking, also for the output and the shell. */
static void top_poll_keys(void *user)
{
    struct top *top = user;
    int key;
    while (top->state != TOP_QUITTING && (key = screen_read_key()) != SCREEN_NO_KEY) {
        top_handle_key(top, key);
        top_draw(top);
    }
}

static void top_on_signal(void *user, int signal_number)
{
    if (signal_number == SIGTSTP) {
        screen_leave();
        raise(SIGSTOP);
        screen_enter();
    }
    top_draw(user);
}

static void top_refresh(struct top *top)
{
    top->is_interrupted = false;
    bool succeeded = top_fetch(top);
    if (top->is_interrupted || session_signal(top->session) != 0) return;

    if (succeeded) {
        top->state = TOP_CURRENT;
        top->problem[0] = '\0';
    } else {
        session_explain_error(top->session, "Not current", top->problem);
        if (session_error(top->session) == ERR_TIMEOUT) session_use_next_node(top->session);
    }
    top_draw(top);
}

static int top_run_screen(struct top *top)
{
    struct os_loop *loop = session_loop(top->session);
    struct os_ticker *keys = os_ticker_new(loop, KEY_POLL_MS, top_poll_keys, top);
    struct os_signal *resize = os_signal_new(loop, SIGWINCH, top_on_signal, top);
    struct os_signal *suspend = os_signal_new(loop, SIGTSTP, top_on_signal, top);
    screen_enter();
    top_draw(top);

    time_ns due = session_now(top->session) + REFRESH_INTERVAL;
    while (top->state != TOP_QUITTING && session_signal(top->session) == 0) {
        if (top->is_interrupted || session_now(top->session) >= due) {
            due = session_now(top->session) + REFRESH_INTERVAL;
            top_refresh(top);
        } else {
            session_wait(top->session, due);
        }
    }

    screen_leave();
    os_signal_free(suspend);
    os_signal_free(resize);
    os_ticker_free(keys);
    return top->state == TOP_QUITTING ? CLI_OK : 128 + session_signal(top->session);
}

/* ---- the command ---- */

/* Parses a duration such as "5m" or "-5m". Leaves *out_s unchanged if `text` is NULL. Prints any error. */
static bool top_parse_age(const char *flag, const char *text, int64_t *out_s)
{
    if (text == NULL) return true;
    uint64_t age_s = 0;
    bool is_valid = duration_parse(text + (text[0] == '-'), DURATION_S, &age_s) && age_s <= PERIOD_MAX_S;
    *out_s = (int64_t)age_s;
    return is_valid || cli_error("--%s: \"%s\" isn't a duration of up to 15m, such as 30s or 5m", flag, text);
}

static int run_top(struct call_run *run)
{
    struct top top = {.since_s = until_flag != NULL ? PERIOD_MAX_S : PERIOD_DEFAULT_S};
    const char *view = run->argument_count > 0 ? run->arguments[0] : top_view_names[TOP_CLIENTS];
    top.view = text_find(view, top_view_names, TOP_VIEW_COUNT);
    if (top.view == TOP_VIEW_COUNT)
        return cli_fail(CLI_USAGE, "unknown view \"%s\"; use clients, prefixes, requests or slowest", view);
    if (!top_parse_age("since", since_flag, &top.since_s)) return CLI_USAGE;
    if (!top_parse_age("until", until_flag, &top.until_s)) return CLI_USAGE;
    if (top.since_s <= top.until_s)
        return cli_fail(CLI_USAGE, "--since must be longer ago than --until, which is now by default");

    /* A period in the past would slide away from what the user wants to see, so it is printed once. */
    bool prints_once = once_flag || run->remote.json || top.until_s > 0;
    bool is_live = !prints_once && screen_is_available();
    if (!call_connect(run, is_live)) return run->exit_code;
    top.session = run->session;
    if (!top_fetch(&top)) return remote_fail(run->session, NULL);

    if (is_live) {
        run->exit_code = top_run_screen(&top);
    } else {
        top_print(&top, run->remote.json, run->argument_count == 0);
    }
    arena_free(&top.arena);
    return run->exit_code;
}

static const struct option_row top_flags[] = {
    OPT_TEXT("since", &since_flag, "DURATION",
             "Show the load since this long ago, at most 15m. The default is 6s, or 15m with --until."),
    OPT_TEXT("until", &until_flag, "DURATION", "Show the load until this long ago, and don't refresh."),
    OPT_TEXT("client", &client_flag, "NAME", "Show only the load of this user, host or program."),
    OPT_SWITCH("once", &once_flag, "Print once, also in a terminal."),
};

const struct call top_calls[] = {
    {.usage = "top [VIEW]",
     .summary = "show who causes the load: clients, prefixes and requests, heaviest first",
     .description =
         "Shows the load of the entire cluster, heaviest first. VIEW is one of:\n\n"
         "  clients    user, host and program\n"
         "  prefixes   the first two segments of the keys\n"
         "  requests   the kind of request, such as a list without a limit\n"
         "  slowest    single requests, and where their time went\n\n"
         "In a terminal, the display refreshes every 2 s, and its last line lists the keyboard shortcuts.\n"
         "Outside a terminal, the command prints VIEW once; without a VIEW, it prints the first rows of every\n"
         "view.\n\n"
         "The column SHARE estimates how much of the members' CPU time a row accounts for. A write counts for\n"
         "every member. KEYS counts the keys that the row's requests had to visit. If there are too many rows\n"
         "to track, small rows are merged, and marked with a *. A ~ marks a number that may be too low.\n\n"
         "With authentication, this command needs the role root. --json prints the response of GET /v1/load.\n",
     .examples = "  coracle top\n"
                 "  coracle top requests --client=10.0.0.5\n"
                 "  coracle top slowest --since=10m --until=5m\n",
     .flags = CALL_FLAGS(top_flags),
     .rest_timeout_ms = REMOTE_TIMEOUT_MS,
     .run = run_top},
    {0},
};
