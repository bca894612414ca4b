#include "api/audit/audit.h"

#include <inttypes.h>
#include <sys/queue.h>

#include "api/audit/audit_fields.h"
#include "api/etcd/etcd_error.h"
#include "base/bytes.h"
#include "base/hash_table.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/types.h"
#include "codec/json.h"

/* The memory limit for tracking late proposals: those that timed out but may still be applied. Above the limit, the
   oldest are logged with the outcome "unknown". */
#define LATE_BYTES_MAX (16u * 1024 * 1024)

/* Lines about rejected requests are rate-limited by token buckets that count bytes. Each user is hashed onto one of
   USER_BUDGETS buckets. The host of an unauthenticated client is hashed onto one of ANONYMOUS_BUDGETS separate buckets,
   so that such clients can't exhaust a user's bucket. */
#define USER_BUDGETS 256u
#define ANONYMOUS_BUDGETS 32u
#define BUDGET_BYTES_MAX (256u * 1024)
#define BUDGET_BYTES_PER_SECOND 1024u

#define SWEEP_INTERVAL TIME_NS_PER_S
#define WARNING_INTERVAL (10 * TIME_NS_PER_S)

/*
 * ---- recent writers: an in-memory ring of who wrote the latest revisions, for GET /v1/audit ----
 */

/* The maximum size of one page of GET /v1/audit. */
#define RECENT_WRITERS_RESPONSE_BYTES (1024u * 1024)

/* Zero-initialized means empty. */
struct recent_writers {
    struct recent_writer *ring;
    uint32_t first, count;
    size_t bytes;
};

/* The JSON fields that describe a writer. Reference-counted, so that consecutive revisions by the same writer share one
   copy. */
struct writer_text {
    uint32_t refs, size;
    uint8_t data[];
};

struct recent_writer {
    store_revision revision;
    struct writer_text *text;
};

static struct recent_writer *recent_writers_at(const struct recent_writers *writers, uint32_t index)
{
    return &writers->ring[(writers->first + index) % AUDIT_AUTHORS_COUNT_MAX];
}

static void forget_oldest(struct recent_writers *writers)
{
    struct writer_text *text = recent_writers_at(writers, 0)->text;
    writers->first = (writers->first + 1) % AUDIT_AUTHORS_COUNT_MAX;
    writers->count--;
    if (--text->refs > 0) return;
    writers->bytes -= text->size;
    mem_free(text);
}

/* Records the writer of a revision. `fields` describes the writer as JSON fields, each starting with a comma, and is
   copied. Revisions must be added in increasing order. */
static void recent_writers_add(struct recent_writers *writers, store_revision revision, struct bytes fields)
{
    if (writers->ring == NULL) writers->ring = mem_alloc(AUDIT_AUTHORS_COUNT_MAX * sizeof writers->ring[0]);
    while (writers->count == AUDIT_AUTHORS_COUNT_MAX || writers->bytes > AUDIT_AUTHORS_BYTES_MAX) {
        forget_oldest(writers);
    }
    struct writer_text *text = writers->count > 0 ? recent_writers_at(writers, writers->count - 1)->text : NULL;
    if (text == NULL || !bytes_equal(bytes_of(text->data, text->size), fields)) {
        text = mem_alloc(sizeof *text + fields.size);
        *text = (struct writer_text){.size = (uint32_t)fields.size};
        memcpy(text->data, fields.data, fields.size);
        writers->bytes += fields.size;
    }
    text->refs++;
    *recent_writers_at(writers, writers->count++) = (struct recent_writer){revision, text};
}

static void recent_writers_free(struct recent_writers *writers)
{
    while (writers->count > 0) forget_oldest(writers);
    mem_free(writers->ring);
}

/* Adds those of the authors whose revisions are below `end`, and older than all in the ring. */
static void recent_writers_prepend(struct recent_writers *writers, const struct audit_authors *authors,
                                   store_revision end)
{
    if (writers->count > 0) end = recent_writers_at(writers, 0)->revision;
    struct recent_writers all = {0};
    for (uint32_t i = authors->count; i-- > 0 && authors->items[i].revision < end;)
        recent_writers_add(&all, authors->items[i].revision, authors->items[i].fields);
    for (uint32_t i = 0; i < writers->count; i++) {
        const struct recent_writer *writer = recent_writers_at(writers, i);
        recent_writers_add(&all, writer->revision, bytes_of(writer->text->data, writer->text->size));
    }
    recent_writers_free(writers);
    *writers = all;
}

