/*
 * call.h - a row of the table of calls (call_table.h), and one run of it. `coracle put` and `etcdctl put` are the same
 * row. The name under which the program runs decides how the answer is printed.
 *
 * Most calls send one request: their rows say how the arguments fill it, and what is printed. Calls that need several
 * requests, or a stream, have a function `run`, which uses the steps below:
 *
 *     answer = call_request(run, ETCD_RANGE, &request.base);
 *     if (answer != NULL && !call_print_response(run, ETCD_RANGE, answer)) … print it as text …
 *     return run->exit_code;
 */
#ifndef CORACLE_CLI_CALL_H
#define CORACLE_CLI_CALL_H

#include "base/types.h"
#include "cli/keys/key_print.h"
#include "cli/remote.h"

/* The exit codes of etcdctl. */
enum ctl_exit {
    CTL_OK = 0,
    CTL_FAILED = 1,
    CTL_UNREACHABLE = 2, /* also the failure of some commands about leases */
    CTL_BAD_INPUT = 3,
    CTL_BAD_FORMAT = 4, /* -w or another flag has a value that doesn't exist */
    CTL_INTERRUPTED = 5,
    CTL_BAD_ARGUMENTS = 128,
};

/* The formats of etcdctl's -w. `coracle` has the first one, and those of remote_format. */
enum call_format { CALL_SIMPLE, CALL_FIELDS, CALL_JSON, CALL_TABLE, CALL_PROTOBUF, CALL_FORMAT_COUNT };
extern const char *const call_format_names[CALL_FORMAT_COUNT];

struct call_flags {
    const struct option_row *rows;
    size_t count;
};
#define CALL_FLAGS(table)                                                                                              \
    {                                                                                                                  \
        .rows = (table), .count = ARRAY_COUNT(table)                                                                   \
    }
#define CALL_REQUEST(number, type) .method = (number), .request = &type##__descriptor

struct call;

/* One run of the program. */
struct call_run {
    const struct call *call;
    bool as_etcdctl;
    const char **arguments; /* without flags */
    size_t argument_count;
    char **program; /* the words of the program that lock, elect or watch runs; NULL if there is none */

    struct remote_options remote;
    enum call_format format; /* as the next one, only for etcdctl */
    bool hex;                /* keys, values and ids are printed in hexadecimal */

    struct session *session; /* NULL before the first request */
    struct arena arena;      /* for requests */
    const void *request;     /* what was sent, if the row has only one request */
    struct buffer problem;   /* what is wrong with the arguments, found while the request was made */
    int problem_code;        /* etcdctl's exit code for the problem; 0 means CTL_BAD_ARGUMENTS */
    int exit_code;
};

struct call {
    /* The name, with its group, and the arguments: "lease ttl ID". The number of arguments follows from it. */
    const char *usage;
    const char *ctl_usage; /* the same for etcdctl, if it differs; `coracle` knows that name, too */
    size_t most;           /* more arguments than the usage has, which `run` refuses with a better message; or 0 */
    bool ignores_more;     /* etcdctl ignores further arguments */
    const char *program;   /* for the usage, if the call runs a program: "[COMMAND [ARGUMENT]...]"; otherwise NULL */
    const char *summary;   /* a few words for lists of commands */
    /* As in struct option_table, only for `coracle`. Without a description, its help has the summary. */
    const char *description, *examples;
    struct call_flags flags;                /* of both programs */
    struct call_flags own_flags, ctl_flags; /* only of `coracle`, or only of etcdctl */
    bool own_json;                          /* --json prints a format of its own, which `print` writes */

    /* If the call speaks REST, and so has no -w: the default of --timeout. Otherwise 0. */
    uint64_t rest_timeout_ms;

    /* For a call with one request. */
    enum client_method method;
    const ProtobufCMessageDescriptor *request;
    size_t fields[2]; /* where the arguments belong in the request, if these are texts: the offsets of char * */
    void (*fill)(struct call_run *run, void *request); /* fills the rest, or notes a problem; NULL if there is none */
    /* Appends the answer as text. If this is NULL, prints `done`. */
    void (*print)(struct call_run *run, const void *response, struct buffer *out);
    const char *done;
    const char *ctl_done; /* a format for the arguments */

    int ctl_failure; /* etcdctl's exit code if there is no answer; 0 means CTL_FAILED */

    /* For all other calls. Returns the program's exit code. */
    int (*run)(struct call_run *run);
};

/* The table: each list ends with an empty row. */
extern const struct call key_calls[], txn_calls[], watch_calls[], lease_calls[], lock_calls[], user_calls[],
    role_calls[], alarm_calls[];
/* Calls that only `coracle` has. */
extern const struct call node_calls[], member_calls[], status_calls[], doctor_calls[], compare_calls[], backup_calls[];
extern const struct call history_calls[], undo_calls[], usage_calls[], recover_calls[], mirror_calls[];
/* Calls that only etcdctl has. */
extern const struct call ctl_node_calls[], ctl_member_calls[], ctl_mirror_calls[];

/* Does what the arguments say. Returns the program's exit code. */
int call_execute(struct call_run *run);
/* Frees everything, and returns the program's exit code. */
int call_finish(struct call_run *run);

/* Notes what is wrong with the arguments. `code` is etcdctl's exit code for it. */
void call_reject(struct call_run *run, enum ctl_exit code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Opens the session; call_request does it by itself. `signals` is passed to remote_connect. Returns false after printing what is
   wrong with the arguments. */
bool call_connect(struct call_run *run, bool signals);
/* Returns the answer, which is valid until the next one, or NULL if there is none; session_error says why. The session
   must be open. */
void *call_try_request(struct call_run *run, enum client_method method, const ProtobufCMessage *request);
/* Opens the session if necessary, and returns the answer, or NULL after printing why there is none. `request` may be NULL
   if there is a problem. */
void *call_request(struct call_run *run, enum client_method method, const ProtobufCMessage *request);
/* Prints why the last request failed, and returns the exit code. */
int call_fail(struct call_run *run);
/* Returns etcdctl's text for that reason. */
const char *call_ctl_error(const struct call_run *run);
/* Returns true if answers are printed as text, or in a form that the call has itself. */
bool call_prints_text(const struct call_run *run);
/* Prints the last answer if a format for programs was asked for, and notes the exit code. Returns false if the answer is
   to be printed as text. `answer` is what etcdctl prints: it may be a summary of several answers. */
bool call_print_response(struct call_run *run, enum client_method method, const ProtobufCMessage *response);
/* Returns how the program prints keys and values. */
struct key_style call_key_style(const struct call_run *run);
/* Asks and prints: returns NULL if there is no text left to print. */
void *call_request_text(struct call_run *run, enum client_method method, const ProtobufCMessage *request);

#endif
