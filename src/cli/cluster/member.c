/*
 * member.c - `coracle member list`, `add`, `remove`, `update`, `promote` and `replace`, and `coracle upgrade finish`.
 */
#include "cli/call.h"

#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "base/release.h"
#include "base/shell_word.h"
#include "cli/cli.h"
#include "cli/terminal.h"
#include "codec/base64.h"
#include "codec/json.h"
#include "os/crypto/crypto.h"
#include "replog/configuration/configuration.h"
#include "replog/join/join_token.h"

#define MEMBERS_PATH "/v1/cluster/members"
/* The default of --timeout. It is longer than the node's --api-timeout, so that the node stops working on the request
   before this command reports a timeout. */
#define TIMEOUT_MS 10000u

static bool learner, witness, force, detach;
static const char *with;

/* Sends a REST request whose response lists the members. `body` is a JSON object, or NULL. Returns the response,
   allocated in `arena`. On failure, prints the error and returns NULL. */
static const json_t *send_members_request(struct call_run *run, struct arena *arena, const char *method,
                                          const char *path, struct buffer *body)
{
    if (!call_connect(run, false)) return NULL;
    const char *text = body != NULL ? buffer_string(body) : "";
    const json_t *root = session_call_json(run->session, method, path, text, "members", arena);
    run->exit_code = root != NULL ? CLI_OK : remote_fail(run->session, NULL);
    return root;
}

/* Returns the URL path of the member whose name or ID is the first argument, followed by `rest`. The server checks that
   the member exists. */
static const char *path_of_member(struct call_run *run, const char *rest)
{
    struct buffer path = {0};
    buffer_append_string(&path, MEMBERS_PATH "/");
    for (const char *at = run->arguments[0]; *at != 0; at++)
        buffer_append_format(&path, member_url_is_host_byte((uint8_t)*at) ? "%c" : "%%%02X", (uint8_t)*at);
    buffer_append_string(&path, rest);
    char *copy = arena_copy(&run->arena, path.data, path.size);
    buffer_free(&path);
    return copy;
}

/* Appends a list such as "10.0.0.4:6666,10.0.0.5:6666" as the JSON field "peer_urls". Records a usage error if an
   address is invalid. */
static void append_peer_urls_json(struct call_run *run, const char *urls, struct buffer *body)
{
    json_append_format(body, "'peer_urls':[");
    for (const char *at = urls, *end; at != NULL; at = *end == ',' ? end + 1 : NULL) {
        struct member_url url;
        struct bytes text = bytes_of(at, strcspn(at, ","));
        end = at + text.size;
        if (!member_url_parse(text, &url)) {
            call_reject(run, CTL_BAD_ARGUMENTS, "invalid address \"%s\"; use HOST:PORT, or a comma-separated list",
                        urls);
        }
        json_append_format(body, ",%.*s", JSON_BYTES(text));
    }
    json_append_format(body, "]");
}

/* ---- members as text ---- */

/* Returns NULL past the last member. */
static const json_t *member_json_at(const json_t *root, size_t index)
{
    return json_array_get(json_object_get(root, "members"), index);
}

/* A member has no name until its node has joined. */
static bool member_has_started(const json_t *member)
{
    return json_get_text(member, "node_id")[0] != '\0';
}

/* Returns the member's state, in one or two words. */
static const char *member_state_name(const json_t *member)
{
    if (!member_has_started(member)) return "not started";
    if (json_get_flag(member, "joining")) return "catching up";
    if (json_get_flag(member, "learner")) return "learner";
    if (json_get_flag(member, "witness")) return "witness";
    return json_get_flag(member, "is_leader") ? "leader" : "voter";
}

static void print_member_table(const json_t *root)
{
    const json_t *member;
    struct buffer table = {0};
    buffer_append_format(&table, "ID\tNAME\t%-11s\tREACHABLE\tPEER ADDRESS\tCLIENT ADDRESS\n", "STATE");
    for (size_t i = 0; (member = member_json_at(root, i)) != NULL; i++) {
        const char *node_id = json_get_text(member, "node_id");
        bool reachable = json_get_flag(member, "reachable");
        buffer_append_format(&table, "%s\t%s\t%s\t%s\t%s\t%s\n", json_get_text(member, "member_id"),
                             node_id[0] ? node_id : "-", member_state_name(member), reachable ? "yes" : "no",
                             json_get_text(member, "rpc_address"), json_get_text(member, "api_address"));
    }
    cli_print_table(&table, TABLE_PLAIN);
}