/* Appends "changes": the writers of the revisions `from` to `to`, oldest first. Also appends "next_revision" if they
   don't all fit into one page. */
static void recent_writers_append(const struct recent_writers *writers, store_revision from, store_revision to,
                                  struct buffer *out)
{
    uint32_t index = 0;
    for (uint32_t high = writers->count; index < high;) {
        uint32_t middle = index + (high - index) / 2;
        if (recent_writers_at(writers, middle)->revision < from) {
            index = middle + 1;
        } else {
            high = middle;
        }
    }
    json_append_format(out, ",'changes':[");
    for (size_t begin = out->size; index < writers->count && recent_writers_at(writers, index)->revision <= to;
         index++) {
        const struct recent_writer *writer = recent_writers_at(writers, index);
        if (out->size - begin >= RECENT_WRITERS_RESPONSE_BYTES) {
            json_append_format(out, "],'next_revision':%" PRId64, writer->revision);
            return;
        }
        json_append_format(out, ",{'revision':%lu", (uint64_t)writer->revision);
        buffer_append(out, writer->text->data, writer->text->size);
        json_append_format(out, "}");
    }
    json_append_format(out, "]");
}

enum call_state {
    CALL_BEGUN,
    CALL_RESPONDED,
    CALL_LOGGED, /* the call was logged as rejected, or it has made proposals, which get their own lines instead */
};

struct audit_call {
    struct audit *audit;
    enum call_state state;
    uint32_t budget;
    bool is_anonymous;  /* authentication is on, and the call has no user */
    bool is_truncated;  /* `subject` omits some of a transaction's keys */
    const char *action; /* the action to log for a call that proposes nothing, such as "snapshot"; NULL for a read */
    struct buffer who;  /* the JSON fields that describe the caller, from "user" to "method" */
    struct buffer subject;
};
/* Limits for the pool of reusable call structs. */
#define SPARE_CALLS_MAX 1024u
#define SPARE_BYTES_MAX 1024u

struct audited_proposal {
    struct hash_link in_proposals;
    TAILQ_ENTRY(audited_proposal) in_late;
    uint64_t request;               /* the request number in the replog; 0 once the proposal has timed out ("late") */
    struct entry_identity identity; /* set only once the proposal has timed out */
    raft_term term;                 /* set only once the proposal has timed out */
    uint32_t budget;
    /* `text` has three consecutive parts: the caller's JSON fields, the command's JSON fields, and a transaction's
       keys. These three offsets are the ends of those parts. */
    uint32_t who_end, command_end, size;
    uint8_t text[];
};

struct audit {
    struct audit_sink *sink;
    struct kv *kv;
    struct logger *logger;
    bool logs_reads;
    struct buffer line;
    struct arena arena;
    struct free_list spares;
    uint32_t spare_count;
    struct recent_writers writers;
    uint64_t cluster_id; /* 0 until it is known */

    struct hash_table proposals;         /* indexed by request number; timed-out proposals by sequence number */
    TAILQ_HEAD(, audited_proposal) late; /* proposals that timed out but may still be applied, oldest first */
    size_t late_bytes;
    /* The highest sequence number of a proposal that was logged as "unknown" but may still be applied. */
    uint64_t forgotten_sequence;

    uint32_t budget_used_bytes[USER_BUDGETS + ANONYMOUS_BUDGETS];
    uint64_t omitted, omitted_logged;
    time_ns swept_at, warns_at;
    uint64_t missing_logged, gaps_logged;
    /* The members that were already logged as having a lower audit level than this node; 0 in a free slot. */
    member_id unaudited[MEMBERS_MAX];
};

/* ---- lines ---- */

/* Starts a new audit line that begins with the JSON text in `fields`. */
static struct buffer *audit_line_begin(struct audit *audit, const void *fields, size_t size)
{
    buffer_clear(&audit->line);
    if (size > 0) buffer_append(&audit->line, fields, size);
    return &audit->line;
}

static void append_word(struct buffer *line, const char *name, const char *word)
{
    audit_append_text(line, name, bytes_of_string(word));
}

static void write_ok(struct audit *audit, bool is_minor)
{
    json_append_format(&audit->line, ",'outcome':'ok'");
    audit->sink->write(audit->sink, buffer_bytes(&audit->line), is_minor);
}

/* Charges the current line to a token bucket. Returns false, and counts the line as suppressed, if the bucket is
   empty. */
