#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "cli/backup/archive.h"
#include "cli/backup/recover_plan.h"
#include "cli/cli.h"
#include "cli/progress.h"
#include "cli/remote.h"
#include "cli/terminal.h"
#include "os/overflow.h"
#include "replog/files/disk_tools.h"

/* ==== preflight checks ==== */

static bool discard_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    (void)user, (void)header, (void)chunk;
    return true;
}

/* Makes `path` absolute, since the plan's commands may be run from another directory. Symbolic links aren't resolved,
   since other hosts may have the same link with a different target. */
static char *absolute_path(const char *path)
{
    char *here = path[0] == '/' || strstr(path, "://") != NULL ? NULL : getcwd(NULL, 0);
    char *absolute = here != NULL ? path_join(here, path) : mem_copy_string(path);
    free(here);
    return absolute;
}

static bool preflight_read_archive(struct recovery_source *source, store_revision revision)
{
    os_overflow_enable(&(struct os_overflow_config){0});
    struct archive_state *state =
        cli_archive_load(source->path, source->key_file, (struct recovery_target){.revision = revision});
    if (state == NULL) return false;

    struct snapshot_summary summary;
    archive_state_warn(state, cli_observer());
    source->revision = archive_state_point(state).revision;
    source->cluster_id = archive_state_point(state).cluster_id;
    enum error error = archive_state_write(state, discard_chunk, NULL, &summary);
    archive_state_free(state);
    if (error != ERR_OK) cli_fail(CLI_FAILED, "--from: %s can't be restored: %s", source->path, error_text(error));
    return error == ERR_OK;
}

static bool preflight_read_snapshot_file(struct recovery_source *source)
{
    struct snapshot_summary summary;
    char text[ERROR_TEXT_BYTES];
    if (snapshot_file_read_observed(source->path, discard_chunk, NULL, cli_observer(), "checking", &summary, text) !=
        ERR_OK) {
        return cli_error("--from: %s", text);
    }
    source->revision = summary.header.position;
    source->cluster_id = summary.is_etcd ? 0 : summary.header.cluster_id;
    return true;
}

bool preflight_read_backup(const char *path, const char *key_file, store_revision revision, struct recovery_source *out)
{
    out->path = absolute_path(path);
    out->key_file = key_file != NULL ? absolute_path(key_file) : NULL;
    out->is_archive = archive_exists_at(path);
    if (!out->is_archive && access(path, R_OK) != 0) {
        return cli_error("--from: can't read %s: %s. Run this command on a host that has the backup or archive", path,
                         strerror(errno));
    }
    if (!out->is_archive && (key_file != NULL || revision != 0)) {
        return cli_error("--key-file and --revision require an archive, but %s isn't one", path);
    }

    return out->is_archive ? preflight_read_archive(out, revision) : preflight_read_snapshot_file(out);
}

void recovery_source_free(struct recovery_source *source)
{
    mem_free(source->path);
    mem_free(source->key_file);
}

/* ==== the steps ==== */

__attribute__((format(printf, 3, 4))) static void add_step(struct recovery_plan *steps, const char *machine,
                                                           const char *format, ...)
{
    CHECK(steps->count < STEPS_MAX);
    struct recovery_step *step = &steps->items[steps->count++];
    va_list arguments;
    va_start(arguments, format);
    step->machine = machine;
    buffer_append_vformat(&step->what, format, arguments);
    va_end(arguments);
}

/* Appends to the commands of the last step. The only conversion is %s, whose text is quoted for the shell. */
__attribute__((format(printf, 2, 3))) static void append_shell(struct recovery_plan *steps, const char *format, ...)
{
    struct buffer *out = &steps->items[steps->count - 1].commands;
    va_list arguments;
    va_start(arguments, format);
    for (; *format != '\0'; format++) {
        if (*format == '%') {
            terminal_append_shell_word(out, va_arg(arguments, const char *));
            format++;
        } else {
            buffer_append_byte(out, (uint8_t)*format);
        }
    }
    va_end(arguments);
}