/* Prints the response, and adds the join token unless it is empty. */
static void print_members_json(const json_t *root, const char *token)
{
    struct buffer out = {0};
    json_append_value(&out, root, " ");
    if (token[0] != '\0') {
        out.size--; /* reopens the object by dropping its closing brace */
        json_append_format(&out, ", 'join_token': %s}", token);
    }
    buffer_append_byte(&out, '\n');
    cli_print_and_free(&out);
}

/* Prints what a removed member's machine can still use, according to the response `root`, and how to revoke it. */
static void warn_of_remaining_access(const json_t *root)
{
    static const struct {
        const char *name, *text;
    } credentials[] = {
        {"address", "its address, which can admit it again: give all nodes a cluster secret (docs/guides/members.md)"},
        {"cluster_secret", "the cluster secret, which admits it again: rotate it (docs/guides/certificates.md)"},
        {"certificate", "its certificate, which can admit it again: list it in the nodes' --peer-crl-file, or replace "
                        "the CA (docs/guides/certificates.md)"},
        {"token_secret", "the secret that signs auth tokens, also root's: run `coracle upgrade finish`"},
        {"jwt_key", "the key of --auth-token, which signs auth tokens, also root's: give all nodes a new one"},
        {"password_hashes", "the password hashes, and any --root-password-file: change root's password and all weak "
                            "ones with `coracle user passwd`"},
    };
    const json_t *names = json_object_get(root, "survives_removal");
    if (json_array_size(names) == 0) return;

    fflush(stdout);
    fputs("erase the removed member's machine; if you can't, it keeps a copy of the data, and\n", stderr);
    for (size_t i = 0; i < json_array_size(names); i++) {
        for (size_t j = 0; j < ARRAY_COUNT(credentials); j++) {
            if (bytes_equal(json_bytes(json_array_get(names, i)), bytes_of_string(credentials[j].name)))
                fprintf(stderr, "  - %s\n", credentials[j].text);
        }
    }
}

/* ---- list, remove, update, promote ---- */

static int run_member_list(struct call_run *run)
{
    const json_t *root = send_members_request(run, &run->arena, "GET", MEMBERS_PATH, NULL);
    if (root != NULL && run->remote.json) print_members_json(root, "");
    if (root != NULL && !run->remote.json) print_member_table(root);
    return run->exit_code;
}

/* Sends a REST request that changes the cluster. On success, prints `done` followed by the value of the response's
   `field`. With --json, prints the entire response instead. */
static int send_member_change(struct call_run *run, const char *method, const char *path, struct buffer *body,
                              const char *done, const char *field)
{
    const json_t *root = send_members_request(run, &run->arena, method, path, body);
    if (root != NULL && run->remote.json) print_members_json(root, "");
    if (root != NULL && !run->remote.json) printf("%s %s\n", done, json_get_text(root, field));
    return run->exit_code;
}

static int run_member_remove(struct call_run *run)
{
    const char *path = path_of_member(run, force ? "?force=true" : "");
    const json_t *root = send_members_request(run, &run->arena, "DELETE", path, NULL);
    if (root == NULL) return run->exit_code;

    if (run->remote.json) {
        print_members_json(root, "");
    } else {
        printf("removed %s\n", json_get_text(root, "member_id"));
        warn_of_remaining_access(root);
    }
    return run->exit_code;
}

static int run_member_update(struct call_run *run)
{
    struct buffer body = {0};
    json_append_format(&body, "{");
    append_peer_urls_json(run, run->arguments[1], &body);
    json_append_format(&body, "}");
    send_member_change(run, "PUT", path_of_member(run, ""), &body, "changed", "member_id");
    buffer_free(&body);
    return run->exit_code;
}