static bool charge_line_budget(struct audit *audit, uint32_t budget)
{
    uint32_t *used = &audit->budget_used_bytes[budget];
    bool fits = *used < BUDGET_BYTES_MAX;
    if (fits) *used += (uint32_t)audit->line.size;
    audit->omitted += !fits;
    return fits;
}

static void write_rejected(struct audit *audit, uint32_t budget, const char *reason)
{
    append_word(&audit->line, "outcome", "rejected");
    append_word(&audit->line, "reason", reason);
    if (charge_line_budget(audit, budget)) audit->sink->write(audit->sink, buffer_bytes(&audit->line), true);
}

static void log_suppressed_count(struct audit *audit)
{
    if (audit->omitted == audit->omitted_logged) return;
    struct buffer *line = audit_line_begin(audit, NULL, 0);
    append_word(line, "action", "rejections_omitted");
    audit_append_number(line, "count", audit->omitted - audit->omitted_logged);
    audit->sink->write(audit->sink, buffer_bytes(line), true);
    audit->omitted_logged = audit->omitted;
}

/* The state of writing continuation lines. These lines follow an audit line whose key list didn't fit, and contain the
   complete list. */
struct continuation {
    struct audit *audit;
    struct bytes who;
    bool is_minor;
    uint64_t part;
};

static struct buffer *continuation_begin(struct continuation *lines)
{
    struct buffer *line = audit_line_begin(lines->audit, lines->who.data, lines->who.size);
    append_word(line, "action", "continued");
    audit_append_number(line, "part", ++lines->part);
    return line;
}

static void continuation_next_line(void *user)
{
    struct continuation *lines = user;
    write_ok(lines->audit, lines->is_minor);
    continuation_begin(lines);
}

/* Logs all keys and ranges that the transaction names. The output is bounded by the size of the request. */
static void write_all_keys(struct audit *audit, struct bytes who, const struct txn *txn, bool is_minor)
{
    struct continuation lines = {audit, who, is_minor, 0};
    audit_append_txn(continuation_begin(&lines), txn, &(struct audit_line_breaker){continuation_next_line, &lines});
    write_ok(audit, is_minor);
}

/* ---- calls ---- */

static void append_claimed_user(struct buffer *out, const struct credentials *credentials)
{
    struct buffer decoded = {0};
    struct bytes name, password;
    if (credentials->kind == CREDENTIALS_PASSWORD &&
        credentials_decode(credentials->text, &decoded, &name, &password)) {
        audit_append_text(out, "claimed_user", name);
    }
    buffer_free(&decoded);
}

static struct audit_call *audit_call_new(struct audit *audit, const struct audit_client *client,
                                         const struct caller *caller)
{
    struct audit_call *call = free_list_pop(&audit->spares);
    if (call != NULL) {
        audit->spare_count--;
    } else {
        call = mem_alloc_zero(sizeof *call);
    }
    *call = (struct audit_call){.audit = audit, .who = call->who, .subject = call->subject};
    const struct users *users = kv_users(audit->kv);
    const struct user *user = caller->user != 0 ? users_find_id(users, caller->user) : NULL;
    call->is_anonymous = users->enabled && user == NULL;
    call->budget = (uint32_t)(user != NULL ? user->id % USER_BUDGETS
                                           : USER_BUDGETS + random_mix(caller->origin) % ANONYMOUS_BUDGETS);
    if (user != NULL) audit_append_text(&call->who, "user", buffer_bytes(&user->name));
    if (call->is_anonymous) append_claimed_user(&call->who, &client->credentials);
    if (client->common_name != NULL) append_word(&call->who, "certificate", client->common_name);
    append_word(&call->who, "address", client->address);
    if (client->proxy != NULL) append_word(&call->who, "proxy", client->proxy);
    return call;
}

/* Returns the action of a request that is audited although it changes no replicated state, or NULL. */
static const char *action_at(struct bytes path)
{
#define MAINTENANCE(method, json, action)                                                                              \
    {"/etcdserverpb.Maintenance/" method, action}, {"/v3/maintenance/" json, action},                                  \
    {                                                                                                                  \
        "/v3beta/maintenance/" json, action                                                                            \
    }
    static const struct {
        const char *path, *action;
    } actions[] = {{"/v1/snapshot", "snapshot"},
                   MAINTENANCE("Snapshot", "snapshot", "backup"),
                   MAINTENANCE("MoveLeader", "transfer-leadership", "move_leader"),
                   MAINTENANCE("Defragment", "defragment", "defragment")};
    for (size_t i = 0; i < ARRAY_COUNT(actions); i++) {
        if (bytes_equal(path, bytes_of_string(actions[i].path))) return actions[i].action;
    }
    return NULL;
}

