/*
 * edit.c - `coracle edit`: changes a value in the user's editor, and saves it if nobody else has changed the key.
 *
 * The draft is deleted only if the cluster has its text, or if it has nothing of the user's. Every other way out prints
 * where the draft is, and a command that saves it.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/shell_word.h"
#include "cli/config/draft.h"
#include "cli/config/text_diff.h"
#include "cli/keys/key_condition.h"

/* A key's state at one time. */
struct version {
    store_revision revision; /* 0 if the key doesn't exist */
    struct bytes value;      /* in the run's arena */
    bool has_lease;
};

struct edit {
    struct call_run *run;
    const char *key;
    struct version base; /* what the user has started from */
    struct draft draft;
};

/* Returns false if the request fails, and prints nothing. */
static bool read_version(const struct edit *edit, struct version *out)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = proto_binary(bytes_of_string(edit->key));
    const Etcdserverpb__RangeResponse *response = call_try_request(edit->run, ETCD_RANGE, &request.base);
    if (response == NULL) return false;

    *out = (struct version){.value = bytes_of("", 0)};
    if (response->n_kvs == 0) return true;
    const Mvccpb__KeyValue *kv = response->kvs[0];
    out->revision = kv->mod_revision;
    out->value = bytes_of(arena_copy(&edit->run->arena, kv->value.data, kv->value.len), kv->value.len);
    out->has_lease = kv->lease != 0;
    return true;
}

/* ---- keeping the user's text ---- */

/* Appends the lines that say where the draft is, and how to save it if the key is at `revision`. */
static void append_recovery(const struct edit *edit, store_revision revision, struct buffer *out)
{
    const char *effect = "save it";
    if (revision != edit->base.revision)
        effect = revision != 0 ? "overwrite the other change with it" : "create the key again";
    bool loses_lease = revision == 0 && edit->base.has_lease;

    struct buffer flags = {0};
    buffer_append_string(&flags, "--file=");
    shell_append_word(&flags, edit->draft.path);
    buffer_append_format(&flags, " --if-revision=%" PRId64 "%s", revision, revision != 0 ? " --ignore-lease" : "");

    buffer_append_string(out, "coracle: your text is in ");
    shell_append_word(out, edit->draft.path);
    buffer_append_format(out, "; to %s%s, run:\n  ", effect, loses_lease ? ", without a lease" : "");
    remote_append_command(&edit->run->remote, "put", edit->key, buffer_string(&flags), out);
    buffer_append_byte(out, '\n');
    buffer_free(&flags);
}

/* Leaves the draft where it is, and tells the user. Returns `exit_code`. */
static int keep_draft(const struct edit *edit, store_revision revision, int exit_code)
{
    struct buffer text = {0};
    append_recovery(edit, revision, &text);
    fwrite(text.data, 1, text.size, stderr);
    buffer_free(&text);
    return exit_code;
}

/* ---- saving ---- */

/* These two don't use cli_print, which would exit without a word about the draft if stdout is closed. */

static void print_diff(const struct edit *edit)
{
    struct buffer hunks = {0};
    if (text_diff_append(edit->base.value, buffer_bytes(&edit->draft.text), &hunks))
        fwrite(hunks.data, 1, hunks.size, stdout);
    fflush(stdout);
    buffer_free(&hunks);
}

static int finish_saved(struct edit *edit, store_revision revision)
{
    draft_remove(&edit->draft);
    printf("saved at revision %" PRId64 "\n", revision);
    return CLI_OK;
}

/* Returns the exit code. */
static int save_draft(struct edit *edit)
{
    struct call_run *run = edit->run;
    struct bytes text = buffer_bytes(&edit->draft.text);
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    request.key = proto_binary(bytes_of_string(edit->key));
    request.value = proto_binary(text);
    request.ignore_lease = edit->base.has_lease;
    struct key_condition condition = {.expected = edit->base.revision};
    const Etcdserverpb__PutResponse *response = key_condition_request(run, &condition, ETCD_PUT, &request.base);
    if (response != NULL) return finish_saved(edit, response->header->revision);
    if (run->exit_code == CLI_CONFLICT) return keep_draft(edit, condition.found, CLI_CONFLICT);

    /* The write may have been applied, and only its response lost. If the key doesn't have the text, the write might
       still be applied later. The suggested command is safe even then, because it has the same condition. */
    struct version now;
    bool may_be_applied = run->session != NULL && !call_was_rejected(run);
    if (may_be_applied && read_version(edit, &now) && bytes_equal(now.value, text)) {
        cli_error("the key has your text, so the write has succeeded");
        return finish_saved(edit, now.revision);
    }
    return keep_draft(edit, edit->base.revision, run->exit_code);
}

