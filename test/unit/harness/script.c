#include "script.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"
#include "harness.h"
#include "replog/core/membership_change.h"

#define WORDS_MAX 48

struct script {
    struct harness *harness;
    struct buffer trace;
    char *words[WORDS_MAX];
    uint32_t word_count;
    struct buffer *violations;
};

__attribute__((format(printf, 1, 2))) static _Noreturn void reject(const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vfprintf(stderr, format, arguments);
    va_end(arguments);
    fputs(", in a script\n", stderr);
    abort();
}

static const char *word(const struct script *script, uint32_t position)
{
    return position < script->word_count ? script->words[position] : "";
}

static uint64_t number(const struct script *script, uint32_t position)
{
    return strtoull(word(script, position), NULL, 10);
}

/* Returns the text of the option `name=text`, or NULL. */
static const char *option(const struct script *script, const char *name)
{
    size_t length = strlen(name);
    for (uint32_t i = 1; i < script->word_count; i++) {
        const char *text = script->words[i];
        if (strncmp(text, name, length) == 0 && text[length] == '=') return text + length + 1;
    }
    return NULL;
}

static uint64_t option_number(const struct script *script, const char *name)
{
    const char *text = option(script, name);
    return text == NULL ? 0 : strtoull(text, NULL, 10);
}

static bool flag(const struct script *script, const char *name)
{
    for (uint32_t i = 1; i < script->word_count; i++) {
        if (strcmp(script->words[i], name) == 0) return true;
    }
    return false;
}

static struct harness_member *member_at(struct script *script, uint32_t position)
{
    uint64_t id = number(script, position);
    if (id < 1 || id > script->harness->options.count) {
        reject("%s: no member '%s'", word(script, 0), word(script, position));
    }
    return &script->harness->members[id];
}

static member_id id_at(struct script *script, uint32_t position)
{
    return member_at(script, position)->id;
}

/* ---- starts and crashes ---- */

static void end_cluster(struct script *script)
{
    if (script->harness != NULL && script->harness->violation[0] != 0) {
        buffer_append_format(script->violations, "%s\n", script->harness->violation);
    }
    harness_free(script->harness);
    script->harness = NULL;
}

static void do_cluster(struct script *script)
{
    end_cluster(script);
    struct harness_options options = {
        .count = (uint32_t)number(script, 1),
        .initial_members = (uint32_t)option_number(script, "initial"),
        .learners = (uint32_t)option_number(script, "learners"),
        .witness = option_number(script, "witness"),
        .release = (uint32_t)option_number(script, "release"),
        .seed = option_number(script, "seed"),
        .append_bytes_max = option_number(script, "append"),
        .inflight_bytes_max = option_number(script, "inflight"),
        .cache_bytes_max = option_number(script, "cache"),
        .unapplied_bytes_max = option_number(script, "unapplied"),
        .any_commands = true,
        .manual_ticks = true,
    };
    script->harness = harness_new(&options);
    script->harness->trace = &script->trace;
    script->harness->quiet = true;
    if (!flag(script, "down")) harness_start_all(script->harness);
}

static void do_disk(struct script *script)
{
    struct log_disk *disk = &member_at(script, 1)->disk;
    if (option(script, "term") != NULL) disk->term = option_number(script, "term");
    if (option(script, "vote") != NULL) disk->vote = option_number(script, "vote");
    if (option(script, "commit") != NULL) disk->commit = option_number(script, "commit");
    for (const char *terms = option(script, "log"); terms != NULL && *terms != 0;) {
        char *end = NULL;
        log_disk_append(disk, entry_new(ENTRY_EMPTY, 0), strtoull(terms, &end, 10));
        terms = *end == ',' ? end + 1 : end;
    }
}

static void do_hello(struct script *script)
{
    struct replog_event event = {
        REPLOG_RAFT, .raft = {RAFT_PEER_CONNECTED, .connected = {.peer = id_at(script, 2),
                                                                 .incarnation = member_at(script, 2)->incarnation,
                                                                 .term = number(script, 3)}}};
    harness_step(script->harness, id_at(script, 1), &event);
}

/* ---- messages ---- */

/* The messages that a command selects: `TO` or `FROM->TO`, then perhaps a type, a count and `skip=N`. */
struct selection {
    member_id from, to; /* 0 for any member */
    const char *type;   /* NULL for any type */
    uint64_t count, skip;
};