void audit_begin_http(struct audit *audit, const struct audit_client *client, const struct http1_request *request,
                      struct caller *caller)
{
    struct audit_call *call = caller->audit = audit_call_new(audit, client, caller);
    audit_append_http(&call->who, &call->subject, request);
    call->action = action_at(request->path);
}

void audit_begin_grpc(struct audit *audit, const struct audit_client *client, const char *path, struct caller *caller)
{
    struct audit_call *call = caller->audit = audit_call_new(audit, client, caller);
    append_word(&call->who, "method", path);
    call->action = action_at(bytes_of_string(path));
}

static void call_destroy(struct audit_call *call)
{
    buffer_free(&call->who);
    buffer_free(&call->subject);
    mem_free(call);
}

void audit_call_free(struct audit_call *call)
{
    if (call == NULL) return;
    struct audit *audit = call->audit;
    if (call->state == CALL_BEGUN && call->action != NULL) {
        struct buffer *line = audit_line_begin(audit, call->who.data, call->who.size);
        append_word(line, "action", call->action);
        append_word(line, "outcome", "unknown");
        append_word(line, "reason", "canceled");
        if (charge_line_budget(audit, call->budget)) audit->sink->write(audit->sink, buffer_bytes(line), true);
    }

    bool is_large = call->who.capacity + call->subject.capacity > SPARE_BYTES_MAX;
    if (is_large || audit->spare_count == SPARE_CALLS_MAX || !free_list_push(&audit->spares, call)) {
        call_destroy(call);
        return;
    }
    buffer_clear(&call->who);
    buffer_clear(&call->subject);
    audit->spare_count++;
}

void audit_call_discard(struct audit_call *call)
{
    if (call != NULL) call_destroy(call);
}

void audit_note_message(struct audit_call *call, const ProtobufCMessageDescriptor *type, struct bytes message)
{
    if (call != NULL && call->subject.size == 0 && type != NULL) audit_append_message(&call->subject, type, message);
}

void audit_note_txn(struct audit_call *call, const struct txn *txn)
{
    if (call != NULL && call->subject.size == 0) call->is_truncated = !audit_append_txn(&call->subject, txn, NULL);
}

void audit_note_lease(struct audit_call *call, uint64_t id)
{
    if (call != NULL && call->subject.size == 0) audit_append_id(&call->subject, "lease", id);
}

/* Writes the audit line of a call, including its subject (such as its key). `reason` is NULL unless the call was
   rejected. */
static void log_call(const struct audit_call *call, const char *action, const char *reason)
{
    struct audit *audit = call->audit;
    bool is_minor = call->action == NULL;
    if (reason == NULL && is_minor && !audit->logs_reads) return;
    struct buffer *line = audit_line_begin(audit, call->who.data, call->who.size);
    if (action != NULL) append_word(line, "action", action);
    if (call->subject.size > 0) buffer_append(line, call->subject.data, call->subject.size);
    if (reason != NULL) {
        write_rejected(audit, call->budget, reason);
    } else if (!call->is_anonymous || charge_line_budget(audit, call->budget)) {
        write_ok(audit, is_minor);
    }
}

void audit_responded(struct audit_call *call)
{
    if (call == NULL || call->state != CALL_BEGUN) return;
    call->state = CALL_RESPONDED;
    log_call(call, call->action != NULL ? call->action : "read", NULL);
}

void audit_responded_txn(struct audit_call *call, const struct txn *txn)
{
    if (call == NULL || call->state != CALL_BEGUN) return;
    audit_responded(call);
    if (call->is_truncated && call->audit->logs_reads) write_all_keys(call->audit, buffer_bytes(&call->who), txn, true);
}

static void audit_reject_call(struct audit_call *call, const char *reason, bool lacks_permissions)
{
    if (call->state == CALL_LOGGED || (call->state == CALL_RESPONDED && !lacks_permissions)) return;
    call->state = CALL_LOGGED;
    log_call(call, call->action, reason);
}

void audit_rejected(struct audit_call *call, enum error error)
{
    if (call == NULL) return;
    if (error == ERR_NOT_FOUND) { /* a read that finds no key is logged as successful */
        audit_responded(call);
        return;
    }
    audit_reject_call(call, error_code(error), error_http_status(error) == 401 || error_http_status(error) == 403);
}