static int run_member_promote(struct call_run *run)
{
    return send_member_change(run, "POST", path_of_member(run, "/promote"), NULL, "promoted", "member_id");
}

/* ---- add ---- */

/* The lifetime of a join token. */
#define TOKEN_SECONDS 3600

/* Generates a join token, which holds a new private key and the IDs of the current members' public keys. Appends only
   the token's public key to the request `body`; the token itself isn't sent. Returns false if no member in the member
   list `now` has a key ID. */
static bool generate_join_token(const json_t *now, struct buffer *body, char token[static JOIN_TOKEN_TEXT_BYTES])
{
    struct join_token credential = {.key = os_key_generate()};
    const json_t *member;
    for (size_t i = 0; (member = member_json_at(now, i)) != NULL; i++)
        join_token_add_member(&credential, bytes_of_string(json_get_text(member, "key_id")));
    if (credential.member_count == 0) return false;
    join_token_format(&credential, token);

    struct public_key public = os_keys.public_of(&credential.key);
    struct buffer text = {0};
    base64_encode(bytes_of(public.bytes, KEY_BYTES), &text);
    json_append_format(body, ",'token_key':%s,'token_ends':%ld", buffer_string(&text),
                       (long)time(NULL) + TOKEN_SECONDS);
    buffer_free(&text);
    return true;
}

/* Returns the peer address of a member for the new node to contact, or "" if there is none. The member must be
   reachable, and have a key ID, by which the new node authenticates it. The member `replaced_id` is the last resort,
   because the new node may take its address. */
static const char *address_to_join(const json_t *now, const char *replaced_id)
{
    const char *last_resort = "";
    const json_t *member;
    for (size_t i = 0; (member = member_json_at(now, i)) != NULL; i++) {
        const char *address = json_get_text(member, "rpc_address");
        bool is_usable = json_get_flag(member, "reachable") && json_get_text(member, "key_id")[0] != '\0';
        if (!is_usable || !shell_is_plain(address, "[]")) continue;
        if (strcmp(json_get_text(member, "member_id"), replaced_id) != 0) return address;
        last_resort = address;
    }
    return last_resort;
}

/* If the member's node hasn't started, explains how to replace a lost join token. */
static void explain_lost_token(const struct call_run *run, const json_t *member)
{
    const char *id = json_get_text(member, "member_id");
    if (member_has_started(member) || !shell_is_plain(id, "")) return;
    struct buffer flags = {0};
    remote_append_flags(&run->remote, &flags);
    fprintf(
        stderr,
        "the node of the new member %s hasn't started; if its join token is lost, run `coracle member remove %s%s`, "
        "and then repeat this command\n",
        id, id, buffer_string(&flags));
    buffer_free(&flags);
}

/* Returns true if `address` occurs in `urls`, a comma-separated list whose items may have a scheme. */
static bool has_address(const char *urls, const char *address)
{
    size_t size = strlen(address);
    for (const char *at = urls; size > 0 && (at = strstr(at, address)) != NULL; at++) {
        if ((at == urls || at[-1] == ',' || at[-1] == '/') && (at[size] == ',' || at[size] == '\0')) return true;
    }
    return false;
}

/* Prints the settings for the node of the new member `id`. It is assumed to be started like the responding node, except
   that only `coracle serve` can run a witness. */
static void print_how_to_start(const char *id, const char *replaced_id, const json_t *now, const char *token)
{
    bool as_etcd = json_get_flag(now, "runs_as_etcd");
    if (as_etcd && !witness) {
        printf("added %s; start its node within an hour, with all members in its initial cluster, and with "
               "--initial-cluster-state=existing and the variable CORACLE_JOIN_TOKEN=%s\n",
               id, token);
    } else {
        printf(
            "added %s; start its node within an hour, on an empty data directory, %swith %s--join=%s --join-token=%s\n",
            id, as_etcd ? "as `coracle serve` " : "", witness ? "--witness " : "", address_to_join(now, replaced_id),
            token);
    }
}