static struct selection select_messages(const struct script *script)
{
    struct selection selection = {.count = UINT64_MAX, .skip = option_number(script, "skip")};
    const char *links = word(script, 1);
    const char *arrow = strstr(links, "->");
    selection.from = arrow == NULL ? 0 : strtoull(links, NULL, 10);
    selection.to = strtoull(arrow == NULL ? links : arrow + 2, NULL, 10);
    for (uint32_t i = 2; i < script->word_count; i++) {
        if (script->words[i][0] >= '0' && script->words[i][0] <= '9') {
            selection.count = number(script, i);
        } else if (strchr(script->words[i], '=') == NULL) {
            selection.type = script->words[i];
        }
    }
    return selection;
}

static bool is_selected(const struct selection *selection, const struct harness_frame *frame)
{
    return (selection->from == 0 || selection->from == frame->from) &&
           (selection->to == 0 || selection->to == frame->to) &&
           (selection->type == NULL || strcmp(selection->type, peer_message_type_name(frame->type)) == 0);
}

static void each_message(struct script *script, void (*act)(struct harness *harness, uint32_t position), bool takes)
{
    struct selection selection = select_messages(script);
    struct harness *harness = script->harness;
    uint32_t position = 0, left = harness->network_count;
    uint64_t done = 0, seen = 0;
    while (left-- > 0 && done < selection.count) {
        if (!is_selected(&selection, &harness->network[position]) || seen++ < selection.skip) {
            position++;
            continue;
        }
        act(harness, position);
        done++;
        if (!takes) position++;
    }
    if (done == 0) harness_print(harness, "(no such message)");
}

static void do_reorder(struct script *script)
{
    struct selection selection = select_messages(script);
    struct harness *harness = script->harness;
    uint32_t positions[256], count = 0;
    for (uint32_t i = 0; i < harness->network_count && count < 256; i++) {
        if (is_selected(&selection, &harness->network[i])) positions[count++] = i;
    }
    for (uint32_t i = 0; i < count / 2; i++) {
        struct harness_frame other = harness->network[positions[i]];
        harness->network[positions[i]] = harness->network[positions[count - 1 - i]];
        harness->network[positions[count - 1 - i]] = other;
    }
}

/* Returns the chain of an entry that some member has, or 0. */
static uint32_t chain_of(const struct harness *harness, raft_index index, raft_term term)
{
    for (member_id id = 1; id <= harness->options.count && term != 0; id++) {
        const struct harness_member *member = &harness->members[id];
        raft_term found;
        uint32_t chain;
        if (log_disk_term_at(&member->disk, index) == term) return log_disk_chain_at(&member->disk, index);
        if (member->replog != NULL && replog_entry_at(member->replog, index, &found, &chain) && found == term) {
            return chain;
        }
    }
    return 0;
}

/* Adds the entries of `T,T:KEY` to the message. The entries have these terms, and hold a put of the key if there is
   one. The message continues the log of a leader whose first command was its second entry. */
static void add_entries(Coracle__Peer__Message *message, const char *terms, uint32_t chain, struct buffer *records)
{
    while (terms != NULL && *terms != 0) {
        char *end = NULL;
        raft_term term = strtoull(terms, &end, 10);
        raft_index index = message->index + 1 + message->entry_count;
        size_t size = *end == ':' ? strcspn(end + 1, ",") : 0;
        struct entry *entry =
            size == 0 ? entry_new(ENTRY_EMPTY, 0) : command_put(bytes_of(end + 1, size), bytes_of(NULL, 0), 0);
        if (size > 0) entry_set_identity(entry, &(struct entry_identity){message->from, 1, index - 1});
        end += size == 0 ? 0 : 1 + size;
        terms = *end == ',' ? end + 1 : end;
        entry_seal(entry, index, term, chain);
        chain = entry_chain(entry);
        buffer_append(records, entry->record, entry->record_bytes);
        entry_unref(entry);
        message->entry_count++;
    }
}

static void do_receive(struct script *script)
{
    Coracle__Peer__Message message = {
        .base = PROTOBUF_C_MESSAGE_INIT(&coracle__peer__message__descriptor),
        .to = id_at(script, 1),
        .from = option_number(script, "from"),
        .term = option_number(script, "term"),
        .index = option_number(script, "index"),
        .log_term = option_number(script, "log_term"),
        .commit = option_number(script, "commit"),
        .context = option_number(script, "context"),
        .hint_index = option_number(script, "hint_index"),
        .hint_term = option_number(script, "hint_term"),
        .rejected = flag(script, "rejected"),
        .transfer = flag(script, "transfer"),
        .recovering = flag(script, "recovering"),
    };
    for (enum peer_message_type type = PEER_PREVOTE; type < PEER_MESSAGE_TYPE_END; type++) {
        if (strcmp(peer_message_type_name(type), word(script, 2)) == 0) message.type = type;
    }
    if (message.type == 0) reject("unknown message type '%s'", word(script, 2));

    struct buffer records = {0};
    add_entries(&message, option(script, "log"), chain_of(script->harness, message.index, message.log_term), &records);
    harness_receive_wire(script->harness, &message, buffer_bytes(&records));
    buffer_free(&records);
}