void audit_unreadable(struct audit *audit, const struct audit_client *client, uint64_t origin, enum error error)
{
    struct audit_call *call = audit_call_new(audit, client, &(struct caller){.origin = origin});
    audit_rejected(call, error);
    audit_call_free(call);
}

void audit_rejected_grpc(struct audit_call *call, enum grpc_status status, struct bytes text)
{
    /* These errors are logged with the same reason for gRPC and REST. */
    static const enum error known[] = {
        ERR_DENIED,          ERR_ANONYMOUS,      ERR_BAD_AUTH_TOKEN, ERR_STALE_AUTH_TOKEN, ERR_BAD_PASSWORD,
        ERR_TOO_LARGE,       ERR_OVERLOADED,     ERR_EMPTY_KEY,      ERR_COMPACTED,        ERR_NO_LEADER,
        ERR_SHUTTING_DOWN,   ERR_TIMEOUT,        ERR_QUOTA,          ERR_DIVERGED,         ERR_FUTURE_REVISION,
        ERR_LEASE_NOT_FOUND, ERR_USER_NOT_FOUND, ERR_ROLE_NOT_FOUND, ERR_NO_MEMORY,        ERR_FILES_DELETED,
        ERR_EMPTY_PASSWORD,
    };
    if (call == NULL || status == GRPC_OK) return;
    for (size_t i = 0; i < ARRAY_COUNT(known); i++) {
        if (!bytes_equal(text, bytes_of_string(etcd_error_text(etcd_error_of(known[i]))))) continue;
        audit_rejected(call, known[i]);
        return;
    }
    audit_reject_call(call, status == GRPC_INVALID_ARGUMENT ? error_code(ERR_BAD_REQUEST) : grpc_status_name(status),
                      false);
}

void audit_watch(struct audit_call *call, struct bytes key, struct bytes range_end, enum error error)
{
    if (call == NULL) return;
    call->state = CALL_RESPONDED;
    buffer_clear(&call->subject);
    audit_append_range(&call->subject, key, range_end);
    log_call(call, "watch", error != ERR_OK ? error_code(error) : NULL);
}

/* ---- proposals ---- */

/* This node generates both the request and the sequence numbers, so clients can't cause hash flooding, and no seed is
   needed. */
static uint64_t audit_hash_of(const struct hash_link *link, uint64_t seed)
{
    (void)seed;
    const struct audited_proposal *proposal = CONTAINER_OF(link, struct audited_proposal, in_proposals);
    return random_mix(proposal->request != 0 ? proposal->request : proposal->identity.sequence);
}

static struct audited_proposal *find_awaited(struct audit *audit, uint64_t request)
{
    if (request == 0) return NULL;
    struct hash_link *link = hash_table_chain(&audit->proposals, random_mix(request));
    for (; link != NULL; link = link->next) {
        struct audited_proposal *proposal = CONTAINER_OF(link, struct audited_proposal, in_proposals);
        if (proposal->request == request) return proposal;
    }
    return NULL;
}

static struct audited_proposal *find_late(struct audit *audit, const struct entry_identity *identity)
{
    if (TAILQ_EMPTY(&audit->late)) return NULL;
    struct hash_link *link = hash_table_chain(&audit->proposals, random_mix(identity->sequence));
    for (; link != NULL; link = link->next) {
        struct audited_proposal *proposal = CONTAINER_OF(link, struct audited_proposal, in_proposals);
        const struct entry_identity *own = &proposal->identity;
        bool is_same = own->sequence == identity->sequence && own->incarnation == identity->incarnation;
        if (proposal->request == 0 && is_same) return proposal;
    }
    return NULL;
}

static void remove_proposal(struct audit *audit, struct audited_proposal *proposal)
{
    hash_table_remove(&audit->proposals, &proposal->in_proposals, audit_hash_of(&proposal->in_proposals, 0));
    if (proposal->request == 0) {
        TAILQ_REMOVE(&audit->late, proposal, in_late);
        audit->late_bytes -= sizeof *proposal + proposal->size;
    }
    mem_free(proposal);
}

static void log_rejected_proposal(struct audit *audit, struct audited_proposal *proposal, enum error error)
{
    audit_line_begin(audit, proposal->text, proposal->size);
    write_rejected(audit, proposal->budget, error_code(error));
    remove_proposal(audit, proposal);
}

static void log_unknown_proposal(struct audit *audit, struct audited_proposal *proposal, const char *reason)
{
    struct buffer *line = audit_line_begin(audit, proposal->text, proposal->size);
    append_word(line, "outcome", "unknown");
    append_word(line, "reason", reason);
    audit->sink->write(audit->sink, buffer_bytes(line), false);
    remove_proposal(audit, proposal);
}

