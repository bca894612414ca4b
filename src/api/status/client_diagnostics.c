#include "api/status/client_diagnostics.h"

#include <inttypes.h>

/* The characters that need no quotes in a shell. */
#define PLAIN_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.:/@"

static const char *advice_for_shape(uint32_t shape)
{
    switch (shape) {
    case LOAD_LIST_ALL:
    case LOAD_LIST_KEYS:
        return "It mostly lists keys. It should paginate with a limit, or list once and then watch instead of polling.";
    case LOAD_GET:
    case LOAD_LIST_PAGE:
    case LOAD_COUNT_KEYS:
        return "It mostly reads. If it waits for changes, it should watch instead of polling.";
    case LOAD_PUT:
    case LOAD_TXN:
        return "It mostly sends puts or transactions. It should send fewer; `coracle quota set` limits what it can "
               "store.";
    case LOAD_WATCH:
        return "It mostly watches. It should keep its watches open, and watch only the keys that it needs.";
    case LOAD_PASSWORD:
        return "It mostly has passwords checked. Its password may be wrong; otherwise it should log in once, and keep "
               "the auth token.";
    case LOAD_HANDSHAKE:
        return "It mostly opens TLS connections. It should keep them open, or be given a certificate that is accepted.";
    default:
        return "The command shows what it does.";
    }
}

static bool is_plain_word(const char *text)
{
    return text[0] != '\0' && text[strspn(text, PLAIN_CHARACTERS)] == '\0';
}

/* Appends the subject of the sentence, and sets the command. */
static void name_client(const struct cluster_state *cluster, const struct reported_client *client, struct buffer *what,
                        struct diagnostic *out)
{
    text_format(out->command, sizeof out->command, "coracle top");
    if (cluster->users == NULL) {
        buffer_append_string(what, "A client (only root sees which)");
        return;
    }

    char name[LOAD_NAME_BYTES] = "";
    const struct user *user = users_find_id(cluster->users, client->user_id);
    if (user != NULL) load_escape(buffer_bytes(&user->name), name, sizeof name);
    buffer_append_format(what, "%s%s at %s", user != NULL ? "User " : "The client", name, client->host);
    if (client->program[0] != '\0') buffer_append_format(what, " (%s)", client->program);

    /* The operator will paste this command, so a user's name must not smuggle another one into it. */
    const char *word = is_plain_word(name) ? name : client->host;
    if (is_plain_word(word)) text_format(out->command, sizeof out->command, "coracle top --client=%s", word);
}

/* Returns the number of members that report this client for the same cause, and lists them in `out`. */
static uint32_t list_reporters(const struct cluster_state *cluster, enum reported_role role,
                               const struct reported_client *client, struct affected_member *out)
{
    uint32_t count = 0;
    for (const struct member_state *state = cluster->members; state < cluster->members + cluster->member_count;
         state++) {
        if (state->report == NULL) continue;
        const struct reported_client *other = &state->report->clients[role];
        if (other->amount == 0 || other->cause != client->cause) continue;
        if (other->user_id == client->user_id && strcmp(other->host, client->host) == 0)
            out[count++] = (struct affected_member){state, other->amount};
    }
    return count;
}

static void explain_rejections(const struct cluster_state *cluster, enum limit limit, struct diagnostic *out)
{
    /* A lack of space has its own diagnostic, which ends as soon as there is space again. */
    bool lacks_space =
        limit == LIMIT_QUOTA || limit == LIMIT_PREFIX_QUOTA || limit == LIMIT_MEMORY_FULL || limit == LIMIT_DISK_FULL;
    out->level = lacks_space ? DIAGNOSTIC_NOTE : DIAGNOSTIC_WARNING;

    struct buffer remedy = {0};
    limit_append_remedy(limit, cluster->platform.runs_as_etcd, &remedy);
    text_format(out->why, sizeof out->why,
                "The limit `%s` was reached within the last minute; the count includes other clients. To fix that, %s.",
                limit_name(limit), buffer_string(&remedy));
    buffer_free(&remedy);
}

bool client_diagnostics_check(const struct cluster_state *cluster, uint32_t index, enum reported_role role,
                              struct diagnostic *out)
{
    const struct member_state *state = &cluster->members[index];
    if (state->report == NULL) return false;
    const struct reported_client *client = &state->report->clients[role];
    bool is_heavy = role == REPORTED_HEAVY;
    if (!is_heavy && client->cause >= LIMIT_COUNT) return false; /* a limit of a later release */

    *out = (struct diagnostic){.level = DIAGNOSTIC_NOTE};
    out->member_count = list_reporters(cluster, role, client, out->members);
    if (out->members[0].state != state) return false; /* one diagnostic covers all these members */

    struct buffer what = {0};
    name_client(cluster, client, &what, out);
    buffer_append_string(&what, is_heavy ? " causes most of the load on " : " is being rejected by ");
    for (uint32_t i = 0; i < out->member_count; i++) {
        if (i > 0) buffer_append_string(&what, i + 1 < out->member_count ? ", " : " and ");
        buffer_append_format(&what, "%s (%" PRIu64 " %s)", out->members[i].state->member->node_id,
                             out->members[i].value, is_heavy ? "%" : "rejections");
    }
    text_format(out->what, sizeof out->what, "%s", buffer_string(&what));
    buffer_free(&what);

    if (is_heavy) {
        text_format(out->why, sizeof out->why, "That may slow down other clients. %s", advice_for_shape(client->cause));
    } else {
        explain_rejections(cluster, client->cause, out);
    }
    return true;
}