static void do_partition(struct script *script, bool cut)
{
    const char *links = word(script, 1);
    const char *dash = strchr(links, '-');
    if (dash == NULL) reject("cut or uncut: '%s' is not a link", links);
    bool one_way = dash[1] == '>';
    uint64_t a = strtoull(links, NULL, 10), b = strtoull(dash + (one_way ? 2 : 1), NULL, 10);
    script->harness->members[a].cuts[b] = cut;
    if (!one_way) script->harness->members[b].cuts[a] = cut;
}

static void isolate(struct harness *harness, member_id id, bool cut)
{
    for (member_id other = 1; other <= harness->options.count; other++) {
        harness->members[id].cuts[other] = harness->members[other].cuts[id] = cut;
    }
}

static void do_status(struct script *script)
{
    for (member_id id = 1; script->word_count == 1 && id <= script->harness->options.count; id++) {
        harness_print_status(script->harness, id);
    }
    for (uint32_t i = 1; i < script->word_count; i++) harness_print_status(script->harness, id_at(script, i));
}

/* ---- disks ---- */

static bool make_snapshot(struct harness *harness, member_id id, raft_index keep)
{
    harness->options.log_tail = keep;
    if (harness_snapshot_begin(harness, id) != ERR_OK) return false;
    while (!harness_snapshot_step(harness, id)) continue;
    return true;
}

static void do_fail_snapshot(struct script *script)
{
    struct replog_event event = {
        REPLOG_RAFT, .raft = {RAFT_SNAPSHOT_SENT, .snapshot_sent = {.peer = number(script, 2), .rejected = true}}};
    harness_step(script->harness, id_at(script, 1), &event);
}

/* ---- requests ---- */

static void do_propose(struct script *script)
{
    for (uint32_t i = 2; i < script->word_count; i++) {
        harness_command(script->harness, id_at(script, 1),
                        command_put(bytes_of_string(script->words[i]), bytes_of(NULL, 0), 0));
    }
}

static void do_transfer(struct script *script)
{
    struct replog_event event = {REPLOG_RAFT, .raft = {RAFT_TRANSFER, .target = number(script, 2)}};
    harness_step(script->harness, id_at(script, 1), &event);
}

static struct configuration read_members(const struct script *script)
{
    struct configuration members = {.index = number(script, 3)};
    for (const char *text = word(script, 2); *text != 0; text += strspn(text, ",)")) {
        bool learns = *text == '(';
        char *end;
        members.items[members.count].id = strtoull(text + learns, &end, 10);
        members.items[members.count++].role = learns ? MEMBER_LEARNER : MEMBER_VOTER;
        text = end;
    }
    return members;
}

static void do_learn(struct script *script)
{
    struct configuration members = read_members(script);
    struct replog_event event = {REPLOG_RAFT, .raft = {RAFT_MEMBERS_LEARNED, .members = &members}};
    harness_step(script->harness, id_at(script, 1), &event);
}

static void do_members(struct script *script)
{
    struct harness_member *member = member_at(script, 1);
    struct configuration wanted = read_members(script);
    const struct configuration *now = replog_members(member->replog);
    struct member_change change = {.forced = true};
    for (uint32_t i = 0; i < now->count; i++) {
        if (configuration_find(&wanted, now->items[i].id) != NULL) continue;
        change.kind = MEMBER_REMOVE;
        change.member.id = now->items[i].id;
    }
    for (uint32_t i = 0; i < wanted.count; i++) {
        const struct configured_member *old = configuration_find(now, wanted.items[i].id);
        if (old != NULL && old->role == wanted.items[i].role) continue;
        change.kind = old == NULL ? MEMBER_ADD : MEMBER_PROMOTE;
        change.member = wanted.items[i];
        change.member.peer_urls = member_urls_of("host", (uint16_t)change.member.id);
        snprintf(change.member.node_id, sizeof change.member.node_id, "node-%u", (unsigned)change.member.id);
    }
    harness_command(script->harness, member->id, member_change_entry(&change));
}

