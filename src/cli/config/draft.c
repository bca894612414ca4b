#include "cli/config/draft.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/shell_word.h"
#include "base/types.h"
#include "cli/cli.h"
#include "os/child.h"
#include "os/file.h"

#define NAME_BYTES_MAX 64u
/* No server can be configured to accept a larger value. */
#define TEXT_BYTES_MAX (64u * 1024 * 1024)

/* ---- signals ---- */

static const int fatal_signals[] = {SIGINT, SIGQUIT, SIGTERM, SIGHUP};

/* The state of the signal handler. Other code changes it only while those signals are blocked. */
static volatile struct {
    const uint8_t *notice;
    size_t notice_bytes;
    pid_t editor; /* 0 unless it is running */
    int forwarded_signal;
} shared;

static void draft_signalled(int number)
{
    int saved_errno = errno;
    if (shared.editor == 0) {
        os_write_all(STDERR_FILENO, bytes_of(shared.notice, shared.notice_bytes));
        signal(number, SIG_DFL);
        raise(number); /* the signal is delivered when this handler returns */
    } else if (number == SIGTERM || number == SIGHUP) {
        shared.forwarded_signal = number;
        kill(shared.editor, number);
    }
    errno = saved_errno;
}

/* Signals that the caller ignores, as under nohup, stay ignored. */
static void set_fatal_signal_handler(void (*handler)(int))
{
    for (size_t i = 0; i < ARRAY_COUNT(fatal_signals); i++) {
        struct sigaction before;
        sigaction(fatal_signals[i], NULL, &before);
        if (before.sa_handler != SIG_IGN) signal(fatal_signals[i], handler);
    }
}

/* Returns the previous mask. */
static sigset_t block_fatal_signals(void)
{
    sigset_t blocked, before;
    sigemptyset(&blocked);
    for (size_t i = 0; i < ARRAY_COUNT(fatal_signals); i++) sigaddset(&blocked, fatal_signals[i]);
    sigprocmask(SIG_BLOCK, &blocked, &before);
    return before;
}

void draft_set_notice(struct draft *draft, struct bytes notice)
{
    sigset_t mask = block_fatal_signals();
    buffer_set(&draft->notice, notice);
    shared.notice = draft->notice.data;
    shared.notice_bytes = draft->notice.size;
    set_fatal_signal_handler(notice.size > 0 ? draft_signalled : SIG_DFL);
    sigprocmask(SIG_SETMASK, &mask, NULL);
}

/* ---- the editor ---- */

const char *draft_editor(void)
{
    const char *choices[] = {getenv("VISUAL"), getenv("EDITOR"), isatty(STDIN_FILENO) ? "vi" : NULL};
    for (size_t i = 0; i < ARRAY_COUNT(choices); i++) {
        if (choices[i] != NULL && choices[i][strspn(choices[i], " \t")] != '\0') return choices[i];
    }
    return NULL;
}

/* Returns a script that runs the editor on its argument. The caller frees it. As in Git, the shell interprets the
   editor's command line. */
static char *format_editor_script(const char *editor)
{
    bool sets_variable = editor[strcspn(editor, " =")] == '=';
    if (!sets_variable && strpbrk(editor, ";&|(\n") == NULL) return mem_format("exec %s \"$@\"", editor);

    /* The shell stays. Without the trap, Ctrl-C would end it, while an editor such as ed goes on. */
    return mem_format("trap : INT QUIT; %s \"$@\"", editor);
}