void audit_proposed(struct audit_call *call, uint64_t request, const struct entry *entry)
{
    if (call == NULL) return;
    struct audit *audit = call->audit;
    struct buffer *text = audit_line_begin(audit, call->who.data, call->who.size);
    struct command command = {0};
    if (entry_type_of(entry) == ENTRY_COMMAND) {
        if (command_decode(entry, &audit->arena, &command) != ERR_OK || audit_action_of(&command) == NULL) return;
        append_word(text, "action", audit_action_of(&command));
        audit_append_command(text, &command);
    } else {
        audit_append_member_change(text, entry);
    }
    size_t command_end = text->size;
    if (command.kind == COMMAND_TXN) audit_append_txn(text, &command.txn, NULL);
    struct audited_proposal *proposal = mem_alloc(sizeof *proposal + text->size);
    *proposal = (struct audited_proposal){.request = request,
                                          .budget = call->budget,
                                          .who_end = (uint32_t)call->who.size,
                                          .command_end = (uint32_t)command_end,
                                          .size = (uint32_t)text->size};
    memcpy(proposal->text, text->data, text->size);
    hash_table_insert(&audit->proposals, &proposal->in_proposals, audit_hash_of, 0);
    call->state = CALL_LOGGED;
}

void audit_not_proposed(struct audit *audit, uint64_t request, enum error error)
{
    struct audited_proposal *proposal = audit != NULL ? find_awaited(audit, request) : NULL;
    if (proposal != NULL) log_rejected_proposal(audit, proposal, error);
}

static void audit_on_failed(void *user, const struct replog_response *response)
{
    struct audit *audit = user;
    struct audited_proposal *proposal = find_awaited(audit, response->request);
    if (proposal == NULL) return;
    if (response->given_up.sequence == 0) {
        log_rejected_proposal(audit, proposal, response->error);
        return;
    }
    hash_table_remove(&audit->proposals, &proposal->in_proposals, audit_hash_of(&proposal->in_proposals, 0));
    proposal->request = 0;
    proposal->identity = response->given_up;
    proposal->term = response->term;
    hash_table_insert(&audit->proposals, &proposal->in_proposals, audit_hash_of, 0);
    TAILQ_INSERT_TAIL(&audit->late, proposal, in_late);
    audit->late_bytes += sizeof *proposal + proposal->size;
    while (audit->late_bytes > LATE_BYTES_MAX) {
        struct audited_proposal *oldest = TAILQ_FIRST(&audit->late);
        if (oldest->identity.sequence > audit->forgotten_sequence)
            audit->forgotten_sequence = oldest->identity.sequence;
        log_unknown_proposal(audit, oldest, error_code(ERR_TIMEOUT));
    }
}

/* Logs the timed-out proposals whose entries this member will never apply. */
static void sweep_late(struct audit *audit, const struct replog *log)
{
    for (struct audited_proposal *proposal = TAILQ_FIRST(&audit->late), *next; proposal != NULL; proposal = next) {
        next = TAILQ_NEXT(proposal, in_late);
        if (replog_may_have_applied(log, &proposal->identity)) {
            log_unknown_proposal(audit, proposal, "not_seen");
        } else if (replog_current(log)->applied_term > proposal->term) { /* see replog/core/proposals.c */
            log_rejected_proposal(audit, proposal, ERR_LEADER_CHANGED);
        }
    }
}

/* Logs all keys that a lease revocation has deleted. There are at most LEASE_REVOKED_KEYS_MAX of them. */
static void write_all_changes(struct audit *audit, struct bytes who, const struct store *store)
{
    struct continuation lines = {audit, who, false, 0};
    audit_append_changes(continuation_begin(&lines), store, store_current_revision(store) - 1,
                         &(struct audit_line_breaker){continuation_next_line, &lines});
    write_ok(audit, false);
}

/* Completes and writes the audit line of an applied command. The line's first `who_end` bytes describe the caller. If
   continuation lines are needed, they take their description of the caller from `who`. `who` must not point into
   audit->line. */