/* ---- commands ---- */

static bool is(const struct script *script, const char *command)
{
    return strcmp(script->words[0], command) == 0;
}

static bool do_lifecycle(struct script *script)
{
    struct harness *harness = script->harness;
    if (is(script, "cluster")) {
        do_cluster(script);
    } else if (is(script, "disk")) {
        do_disk(script);
    } else if (is(script, "corrupt")) {
        harness_disk_corruption(harness, id_at(script, 1), number(script, 2), !flag(script, "unknown"));
    } else if (is(script, "wipe")) {
        harness_disk_wipe(harness, id_at(script, 1));
    } else if (is(script, "suspect")) {
        harness_disk_suspect(harness, id_at(script, 1));
    } else if (is(script, "tamper")) {
        harness_tamper(harness, id_at(script, 1), 1);
    } else if (is(script, "start")) {
        for (uint32_t i = 1; i < script->word_count; i++) harness_start(harness, id_at(script, i));
    } else if (is(script, "crash")) {
        harness_crash(harness, id_at(script, 1), !flag(script, "silently"));
    } else if (is(script, "restart")) {
        harness_crash(harness, id_at(script, 1), true);
        harness_start(harness, id_at(script, 1));
    } else {
        return false;
    }
    return true;
}

static bool do_network(struct script *script)
{
    struct harness *harness = script->harness;
    if (is(script, "deliver")) {
        each_message(script, harness_deliver, true);
    } else if (is(script, "drop")) {
        each_message(script, harness_drop, true);
    } else if (is(script, "duplicate")) {
        each_message(script, harness_duplicate, false);
    } else if (is(script, "reorder")) {
        do_reorder(script);
    } else if (is(script, "receive")) {
        do_receive(script);
    } else if (is(script, "cut") || is(script, "uncut")) {
        do_partition(script, is(script, "cut"));
    } else if (is(script, "isolate")) {
        isolate(harness, id_at(script, 1), true);
    } else if (is(script, "heal")) {
        for (member_id id = 1; id <= harness->options.count; id++) isolate(harness, id, false);
    } else if (is(script, "connect")) {
        harness_connect(harness, id_at(script, 1), id_at(script, 2));
    } else if (is(script, "disconnect")) {
        harness_disconnect(harness, id_at(script, 1), id_at(script, 2));
    } else if (is(script, "hello")) {
        do_hello(script);
    } else {
        return false;
    }
    return true;
}

static bool do_time(struct script *script)
{
    struct harness *harness = script->harness;
    if (is(script, "tick")) {
        harness_pass(harness, (time_ns)number(script, 2) * TIME_NS_PER_MS);
        harness_tick(harness, id_at(script, 1));
    } else if (is(script, "hurry")) {
        harness_hurry(harness, id_at(script, 1), (time_ns)number(script, 2) * TIME_NS_PER_MS);
        harness_tick(harness, id_at(script, 1));
    } else if (is(script, "pass")) {
        harness_pass(harness, (time_ns)number(script, 1) * TIME_NS_PER_MS);
    } else if (is(script, "sleep")) {
        harness->now += (time_ns)number(script, 1) * TIME_NS_PER_MS;
    } else if (is(script, "run")) {
        harness_run(harness, (time_ns)number(script, 1) * TIME_NS_PER_MS);
    } else if (is(script, "elect")) {
        harness_pass(harness, 2 * HARNESS_ELECTION_TIMEOUT);
        harness_tick(harness, id_at(script, 1));
        harness_stabilize(harness);
    } else if (is(script, "stabilize")) {
        harness_stabilize(harness);
    } else if (is(script, "status")) {
        do_status(script);
    } else {
        return false;
    }
    return true;
}

static bool do_disk_work(struct script *script)
{
    struct harness *harness = script->harness;
    member_id id = id_at(script, 1);
    bool done = true;
    if (is(script, "save") || is(script, "save-unreported")) {
        done = harness_complete_save(harness, id, is(script, "save"));
    } else if (is(script, "write") || is(script, "write-unreported")) {
        done = harness_complete_write(harness, id, is(script, "write"));
    } else if (is(script, "report-save") || is(script, "report-write")) {
        struct replog_event event = {
            REPLOG_RAFT,
            .raft = {is(script, "report-save") ? RAFT_STATE_SAVED : RAFT_LOG_WRITTEN, .number = number(script, 2)}};
        harness_step(harness, id, &event);
    } else if (is(script, "read-log")) {
        done = harness_complete_log_read(harness, id, flag(script, "gone"));
    } else if (is(script, "snapshot")) {
        done = make_snapshot(harness, id, number(script, 2));
    } else if (is(script, "send-snapshot")) {
        harness_send_snapshot(harness, member_at(script, 1), id_at(script, 2));
    } else if (is(script, "fail-snapshot")) {
        do_fail_snapshot(script);
    } else if (is(script, "install")) {
        done = harness_complete_install(harness, id);
    } else {
        return false;
    }
    if (!done) harness_print(harness, "(nothing to do)");
    return true;
}