/* Adds a member with the peer addresses `urls`, and prints how to start its node. `now` is the current member list.
   `body` is the start of the request: a JSON object without its closing brace. `replaced_id` may be empty. */
static int add_member_with_token(struct call_run *run, const char *urls, const char *replaced_id, const json_t *now,
                                 struct buffer *body)
{
    char token[JOIN_TOKEN_TEXT_BYTES];
    if (!generate_join_token(now, body, token)) {
        return run->exit_code = cli_fail(CLI_FAILED, "can't create a join token: the node reports no member keys; "
                                                     "use the same release of `coracle` as the cluster");
    }
    if (witness) json_append_format(body, ",'witness':true");
    json_append_format(body, "}");
    const json_t *root = send_members_request(run, &run->arena, "POST", MEMBERS_PATH, body), *member;
    if (root == NULL) {
        for (size_t i = 0; session_error(run->session) == ERR_URL_IN_USE && (member = member_json_at(now, i)) != NULL;
             i++) {
            if (has_address(urls, json_get_text(member, "rpc_address"))) explain_lost_token(run, member);
        }
        return run->exit_code;
    }
    if (run->remote.json) {
        print_members_json(root, token);
    } else {
        print_how_to_start(json_get_text(root, "member_id"), replaced_id, now, token);
    }
    /* Flush now, because `member replace` next waits for the new node, and the operator needs the printed join token to
       start that node. */
    fflush(stdout);
    return run->exit_code;
}

static int run_member_add(struct call_run *run)
{
    struct buffer body = {0};
    json_append_format(&body, "{");
    append_peer_urls_json(run, run->arguments[0], &body);
    if (learner) json_append_format(&body, ",'learner':true");
    if (force) json_append_format(&body, ",'force':true");
    const json_t *now = send_members_request(run, &run->arena, "GET", MEMBERS_PATH, NULL);
    if (now != NULL) add_member_with_token(run, run->arguments[0], "", now, &body);
    buffer_free(&body);
    return run->exit_code;
}

/* ---- replace ---- */

/* Returns the member with this name or ID. If `successor` is set, returns the member that is replacing it instead.
   Returns NULL if there is none. The result is borrowed from `root`. */
static const json_t *find_member_json(const json_t *root, const char *member, bool successor)
{
    const json_t *row;
    const char *id = NULL;
    for (size_t i = 0; (row = member_json_at(root, i)) != NULL; i++) {
        bool named = strcmp(json_get_text(row, "node_id"), member) == 0 && json_object_get(row, "replaces") == NULL;
        if (!named && strcmp(json_get_text(row, "member_id"), member) != 0) continue;
        if (!successor) return row;
        id = json_get_text(row, "member_id");
    }
    if (id == NULL) return NULL;
    for (size_t i = 0; (row = member_json_at(root, i)) != NULL; i++) {
        if (strcmp(json_get_text(row, "replaces"), id) == 0) return row;
    }
    return NULL;
}

enum replacement_phase {
    REPLACEMENT_UNKNOWN,
    REPLACEMENT_PENDING,
    REPLACEMENT_NOT_STARTED,
    REPLACEMENT_CATCHING_UP,
    REPLACEMENT_VOTING,
    REPLACEMENT_DONE,
};

static enum replacement_phase replacement_phase_of(const json_t *root, const char *old_id)
{
    if (find_member_json(root, old_id, false) == NULL) return REPLACEMENT_DONE;
    const json_t *successor = find_member_json(root, old_id, true);
    if (successor == NULL) return REPLACEMENT_PENDING;
    if (!member_has_started(successor)) return REPLACEMENT_NOT_STARTED;
    return json_get_flag(successor, "joining") ? REPLACEMENT_CATCHING_UP : REPLACEMENT_VOTING;
}

