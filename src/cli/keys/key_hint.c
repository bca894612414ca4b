#include "cli/keys/key_hint.h"

#include <inttypes.h>
#include <sys/param.h>

#include "store/store_request.h"

/* The command's result is known by now, so a hint isn't worth a long wait. */
#define HINT_TIMEOUT TIME_NS_PER_S

static int64_t count_keys_below(struct call_run *run, const struct key_hint *hint, struct bytes prefix)
{
    struct buffer end = {0};
    range_append_prefix_end(prefix, &end);
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = proto_binary(prefix);
    request.range_end = proto_binary(buffer_bytes(&end));
    request.revision = hint->revision;
    request.count_only = request.serializable = true;

    const Etcdserverpb__RangeResponse *response =
        hint->archived != NULL ? archive_state_range(hint->archived, &request)
                               : session_call(run->session, ETCD_RANGE_SERIALIZABLE, &request.base,
                                              MIN(HINT_TIMEOUT, session_timeout(run->session)));
    buffer_free(&end);
    return response != NULL ? response->count : 0;
}

void key_hint_suggest_prefix(struct call_run *run, const struct key_hint *hint)
{
    if (run->as_etcdctl || remote_format(&run->remote) != REMOTE_TEXT) return;

    /* The prefix always ends with a slash, since `del app --prefix` would also delete app2/. */
    struct buffer prefix = {0}, text = {0};
    buffer_append_string(&prefix, run->arguments[0]);
    if (prefix.data[prefix.size - 1] != '/') buffer_append_byte(&prefix, '/');
    int64_t count = count_keys_below(run, hint, buffer_bytes(&prefix));

    if (count > 0) {
        buffer_append_format(&text, "there %s %" PRId64 " key%s below it; ", count == 1 ? "is" : "are", count,
                             cli_plural((uint64_t)count));
        if (hint->archived == NULL && hint->revision == 0) {
            buffer_append_byte(&text, '`');
            remote_append_command(&run->remote, hint->command, buffer_string(&prefix), "--prefix", &text);
            buffer_append_format(&text, "` %s %s", hint->effect, count == 1 ? "that key" : "them");
        } else {
            buffer_append_string(&text, "end KEY with a slash, and add --prefix");
        }
        cli_error("%s", buffer_string(&text));
    }
    buffer_free(&prefix);
    buffer_free(&text);
}