static bool do_request(struct script *script)
{
    if (is(script, "propose")) {
        do_propose(script);
    } else if (is(script, "read")) {
        harness_read(script->harness, id_at(script, 1), 0);
    } else if (is(script, "flush")) {
        harness_flush(script->harness, id_at(script, 1));
    } else if (is(script, "transfer")) {
        do_transfer(script);
    } else if (is(script, "members")) {
        do_members(script);
    } else if (is(script, "learn")) {
        do_learn(script);
    } else {
        return false;
    }
    return true;
}

static void run_command(void *user, char *line)
{
    struct script *script = user;
    bool quiet = false, flushed = true;
    script->word_count = 0;
    for (char *text = strtok(line, " "); text != NULL; text = strtok(NULL, " ")) {
        if (script->word_count == 0 && strcmp(text, "quietly") == 0) {
            quiet = true;
        } else if (script->word_count == 0 && strcmp(text, "unflushed") == 0) {
            flushed = false;
        } else if (script->word_count < WORDS_MAX) {
            script->words[script->word_count++] = text;
        }
    }
    if (script->word_count == 0) return;
    if (script->harness == NULL && !is(script, "cluster")) reject("'%s' before 'cluster'", script->words[0]);
    if (script->harness != NULL) script->harness->quiet = quiet;
    if (!do_lifecycle(script) && !do_network(script) && !do_time(script) && !do_request(script) &&
        !do_disk_work(script)) {
        reject("unknown command '%s'", script->words[0]);
    }
    if (flushed) harness_flush_all(script->harness);
    script->harness->quiet = false;
}

/* ---- blocks ---- */

char *script_next_line(char **at)
{
    if (**at == 0) return NULL;
    char *line = *at;
    char *end = strchr(line, '\n');
    if (end == NULL) {
        *at = line + strlen(line);
    } else {
        *end = 0;
        *at = end + 1;
    }
    return line;
}

static void append_line(struct buffer *out, const char *line)
{
    buffer_append_string(out, line);
    buffer_append_byte(out, '\n');
}

/* Runs one block's commands. If `single` is true, the trace needs no headings. */
static void run_block(const struct script_interpreter *interpreter, struct buffer *commands, uint32_t command_count,
                      struct buffer *out)
{
    char *at = (char *)commands->data;
    char *line;
    size_t before = out->size;
    while ((line = script_next_line(&at)) != NULL) {
        char heading[256];
        snprintf(heading, sizeof heading, "> %s", line);
        buffer_clear(interpreter->trace);
        interpreter->run_command(interpreter->user, line);
        if (interpreter->trace->size == 0) continue;
        if (command_count > 1) append_line(out, heading);
        buffer_append(out, interpreter->trace->data, interpreter->trace->size);
    }
    if (out->size == before) append_line(out, "(nothing)");
}

void script_run_blocks(char *text, const struct script_interpreter *interpreter, struct buffer *out)
{
    struct buffer commands = {0};
    uint32_t command_count = 0;
    char *line;
    while ((line = script_next_line(&text)) != NULL) {
        if (strcmp(line, "----") == 0) {
            append_line(out, line);
            buffer_append_byte(&commands, 0);
            run_block(interpreter, &commands, command_count, out);
            buffer_clear(&commands);
            command_count = 0;
            while ((line = script_next_line(&text)) != NULL && line[0] != 0) continue;
            buffer_append_byte(out, '\n');
            continue;
        }
        append_line(out, line);
        if (line[0] == 0 || line[0] == '#') continue;
        append_line(&commands, line);
        command_count++;
    }
    if (command_count > 0) reject("the last commands have no line '----' after them");
    buffer_free(&commands);
}

void script_run(char *text, struct buffer *out, struct buffer *violations)
{
    struct script script = {.violations = violations};
    script_run_blocks(text, &(struct script_interpreter){run_command, &script, &script.trace}, out);
    end_cluster(&script);
    buffer_free(&script.trace);
}
