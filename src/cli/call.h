/*
 * call.h - client commands ("calls"): their declarations, argument parsing, requests and output.
 *
 * A struct call declares one command, and a struct call_run is one invocation of it. `coracle put` and `etcdctl put`
 * share a declaration; the name under which the binary runs selects the output format and the exit codes. call_table.c
 * and etcd/etcdctl.c find the call for a command line.
 *
 * Most calls send one request, and only declare how to fill it and how to print the response. A call that needs several
 * requests or a stream supplies `run`, which follows this pattern:
 *
 *      response = call_request(run, ETCD_RANGE, &request.base);
 *      if (response != NULL && !call_print_response(run, ETCD_RANGE, response)) … print it as text …
 *      return run->exit_code;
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
    CTL_UNREACHABLE = 2, /* etcdctl also uses it when some lease commands fail */
    CTL_BAD_INPUT = 3,
    CTL_BAD_FORMAT = 4, /* -w or another flag has an unknown value */
    CTL_INTERRUPTED = 5,
    CTL_BAD_ARGUMENTS = 128,
};

/* The output formats of etcdctl's -w flag. `coracle` always uses CALL_SIMPLE; enum remote_format says whether it prints
   JSON. */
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

/* The state of one invocation of a CLI command. */
struct call_run {
    const struct call *call;
    bool as_etcdctl;
    const char **arguments; /* positional arguments */
    size_t argument_count;
    char **child; /* argv of the child process of lock, elect or watch; or NULL */

    struct remote_options remote;
    enum call_format format; /* only used by etcdctl */
    bool hex;                /* keys, values and ids are printed in hexadecimal */

    struct session *session; /* NULL before the first request */
    struct arena arena;      /* for requests */
    const void *request;     /* the request that was sent, if the command sends only one */
    struct buffer problem;   /* the first usage error found while building the request */
    int problem_code;        /* etcdctl's exit code for the usage error in `problem`; 0 means CTL_BAD_ARGUMENTS */
    int exit_code;
};

struct call {
    /* The command's name, including its group, and its arguments: "lease ttl ID". The allowed number of arguments is
       derived from this text. */
    const char *usage;
    const char *ctl_usage; /* etcdctl's usage, if different; `coracle` accepts it as an alias */
    /* If not 0, the parser accepts up to this many positional arguments, so that `run` can reject the extra ones with a
       better message. */
    size_t most;
    bool takes_empty_prefix; /* `run` checks for empty arguments itself, with call_check_prefix and call_check_path */
    bool ignores_more;       /* etcdctl ignores extra arguments */
    const char *child;       /* usage of the child command: "[COMMAND [ARGUMENT]...]"; or NULL */
    const char *summary;     /* one line for command lists; starts in lowercase */
    /* Help texts for `coracle` (see struct option_table). The description defaults to the summary. */
    const char *description, *examples;
    struct call_flags flags;                /* flags that `coracle` and etcdctl share */
    struct call_flags own_flags, ctl_flags; /* flags that only `coracle` has, and flags that only etcdctl has */
    bool own_json;                          /* --json prints the command's own JSON format instead of etcd's */
    bool names_cluster;                     /* the change is hard to take back: see remote_announce_cluster */
    bool shares_context;                    /* the child gets the context of --context */
    bool prints_only_text;                  /* the command has neither --json nor -w */

    /* The default of --timeout if the command uses the REST API, or 0 if it uses gRPC. A REST command has no -w
       flag. */
    uint64_t rest_timeout_ms;

    /* The following fields are for commands that send a single request. */
    enum client_method method;
    const ProtobufCMessageDescriptor *request;
    size_t fields[2]; /* offsets of the request's string fields that receive the first two arguments */
    void (*fill)(struct call_run *run, void *request); /* optional; fills the other fields, or calls call_reject */
    /* Appends the response as text. If NULL, `done` or `ctl_done` is printed instead. */
    void (*print)(struct call_run *run, const void *response, struct buffer *out);
    const char *done;
    /* Both `done` and `ctl_done` are printf formats, whose parameters are the first two positional arguments. */
    const char *ctl_done;

    int ctl_failure; /* etcdctl's exit code if the request fails; 0 means CTL_FAILED */

    /* Implements a command that needs more than a single gRPC request. Returns the exit code. */
    int (*run)(struct call_run *run);
};