static void write_applied(struct audit *audit, const struct kv_applied *applied, size_t who_end, struct bytes who)
{
    if (applied->change_count == 0) {
        write_ok(audit, false);
        return;
    }

    struct buffer *line = &audit->line;
    const struct store *store = kv_store(audit->kv);
    store_revision revision = store_current_revision(store);
    const struct command *command = applied->command;
    enum command_kind kind = command->kind;
    recent_writers_add(&audit->writers, revision, bytes_of(line->data, who_end));
    if (kind != COMMAND_PUT) audit_append_number(line, "count", applied->change_count);
    audit_append_number(line, "revision", (uint64_t)revision);
    audit_append_id(line, "cluster_id", audit->cluster_id);
    bool is_complete =
        kind == COMMAND_PUT || kind == COMMAND_DELETE || audit_append_changes(line, store, revision - 1, NULL);
    if (is_complete && kind == COMMAND_TXN && audit->logs_reads)
        is_complete = audit_append_txn(line, &command->txn, NULL);
    write_ok(audit, false);
    if (is_complete) return;

    /* Write the complete list on continuation lines. A transaction may delete any number of keys, so list the ranges
       that it names rather than the deleted keys. */
    if (kind == COMMAND_TXN) {
        write_all_keys(audit, who, &command->txn, false);
    } else {
        write_all_changes(audit, who, store);
    }
}

/* Logs an entry that this member proposed on its own, without a client request. */
static void log_internal_entry(struct audit *audit, const struct kv_applied *applied)
{
    const struct command *command = applied->command;
    struct buffer *line = audit_line_begin(audit, NULL, 0);
    if (command == NULL) {
        const struct configuration *members = applied->entry->members;
        append_word(line, "action", "members_change");
        json_append_format(line, ",'members':[");
        for (uint32_t i = 0; i < members->count; i++) {
            const struct configured_member *member = &members->items[i];
            json_append_format(line, ",{'member':'%016" PRIx64 "','votes':%hhd", member->id,
                               (bool)(member->role == MEMBER_VOTER));
            append_word(line, "name", member->node_id);
            json_append_format(line, "}");
        }
        json_append_format(line, "]");
        write_ok(audit, false);
    } else if (applied->error == ERR_OK && audit_action_of(command) != NULL) {
        bool expires = command->kind == COMMAND_LEASE_REVOKE && !applied->lease_was_revoking;
        append_word(line, "action", expires ? "lease_expire" : audit_action_of(command));
        size_t who_end = line->size;
        audit_append_command(line, command);
        write_applied(audit, applied, who_end, bytes_of(NULL, 0));
    }
}

static void audit_on_applied(void *user, const struct kv_applied *applied)
{
    struct audit *audit = user;
    const struct replog_entry *entry = applied->entry;
    struct audited_proposal *proposal = find_awaited(audit, entry->request);
    if (proposal == NULL) proposal = find_late(audit, &entry->identity);
    if (proposal == NULL) {
        if (applied->is_current_incarnation && entry->identity.sequence > audit->forgotten_sequence)
            log_internal_entry(audit, applied);
        return;
    }
    if (applied->error != ERR_OK) {
        log_rejected_proposal(audit, proposal, applied->error);
        return;
    }
    enum command_kind kind = applied->command != NULL ? applied->command->kind : 0;
    struct bytes who = bytes_of(proposal->text, proposal->who_end);
    if (applied->change_count > 0 || (kind != COMMAND_TXN && kind != COMMAND_DELETE)) {
        audit_line_begin(audit, proposal->text, proposal->command_end);
        write_applied(audit, applied, who.size, who);
    } else if (audit->logs_reads) {
        struct buffer *line = audit_line_begin(audit, proposal->text, proposal->command_end);
        audit_append_number(line, "count", 0);
        bool is_complete = kind != COMMAND_TXN || audit_append_txn(line, &applied->command->txn, NULL);
        write_ok(audit, true);
        if (!is_complete) write_all_keys(audit, who, &applied->command->txn, true);
    }
    remove_proposal(audit, proposal);
}

/* ---- lifecycle and periodic work ---- */

struct audit *audit_new(struct audit_sink *sink, struct kv *kv, bool logs_reads, struct logger *logger)
{
    struct audit *audit = mem_alloc_zero(sizeof *audit);
    audit->sink = sink;
    audit->kv = kv;
    audit->logs_reads = logs_reads;
    audit->logger = logger;
    TAILQ_INIT(&audit->late);
    kv_observe(kv, &(struct kv_observer){.applied = audit_on_applied, .failed = audit_on_failed, .user = audit});
    return audit;
}