int draft_run_editor(const struct draft *draft, const char *editor, int *signal_number)
{
    char *script = format_editor_script(editor);
    signal(SIGCHLD, SIG_DFL); /* if the caller ignores it, there would be no exit status */
    sigset_t mask = block_fatal_signals();
    char *arguments[] = {(char[]){"sh"}, (char[]){"-c"}, script, (char[]){"sh"}, draft->path, NULL};
    pid_t pid;
    int reason = os_child_start(&(struct os_child){.program = "/bin/sh", .arguments = arguments}, &pid);
    if (reason != 0) {
        cli_error("can't start the editor with /bin/sh: %s", strerror(reason));
        pid = 0;
    }
    shared.editor = pid;
    shared.forwarded_signal = 0;
    sigprocmask(SIG_SETMASK, &mask, NULL);
    mem_free(script);

    /* The editor is reaped only after the handler has forgotten it, so that its process ID can't have been reused. */
    siginfo_t exited = {.si_code = CLD_EXITED, .si_status = 127};
    while (pid > 0 && waitid(P_PID, (id_t)pid, &exited, WEXITED | WNOWAIT) != 0 && errno == EINTR) continue;
    shared.editor = 0;
    if (pid > 0) waitpid(pid, NULL, 0);
    *signal_number = shared.forwarded_signal;
    return exited.si_code == CLD_EXITED ? exited.si_status : 128 + exited.si_status;
}

/* ---- the file ---- */

/* Appends the key's last part, as far as it is a harmless file name. A hidden file could configure the editor. */
static void append_file_name(const char *key, struct buffer *out)
{
    const char *slash = strrchr(key, '/'), *name = slash != NULL ? slash + 1 : key;
    if (strlen(name) > NAME_BYTES_MAX) name += strlen(name) - NAME_BYTES_MAX;
    name += strspn(name, ".");
    if (name[0] == '\0') name = "value";
    for (; *name != '\0'; name++)
        buffer_append_byte(out, shell_is_plain((char[]){*name, '\0'}, "") ? (uint8_t)*name : '_');
}

bool draft_create(struct draft *draft, const char *key, struct bytes original)
{
    const char *parent = getenv("TMPDIR");
    if (parent == NULL || parent[0] == '\0') parent = "/tmp";
    char *pattern = mem_format("%s/coracle-edit-XXXXXX", parent);
    *draft = (struct draft){.directory = os_absolute_path(pattern), .original = original};
    mem_free(pattern);
    if (mkdtemp(draft->directory) == NULL)
        return cli_error("can't create a directory in %s: %s; set TMPDIR to another one", parent, strerror(errno));

    struct buffer name = {0};
    append_file_name(key, &name);
    draft->path = mem_format("%s/%s", draft->directory, buffer_string(&name));
    buffer_free(&name);
    if (os_file_write(draft->path, original, 0600, OS_FILE_EXACT_MODE)) return true;
    cli_error("can't write %s: %s; set TMPDIR to another directory", draft->path, strerror(errno));
    rmdir(draft->directory);
    return false;
}

/* Returns the size of the line ending that the editor has added to `text`, or 0. */
static size_t added_newline_bytes(struct bytes original, struct bytes text)
{
    if (text.size == 0 || text.data[text.size - 1] != '\n') return 0;
    if (original.size == 0) return memchr(text.data, '\n', text.size - 1) == NULL ? 1 : 0;

    uint8_t last = original.data[original.size - 1];
    if (last == '\n') return 0;
    return last != '\r' && text.size > 1 && text.data[text.size - 2] == '\r' ? 2 : 1;
}

bool draft_read(struct draft *draft)
{
    if (!cli_read_file(draft->path, TEXT_BYTES_MAX, &draft->text)) return false;
    size_t added_bytes = added_newline_bytes(draft->original, buffer_bytes(&draft->text));
    if (added_bytes == 0) return true;

    /* If the save fails, `coracle put --file` must store the same value. */
    buffer_truncate(&draft->text, draft->text.size - added_bytes);
    return truncate(draft->path, (off_t)draft->text.size) == 0 || cli_error("%s: %s", draft->path, strerror(errno));
}

void draft_remove(struct draft *draft)
{
    draft_set_notice(draft, bytes_of("", 0));
    char *backup = mem_format("%s~", draft->path); /* Emacs leaves the previous text there */
    unlink(backup);
    mem_free(backup);
    unlink(draft->path);
    if (rmdir(draft->directory) != 0 && errno == ENOTEMPTY)
        cli_error("the editor has left other files in %s", shell_word_of(draft->directory).text);
}

void draft_free(struct draft *draft)
{
    draft_set_notice(draft, bytes_of("", 0));
    mem_free(draft->directory);
    mem_free(draft->path);
    buffer_free(&draft->text);
    buffer_free(&draft->notice);
}