static void set_stamp(struct recovery_plan *steps, time_t now)
{
    struct tm parts;
    strftime(steps->stamp, sizeof steps->stamp, "%Y%m%dT%H%M%SZ", gmtime_r(&now, &parts));
}

/* Appends a command that renames the node's old data. With -T, mv fails if the new name is a non-empty directory,
   instead of moving the old data into that directory. */
static void move_aside(struct recovery_plan *steps, const char *directory)
{
    append_shell(steps, "[ ! -e %s/member ] || mv -T %s/member %s/member.old-%s\n", directory, directory, directory,
                 steps->stamp);
}

static void save_source(struct recovery_plan *steps, const char *directory, const char *file)
{
    append_shell(steps, "coracle backup %s --data-dir=%s", file, directory);
    if (survey_member(steps->survey, steps->assessment.source)->data.is_corrupt) append_shell(steps, " --damaged");
    append_shell(steps, "\n");
}

/* Appends a `coracle restore` command that writes to the staging directory. The caller adds the flag that names the
   node. The data comes from steps->backup or, if that is NULL, from the file `saved`. */
static void append_restore_command(struct recovery_plan *steps, const char *saved, const char *directory)
{
    const struct recovery_source *backup = steps->backup;
    append_shell(steps, "coracle restore %s --data-dir=%s/restored-%s", backup != NULL ? backup->path : saved,
                 directory, steps->stamp);
    if (backup == NULL || !backup->is_archive) return;

    /* Pin the revision: the archive may still grow, and members restored to different revisions can't form a
       cluster. */
    char revision[24];
    snprintf(revision, sizeof revision, "%" PRId64, backup->revision);
    append_shell(steps, " --revision=%s", revision);
    if (backup->key_file != NULL) append_shell(steps, " --archive-key-file=%s", backup->key_file);
}

static void move_into_place(struct recovery_plan *steps, const char *directory)
{
    append_shell(steps, "mv -T %s/restored-%s/member %s/member\n", directory, steps->stamp, directory);
    append_shell(steps, "rmdir %s/restored-%s\n", directory, steps->stamp);
}

static void add_archiver_step(struct recovery_plan *steps)
{
    bool is_archive = steps->backup != NULL && steps->backup->is_archive;
    add_step(
        steps, NULL,
        "%s archiver rejects the restored cluster until it is allowed to start a new "
        "timeline. Start it with `coracle archive %s --new-timeline=N` and its usual flags; its error message gives "
        "N. Until then, nothing is archived.",
        is_archive ? "The" : "If there is an archive, its", is_archive ? steps->backup->path : "TARGET");
}

static bool runs_in_pod(const struct recovery_plan *steps)
{
    return steps->local == NULL && getenv("KUBERNETES_SERVICE_HOST") != NULL;
}

/* Begins a command that must run in the pod `name`, if the nodes are pods. */
static void append_kubectl_exec(struct recovery_plan *steps, const char *name)
{
    if (!runs_in_pod(steps)) return;
    const char *stateful_set = remote_stateful_set();
    append_shell(steps, "kubectl ");
    if (stateful_set != NULL) {
        char *name_space = mem_format("%.*s", (int)strcspn(stateful_set, "/"), stateful_set);
        append_shell(steps, "-n %s ", name_space);
        mem_free(name_space);
    }
    append_shell(steps, "exec %s -- ", name);
}

static void plan_continuing(struct recovery_plan *steps)
{
    const struct sighting *source = survey_member(steps->survey, steps->assessment.source);
    const char *name = steps->survey->members.items[steps->assessment.source].node_id;
    add_step(steps, name, "Let it continue with its data. It must be running, and so must all other survivors.");
    append_kubectl_exec(steps, name);
    append_shell(steps, "coracle recover --run");
    const char *separator = " --gone=";
    for (uint32_t i = 0; i < steps->survey->members.count; i++) {
        if (!survey_member(steps->survey, i)->data.is_gone) continue;
        buffer_append_string(&steps->items[steps->count - 1].commands, separator);
        append_shell(steps, "%s", steps->survey->members.items[i].node_id);
        separator = ",";
    }
    if (steps->local != NULL) {
        append_shell(steps, " --cluster-dir=%s", steps->local->directory);
    } else if (source->directory != NULL) {
        append_shell(steps, " --data-dir=%s", source->directory);
    }
    append_shell(steps, "\n");
}