/* Commands that `coracle` and etcdctl share. Each array ends with a zeroed entry. */
extern const struct call get_calls[], put_calls[], del_calls[], compact_calls[], txn_calls[], watch_calls[];
extern const struct call lease_calls[], lock_calls[], user_calls[], role_calls[], auth_calls[], alarm_calls[];
extern const struct call own_auth_calls[];
/* Commands that only `coracle` has. */
extern const struct call hashkv_calls[], move_leader_calls[], member_calls[], status_calls[], doctor_calls[];
extern const struct call compare_calls[], backup_calls[], history_calls[], undo_calls[], usage_calls[];
extern const struct call mirror_calls[], quota_calls[], provision_calls[], top_calls[];
extern const struct call import_calls[], export_calls[], env_calls[], edit_calls[], register_calls[];
/* Commands that only etcdctl has. */
extern const struct call ctl_node_calls[], ctl_member_calls[], ctl_mirror_calls[];

/* Executes a command whose arguments have been parsed. Returns the exit code. */
int call_execute(struct call_run *run);
/* Frees the run's session and memory. Returns run->exit_code. */
int call_finish(struct call_run *run);

/* Records a usage error, which call_connect prints. Only the first one is kept. `code` is etcdctl's exit code for
   it. */
void call_reject(struct call_run *run, enum ctl_exit code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Call call_reject for an empty argument. An empty PREFIX stands for all keys, but only with --prefix. */
void call_check_prefix(struct call_run *run, const char *prefix, bool has_prefix_flag);
void call_check_path(struct call_run *run, const char *name, const char *path);
#define CALL_ALL_KEYS_ROW(variable) OPT_SWITCH("prefix", (variable), "Allow \"\" as PREFIX, which stands for all keys.")
/* Creates the session unless it exists. `signals` is passed to remote_connect. If a usage error was recorded or the
   connection flags are invalid, prints the error, sets run->exit_code and returns false. */
bool call_connect(struct call_run *run, bool signals);
/* Frees the session. The next call_connect creates a new one, without asking for the password again. */
void call_disconnect(struct call_run *run);
/* Sends a request on the open session, and prints nothing. Returns the response, which is valid until the next request,
   or NULL on failure (see session_error). */
void *call_try_request(struct call_run *run, enum client_method method, const ProtobufCMessage *request);
/* Calls call_connect and call_try_request, and sets run->exit_code. On failure, prints the error and returns NULL.
   `request` may be NULL if call_reject was called. */
void *call_request(struct call_run *run, enum client_method method, const ProtobufCMessage *request);
/* Returns true if the last request has failed, and certainly wasn't applied. */
bool call_was_rejected(const struct call_run *run);
/* Prints why the last request failed, and returns the exit code. */
int call_fail(struct call_run *run);
/* Returns the text that etcdctl would print for the session's last error. */
const char *call_ctl_error(const struct call_run *run);
/* Returns true if the command formats responses itself: as text, or in its own JSON format. */
bool call_prints_text(const struct call_run *run);
/* If a machine-readable format was selected, prints `response` in that format and returns true. If formatting fails,
   also sets run->exit_code. Returns false if the caller must print text instead. `response` may be one that the caller
   has built from several responses. */
bool call_print_response(struct call_run *run, enum client_method method, const ProtobufCMessage *response);
/* Appends what call_print_response prints. Requires that call_prints_text is false. */
void call_format_response(struct call_run *run, enum client_method method, const ProtobufCMessage *response,
                          struct buffer *out);
/* Returns the output style for keys and values that the flags select. */
struct key_style call_key_style(const struct call_run *run);
/* Calls call_request and call_print_response. Returns the response only if the caller still has to print it. */
void *call_request_text(struct call_run *run, enum client_method method, const ProtobufCMessage *request);

/* Returns the command's usage text, which begins with its name. */
const char *call_usage(const struct call *call, bool as_etcdctl);
/* Returns the length of the command name at the start of `usage`. */
size_t call_name_bytes(const char *usage);

/* Parses the words after the command's name into `run`. `common` has the global flags. Returns false after printing the
   help or an error; the caller then exits with run->exit_code. */
bool call_read_arguments(struct call_run *run, const struct call *call, struct call_flags common, int count,
                         char **words);

#endif