/* Runs the editor, and saves what the user has written. Returns the exit code. */
static int edit_draft(struct edit *edit, const char *editor)
{
    struct draft *draft = &edit->draft;
    struct buffer notice = {0};
    buffer_append_string(&notice, "coracle: interrupted; the key may or may not have been changed\n");
    append_recovery(edit, edit->base.revision, &notice);
    draft_set_notice(draft, buffer_bytes(&notice));
    buffer_free(&notice);

    int signal_number, editor_code = draft_run_editor(draft, editor, &signal_number);
    if (signal_number != 0) {
        /* An editor may still be running, or have saved a copy beside the file. So even an unchanged draft stays. */
        draft_read(draft);
        cli_error("interrupted; the key wasn't changed");
        return keep_draft(edit, edit->base.revision, 128 + signal_number);
    }
    if (!draft_read(draft))
        return cli_fail(CLI_FAILED, "the key wasn't changed; look for your text in %s",
                        shell_word_of(draft->directory).text);

    struct bytes text = buffer_bytes(&draft->text);
    bool is_unchanged = bytes_equal(text, edit->base.value);
    if (is_unchanged || text.size == 0) draft_remove(draft);
    if (editor_code != 0) {
        cli_error("the editor (%s) failed with exit code %d; the key wasn't changed", editor, editor_code);
        return is_unchanged || text.size == 0 ? CLI_FAILED : keep_draft(edit, edit->base.revision, CLI_FAILED);
    }
    if (is_unchanged) {
        puts("no changes");
        return CLI_OK;
    }
    if (text.size == 0) {
        return cli_fail(CLI_FAILED, "the text is empty, so the key wasn't changed; to empty it, use `coracle put` with "
                                    "the value \"\", and to delete it, `coracle del`");
    }
    if (!text_diff_is_text(text)) {
        cli_error("the text isn't UTF-8, or has a zero byte; the key wasn't changed");
        return keep_draft(edit, edit->base.revision, CLI_FAILED);
    }
    print_diff(edit);
    return save_draft(edit);
}

static int run_edit(struct call_run *run)
{
    struct edit edit = {.run = run, .key = run->arguments[0]};
    const char *editor = draft_editor();
    if (edit.key[0] == '\0') call_reject(run, CTL_BAD_ARGUMENTS, "KEY is empty; is a shell variable unset?");
    if (editor == NULL)
        call_reject(run, CTL_BAD_ARGUMENTS, "there is no terminal for vi; set EDITOR, or use `coracle put`");
    if (!call_connect(run, false)) return run->exit_code;
    if (!read_version(&edit, &edit.base)) return call_fail(run);
    if (!text_diff_is_text(edit.base.value)) {
        return cli_fail(CLI_FAILED,
                        "the value is binary, and an editor might corrupt it; copy it to a file with `coracle "
                        "get --raw`, and back with `coracle put --file`");
    }

    /* The user may take hours. A write on a connection that has died meanwhile would have an unknown outcome. */
    call_disconnect(run);
    int exit_code = draft_create(&edit.draft, edit.key, edit.base.value) ? edit_draft(&edit, editor) : CLI_FAILED;
    draft_free(&edit.draft);
    return exit_code;
}

const struct call edit_calls[] = {
    {.usage = "edit KEY",
     .names_cluster = true,
     .summary = "change a value in your editor",
     .description =
         "Opens the value in $VISUAL, $EDITOR or vi. When the editor exits, prints the diff, and saves the\n"
         "text. If somebody has changed the key meanwhile, nothing is saved, and the exit code is 5. The key\n"
         "keeps its lease. A missing key is created. To cancel, leave the text unchanged, or make the editor\n"
         "fail, as :cq does in vi. A binary value and an empty text are rejected.\n\n"
         "You edit a temporary file in a private directory in $TMPDIR or /tmp. If the text can't be saved to\n"
         "the key, that file is kept, and the error shows a command that saves it.\n\n"
         "Most editors end a file with a newline. The command drops that newline if the old value didn't end\n"
         "with one, or if the key is new and its value has only one line. To give a value a final newline, add\n"
         "an empty line.\n",
     .examples = "  coracle edit app/nginx.conf\n"
                 "  VISUAL='code --wait' coracle edit app/settings.json\n",
     .prints_only_text = true,
     .run = run_edit},
    {0},
};