/* Polls until the old member has left, and prints each change of phase. Returns the exit code. */
static int wait_for_replacement(struct call_run *run, const char *old_id)
{
    static const char *const messages[] = {
        [REPLACEMENT_PENDING] = "waiting",
        [REPLACEMENT_NOT_STARTED] = "waiting for the new node: start it with its join token",
        [REPLACEMENT_CATCHING_UP] = "the new member is catching up",
        [REPLACEMENT_VOTING] = "the new member is a voter; removing the old one",
        [REPLACEMENT_DONE] = "done: the old member has left",
    };
    struct arena arena = {0};
    enum replacement_phase phase = REPLACEMENT_UNKNOWN;

    while (phase != REPLACEMENT_DONE && (run->exit_code == CLI_OK || run->exit_code == CLI_UNAVAILABLE)) {
        const json_t *root = send_members_request(run, &arena, "GET", MEMBERS_PATH, NULL);
        enum replacement_phase previous = phase;
        if (root != NULL) phase = replacement_phase_of(root, old_id);
        if (phase == REPLACEMENT_DONE && !run->remote.json) warn_of_remaining_access(root);
        if (phase != previous) fprintf(stderr, "%s\n", messages[phase]);
        if (phase == REPLACEMENT_DONE && run->remote.json) print_members_json(root, "");
        if (phase != REPLACEMENT_DONE) usleep(500 * 1000);
        arena_reset(&arena);
    }
    arena_free(&arena);
    return run->exit_code;
}

static int run_member_replace(struct call_run *run)
{
    const char *member = run->arguments[0];
    const json_t *root = send_members_request(run, &run->arena, "GET", MEMBERS_PATH, NULL);
    if (root == NULL) return run->exit_code;
    const char *old_id = json_get_text(find_member_json(root, member, false), "member_id");
    const json_t *successor = find_member_json(root, member, true);
    bool begun = successor != NULL && (with == NULL || strcmp(json_get_text(successor, "rpc_address"), with) == 0);
    begun = begun && json_get_flag(successor, "witness") == witness;
    if (old_id[0] == '\0') return cli_fail(CLI_NOT_FOUND, "member \"%s\" not found", member);
    if (begun) {
        explain_lost_token(run, successor);
    } else {
        struct buffer body = {0};
        json_append_format(&body, "{");
        if (with != NULL) append_peer_urls_json(run, with, &body);
        json_append_format(&body, ",'replaces':%s", old_id);
        add_member_with_token(run, with != NULL ? with : "", old_id, root, &body);
        buffer_free(&body);
    }
    return run->exit_code != CLI_OK || detach ? run->exit_code : wait_for_replacement(run, old_id);
}

/* ---- upgrades ---- */

static int run_upgrade_finish(struct call_run *run)
{
    /* Name this binary's release as the target of the upgrade, since the node that receives the request might still run
       the old release. */
    char release[RELEASE_TEXT_BYTES];
    struct buffer body = {0};
    release_format(release_of(version_string()), release);
    json_append_format(&body, "{'release':%s}", release);
    send_member_change(run, "POST", "/v1/cluster/upgrade", &body, "the cluster is at release", "cluster_release");
    buffer_free(&body);
    return run->exit_code;
}

/* ---- flags and help ---- */

#define FORCE_ROW(text) OPT_SWITCH("force", &force, (text))

static const struct option_row add_flags[] = {
    OPT_SWITCH("learner", &learner,
               "Add a learner, which doesn't vote until `coracle member promote`. By default, a new member is promoted "
               "once it has caught up."),
    OPT_SWITCH("witness", &witness, "Add a witness, which votes, but has no data and serves no clients."),
    FORCE_ROW("Skip the check that a majority of the members has been connected for the last 5 s."),
};
static const struct option_row remove_flags[] = {
    FORCE_ROW("Remove the member even if the cluster would lose its quorum."),
};
static const struct option_row replace_flags[] = {
    OPT_TEXT("with", &with, "HOST:PORT", "The new node's peer address. Defaults to the old node's."),
    OPT_SWITCH("witness", &witness,
               "Make the new node a witness. Otherwise it is a data member, even if the old one was a witness."),
    OPT_SWITCH("detach", &detach, "Don't wait for the replacement to finish."),
};