/* Adds a step that saves the source member's data as `file`. */
static void plan_saving_source(struct recovery_plan *steps, const char *file)
{
    const struct sighting *source = survey_member(steps->survey, steps->assessment.source);
    const char *name = steps->survey->members.items[steps->assessment.source].node_id;
    add_step(steps, source->data.is_gone ? NULL : name, "Save the data of %s. Continue only if this succeeds.", name);
    if (!source->data.is_gone) append_kubectl_exec(steps, name);
    save_source(steps, source->directory != NULL ? source->directory : steps->data_dir, file);
}

static void plan_stopping(struct recovery_plan *steps)
{
    if (steps->local != NULL) {
        add_step(steps, NULL, "Stop all nodes.");
        append_shell(steps, "coracle cluster down --cluster-dir=%s\n", steps->local->directory);
        return;
    }
    const struct configuration *members = &steps->survey->members;
    for (uint32_t i = 0; i < members->count; i++) {
        if (survey_member(steps->survey, i)->data.is_gone || !configured_member_has_started(&members->items[i]))
            continue;
        add_step(steps, members->items[i].node_id, "Stop the node.");
        append_shell(steps, "systemctl stop coracle\n");
    }
}

static void plan_restoring(struct recovery_plan *steps)
{
    const struct local_cluster *local = steps->local;
    const struct configuration *nodes = local != NULL ? &local->members : steps->listed;
    char *saved = mem_format("%s/recovered-%s.snap", local != NULL ? local->directory : "/var/tmp", steps->stamp);
    steps->uses_systemd = local == NULL;
    plan_stopping(steps);
    if (steps->backup == NULL) plan_saving_source(steps, saved);

    for (uint32_t i = 0; i < nodes->count; i++) {
        if (!configured_member_has_started(&nodes->items[i])) continue;
        const char *directory = local != NULL ? local->nodes[i].data : steps->data_dir;
        add_step(steps, nodes->items[i].node_id,
                 "Restore %s, which must be readable on this host. The node's settings must list all members. "
                 "Stop if a command fails.",
                 steps->backup != NULL ? steps->backup->path : saved);
        if (local == NULL) append_shell(steps, "systemctl stop coracle\n");
        append_restore_command(steps, saved, directory);
        append_shell(steps, " --config-file=%s\n", local != NULL ? local->nodes[i].config_file : steps->config_file);
        move_aside(steps, directory);
        move_into_place(steps, directory);
        if (local == NULL)
            append_shell(steps, "chown -R --reference=%s %s\nsystemctl start coracle --no-block\n", directory,
                         directory);
    }
    if (local != NULL) {
        add_step(steps, NULL, "Start the nodes.");
        append_shell(steps, "coracle cluster up --detach --cluster-dir=%s\n", local->directory);
    }
    add_archiver_step(steps);
    mem_free(saved);
}

void recovery_plan_build(struct recovery_plan *steps)
{
    set_stamp(steps, time(NULL));
    if (steps->backup == NULL && steps->assessment.way == RECOVERY_CONTINUES) {
        plan_continuing(steps);
    } else if (runs_in_pod(steps)) {
        if (steps->backup == NULL) plan_saving_source(steps, "/var/lib/coracle/recovered.snap");
        add_step(steps, NULL, "Restore that data into a new release, as in docs/guides/kubernetes-restore.md.");
    } else {
        plan_restoring(steps);
    }
}

void recovery_plan_free(struct recovery_plan *steps)
{
    for (uint32_t i = 0; i < steps->count; i++) {
        buffer_free(&steps->items[i].what);
        buffer_free(&steps->items[i].commands);
    }
}