void audit_free(struct audit *audit)
{
    if (audit == NULL) return;
    struct hash_cursor cursor = {0};
    for (struct hash_link *link; (link = hash_table_next(&audit->proposals, &cursor)) != NULL;) {
        log_unknown_proposal(audit, CONTAINER_OF(link, struct audited_proposal, in_proposals),
                             error_code(ERR_SHUTTING_DOWN));
    }
    hash_table_free(&audit->proposals);
    log_suppressed_count(audit);
    while (audit->spares.first != NULL) call_destroy(free_list_pop(&audit->spares));
    recent_writers_free(&audit->writers);
    arena_free(&audit->arena);
    buffer_free(&audit->line);
    mem_free(audit);
}

static void warn_of_missing(struct audit *audit, time_ns now)
{
    struct audit_sink_state state = audit->sink->state(audit->sink);
    if (state.gap_count != audit->gaps_logged) {
        logger_warn(audit->logger, "the audit log is missing an unknown number of lines", "reason=%s",
                    state.gap_reason);
        audit->gaps_logged = state.gap_count;
    }
    if ((state.lines_missing == audit->missing_logged && state.problem[0] == '\0') || now < audit->warns_at) return;
    logger_warn(audit->logger, "the audit log can't keep up and is dropping lines", "missing=%" PRIu64 " cause=\"%s\"",
                state.lines_missing - audit->missing_logged,
                state.problem[0] != '\0' ? state.problem : "writing is too slow");
    audit->missing_logged = state.lines_missing;
    audit->warns_at = now + WARNING_INTERVAL;
}

bool audit_iteration_end(struct audit *audit, const struct replog *log, time_ns now)
{
    if (log != NULL) audit->cluster_id = replog_settings(log)->cluster_id;
    if (now < audit->swept_at + SWEEP_INTERVAL) return false;
    uint64_t earned = (uint64_t)((now - audit->swept_at) / TIME_NS_PER_S) * BUDGET_BYTES_PER_SECOND;
    audit->swept_at = now;
    for (size_t i = 0; i < ARRAY_COUNT(audit->budget_used_bytes); i++) {
        uint32_t *used = &audit->budget_used_bytes[i];
        *used = *used > earned ? *used - (uint32_t)earned : 0;
    }
    if (log != NULL) sweep_late(audit, log);
    log_suppressed_count(audit);
    warn_of_missing(audit, now);
    return true;
}

static enum audit_level level_of(const struct audit *audit)
{
    return audit->logs_reads ? AUDIT_READS : AUDIT_CHANGES;
}

void audit_note_member(struct audit *audit, const struct configuration *members, uint32_t position, uint64_t level)
{
    const struct configured_member *member = &members->items[position];
    member_id *slot = NULL;
    for (size_t i = 0; i < MEMBERS_MAX && (slot == NULL || *slot != member->id); i++) {
        member_id id = audit->unaudited[i];
        if (id == member->id || configuration_find(members, id) == NULL) slot = &audit->unaudited[i];
    }
    bool logs_less = level < (uint64_t)level_of(audit);
    if (slot == NULL || logs_less == (*slot == member->id)) return;
    *slot = logs_less ? member->id : 0;

    const char *setting = level == AUDIT_OFF ? "audit_log" : "audit_reads";
    struct buffer *line = audit_line_begin(audit, NULL, 0);
    append_word(line, "action", logs_less ? "member_unaudited" : "member_audited");
    append_word(line, "name", member->node_id);
    if (logs_less) append_word(line, "lacks", setting);
    audit->sink->write(audit->sink, buffer_bytes(line), false);
    if (!logs_less) return;
    logger_warn(audit->logger, "another member doesn't audit all requests that this one does", "node=%s lacks=%s",
                member->node_id, setting);
}

struct audit_status audit_status(const struct audit *audit)
{
    return (struct audit_status){
        .sink = audit->sink->state(audit->sink), .rejections_omitted = audit->omitted, .level = level_of(audit)};
}

/* The store has caught up, so a later revision than its own is one that the cluster has lost, and will use again. */
static void audit_take_authors(void *user, const struct audit_authors *authors)
{
    struct audit *audit = user;
    if (authors->cluster_id != audit->cluster_id) return;
    recent_writers_prepend(&audit->writers, authors, store_current_revision(kv_store(audit->kv)) + 1);
}

void audit_poll_authors(struct audit *audit)
{
    if (audit->cluster_id != 0) audit->sink->poll_authors(audit->sink, audit_take_authors, audit);
}

void audit_append_writers(const struct audit *audit, store_revision from, store_revision to, struct buffer *out)
{
    recent_writers_append(&audit->writers, from, to, out);
}