const struct call member_calls[] = {
    {.usage = "member list",
     .summary = "list the members",
     .description = "Prints the members, and whether the responding node can reach them.\n",
     .rest_timeout_ms = TIMEOUT_MS,
     .run = run_member_list},
    {.usage = "member add HOST:PORT",
     .names_cluster = true,
     .summary = "add a member before its node is started",
     .description =
         "Adds a member before its node is started. HOST:PORT is its peer address (rpc_port). Then start the\n"
         "node with the flags that this command prints, and without --cluster-config-path. The printed flags\n"
         "include a join token, which is valid for one node and one hour; keep it secret.\n\n"
         "A node that has the cluster secret (--cluster-secret-file) needs neither this command nor a join\n"
         "token. It adds itself if you set its --join flag to the peer address of any member.\n\n"
         "If the responding node runs as `coracle etcd`, the command prints settings for `coracle etcd`.\n",
     .examples = "  coracle member add 10.0.0.4:6666\n"
                 "  coracle serve --id=node-4 --join=10.0.0.1:6666 --join-token=…    # on 10.0.0.4\n",
     .flags = CALL_FLAGS(add_flags),
     .rest_timeout_ms = TIMEOUT_MS,
     .run = run_member_add},
    {.usage = "member remove MEMBER",
     .names_cluster = true,
     .summary = "remove a member permanently",
     .description =
         "Permanently removes a member, given by name or ID. If the member's node is running, it gives up\n"
         "leadership and stops serving. The node can rejoin as a new member, with an empty directory and a\n"
         "join token or the cluster secret.\n\n"
         "The removed member's files contain the secret that signs the clients' auth tokens. So the cluster\n"
         "revokes that secret, and clients may have to log in again. The command lists the credentials that\n"
         "remain on the member's machine, and says how to revoke them.\n",
     .examples = "  coracle member remove node-3\n",
     .flags = CALL_FLAGS(remove_flags),
     .rest_timeout_ms = TIMEOUT_MS,
     .run = run_member_remove},
    {.usage = "member update MEMBER HOST:PORT",
     .names_cluster = true,
     .summary = "change a member's peer address",
     .description =
         "Changes a member's peer address. Run this command when a member moves, because the other members\n"
         "accept it only at its recorded address. The command needs a leader. If a majority of the members has\n"
         "moved, see `coracle recover`.\n",
     .examples = "  coracle member update node-3 10.0.0.9:6666\n",
     .rest_timeout_ms = TIMEOUT_MS,
     .run = run_member_update},
    {.usage = "member promote MEMBER",
     .names_cluster = true,
     .summary = "promote a learner to a voter",
     .description = "Promotes a learner to a voter. The learner must have caught up with the leader.\n",
     .rest_timeout_ms = TIMEOUT_MS,
     .run = run_member_promote},
    {.usage = "member replace MEMBER",
     .names_cluster = true,
     .summary = "replace a member with a new node",
     .description =
         "Replaces a member, running or not, with a new node. The new node catches up, and then takes over the\n"
         "vote of the old member, which is removed. The cluster completes these steps on its own, so you can\n"
         "interrupt this command. Run it again to follow the progress.\n",
     .examples = "  coracle member replace node-3 --with=10.0.0.9:6666\n"
                 "  coracle serve --id=node-3 --join=10.0.0.1:6666 --join-token=…    # on 10.0.0.9\n",
     .flags = CALL_FLAGS(replace_flags),
     .rest_timeout_ms = TIMEOUT_MS,
     .run = run_member_replace},
    {.usage = "upgrade finish",
     .names_cluster = true,
     .summary = "finalize an upgrade, which enables the new release's features",
     .description =
         "Finalizes an upgrade now. All nodes must be running the new release: see `coracle status`. Without\n"
         "this command, the cluster finalizes the upgrade once all nodes have run the new release for a day\n"
         "(`coracle serve --upgrade-wait`).\n\n"
         "Before an upgrade is finalized, nodes write only what the old release can read, and can be rolled\n"
         "back. After it is finalized, new features are enabled, and nodes of the old release are rejected.\n",
     .examples = "  coracle upgrade finish\n",
     .rest_timeout_ms = TIMEOUT_MS,
     .run = run_upgrade_finish},
    {0},
};
