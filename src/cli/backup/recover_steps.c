#include "cli/backup/recover_steps.h"

#include <inttypes.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "cli/terminal.h"

static void nul_terminate(struct buffer *text)
{
    buffer_append_byte(text, '\0');
    text->size--;
}

static void add_step(struct recovery_plan *steps, const char *machine, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
static void add_step(struct recovery_plan *steps, const char *machine, const char *format, ...)
{
    CHECK(steps->count < STEPS_MAX);
    struct recovery_step *step = &steps->items[steps->count++];
    va_list arguments;
    va_start(arguments, format);
    step->machine = machine;
    buffer_append_vformat(&step->what, format, arguments);
    nul_terminate(&step->what);
    va_end(arguments);
}

/* Appends to the commands of the last step. The only conversion is %s, whose text is quoted for the shell. */
static void append_shell(struct recovery_plan *steps, const char *format, ...) __attribute__((format(printf, 2, 3)));
static void append_shell(struct recovery_plan *steps, const char *format, ...)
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
    nul_terminate(out);
}

static void set_stamp(struct recovery_plan *steps, time_t now)
{
    struct tm parts;
    strftime(steps->stamp, sizeof steps->stamp, "%Y%m%dT%H%M%SZ", gmtime_r(&now, &parts));
}

/* -T fails if the new name is taken, where a plain mv would put one directory into the other. */
static void move_aside(struct recovery_plan *steps, const char *directory)
{
    append_shell(steps, "[ ! -e %s/member ] || mv -T %s/member %s/member.old-%s\n", directory, directory, directory,
                 steps->stamp);
}

static void save_source(struct recovery_plan *steps, const char *directory, const char *file)
{
    append_shell(steps, "coracle backup %s --data-dir=%s", file, directory);
    if (survey_member(steps->survey, steps->source)->corrupt) append_shell(steps, " --damaged");
    append_shell(steps, "\n");
}

/* Types a restore into the staging directory, except for the flag that names the node. `saved` is used without a backup. */
static void append_restore_command(struct recovery_plan *steps, const char *saved, const char *directory)
{
    const struct recovery_source *backup = steps->backup;
    append_shell(steps, "coracle restore %s --data-dir=%s/restored-%s", backup != NULL ? backup->path : saved,
                 directory, steps->stamp);
    if (backup == NULL || !backup->is_archive) return;

    /* Members with different revisions form no cluster, and the archive may still grow. */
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
        "%s archiver stops until it is told to continue the archive as a new timeline, since this is a restored "
        "cluster. Start it with `coracle archive %s --new-timeline=N` and its usual flags; its error message names "
        "N. Until then, nothing is archived.",
        is_archive ? "The" : "If there is an archive, its", is_archive ? steps->backup->path : "TARGET");
}

/* ---- a local cluster ---- */

static bool has_stamped_file(const struct recovery_plan *steps, const char *directory, const char *prefix,
                             const char *suffix)
{
    struct buffer path = {0};
    buffer_append_format(&path, "%s/%s-%s%s%c", directory, prefix, steps->stamp, suffix, 0);
    bool exists = access((const char *)path.data, F_OK) == 0;
    buffer_free(&path);
    return exists;
}

static bool is_stamp_taken(const struct recovery_plan *steps, const struct local_cluster *cluster)
{
    bool is_taken = has_stamped_file(steps, cluster->directory, "recovered", ".snap");
    for (uint32_t i = 0; i < cluster->members.count; i++) {
        is_taken |= has_stamped_file(steps, cluster->nodes[i].data, "member.old", "") ||
                    has_stamped_file(steps, cluster->nodes[i].data, "restored", "");
    }
    return is_taken;
}

/* A node's `member` is new if its staged one is gone. Each line can be run again. */
static void write_rollback(struct recovery_plan *steps, const struct local_cluster *cluster)
{
    const char *stamp = steps->stamp;
    add_step(steps, NULL, "Go back to the old data.");
    append_shell(steps, "coracle cluster down --cluster-dir=%s\n", cluster->directory);
    for (uint32_t i = 0; i < cluster->members.count; i++) {
        const char *data = cluster->nodes[i].data;
        append_shell(
            steps,
            "[ -e %s/restored-%s/member ] || { mkdir -p %s/restored-%s && mv -T %s/member %s/restored-%s/member; }\n",
            data, stamp, data, stamp, data, data, stamp);
        append_shell(steps, "[ ! -e %s/member.old-%s ] || mv -T %s/member.old-%s %s/member\n", data, stamp, data, stamp,
                     data);
    }
    steps->rollback = steps->items[--steps->count];
    steps->items[steps->count] = (struct recovery_step){0};
}

void recovery_plan_for_local_cluster(struct recovery_plan *steps, const struct local_cluster *cluster)
{
    char name[64];
    time_t now = time(NULL);
    do {
        set_stamp(steps, now++);
    } while (is_stamp_taken(steps, cluster));
    snprintf(name, sizeof name, "recovered-%s.snap", steps->stamp);
    char *saved = local_cluster_path(cluster->directory, name, NULL);

    add_step(steps, NULL, "Stop all nodes.");
    append_shell(steps, "coracle cluster down --cluster-dir=%s\n", cluster->directory);
    if (steps->backup == NULL) {
        add_step(steps, NULL, "Save the data of %s.", steps->survey->members.items[steps->source].node_id);
        save_source(steps, survey_member(steps->survey, steps->source)->directory, saved);
    }

    add_step(steps, NULL, "Make the data of a new cluster, beside the old ones. Go on only if this succeeds.");
    for (uint32_t i = 0; i < cluster->members.count; i++) {
        append_restore_command(steps, saved, cluster->nodes[i].data);
        append_shell(steps, " --config-file=%s\n", cluster->nodes[i].config_file);
    }

    /* All old data go first, so that an interruption never leaves members of both clusters. */
    steps->first_move = steps->count;
    add_step(steps, NULL, "Set the old data aside, and put the new ones in their place.");
    for (uint32_t i = 0; i < cluster->members.count; i++) move_aside(steps, cluster->nodes[i].data);
    for (uint32_t i = 0; i < cluster->members.count; i++) move_into_place(steps, cluster->nodes[i].data);

    add_step(steps, NULL, "Start the nodes.");
    append_shell(steps, "coracle cluster up --detach --cluster-dir=%s\n", cluster->directory);
    add_archiver_step(steps);
    write_rollback(steps, cluster);
    mem_free(saved);
}

/* ---- machines of their own ---- */

static const char *directory_of(struct recovery_plan *steps, uint32_t position)
{
    const struct sighting *sighting = survey_member(steps->survey, position);
    return sighting->directory != NULL && !sighting->is_gone ? sighting->directory : steps->data_dir;
}

/* Types the flags with which the operator reaches this member. A password or a token is never printed. */
static void append_connection_flags(struct recovery_plan *steps, const struct configured_member *member)
{
    const struct remote_options *remote = steps->remote;
    const struct member_url *url = &member->client_urls.items[0];
    char address[ADDRESS_TEXT_BYTES], user[256];
    address_format(address, sizeof address, url->host, url->port);
    append_shell(steps, url->https || remote_is_secured(remote) ? " --endpoints=https://%s" : " --endpoints=%s",
                 address);
    if (remote->tls.ca_file != NULL) append_shell(steps, " --cacert=%s", remote->tls.ca_file);
    if (remote->tls.certificate != NULL) append_shell(steps, " --cert=%s", remote->tls.certificate);
    if (remote->tls.key != NULL) append_shell(steps, " --key=%s", remote->tls.key);
    if (remote->tls.skips_verification) append_shell(steps, " --insecure-skip-verify");
    const char *name = remote->credentials.from[CREDENTIALS_FLAGS].user;
    const char *password_file = remote->credentials.from[CREDENTIALS_FLAGS].password_file;
    if (name != NULL) {
        snprintf(user, sizeof user, "%.*s", (int)strcspn(name, ":"), name);
        append_shell(steps, " --user=%s", user);
    }
    if (password_file != NULL) append_shell(steps, " --password-file=%s", password_file);
    append_shell(steps, "\n");
}

/* The variable is for one start. `systemctl start` returns once the node serves. */
static void start_with_variable(struct recovery_plan *steps, const char *variable, const char *value)
{
    append_shell(steps, "systemctl set-environment %s=%s\n", variable, value);
    append_shell(steps, "systemctl start coracle\nsystemctl unset-environment %s\n", variable);
}

/* Returns the member that goes on alone: the source, or else a data member, if possible one whose machine is there. */
static uint32_t choose_seed_member(struct recovery_plan *steps)
{
    struct survey *survey = steps->survey;
    uint32_t first = MEMBERS_MAX;
    int best = -1;
    for (uint32_t i = 0; i < survey->members.count; i++) {
        int rank = (survey_member(survey, i)->is_gone ? 0 : 4) + (steps->backup == NULL && i == steps->source ? 2 : 0) +
                   (survey->members.items[i].role == MEMBER_VOTER ? 1 : 0);
        if (survey->members.items[i].witness || survey->members.items[i].node_id[0] == '\0' || rank <= best) continue;
        best = rank;
        first = i;
    }
    return first != MEMBERS_MAX ? first : 0;
}

static void restore_seed_member(struct recovery_plan *steps, uint32_t first)
{
    const struct configured_member *member = &steps->survey->members.items[first];
    const char *file = steps->backup != NULL ? steps->backup->path : NULL, *directory = directory_of(steps, first);
    char saved[64];
    if (file == NULL) {
        const struct sighting *source = survey_member(steps->survey, steps->source);
        const char *name = steps->survey->members.items[steps->source].node_id, *host = member->peer_urls.items[0].host;
        snprintf(saved, sizeof saved, "/var/tmp/recovered-%s.snap", steps->stamp);
        file = saved;
        add_step(steps, source->is_gone ? NULL : name, "Save the data of %s. Go on only if this succeeds.", name);
        save_source(steps, source->directory != NULL ? source->directory : steps->data_dir, file);
        if (source->is_gone || first != steps->source) {
            append_shell(steps, strchr(host, ':') != NULL ? "scp %s 'root@['%s']':%s\n" : "scp %s root@%s:%s\n", file,
                         host, file);
        }
    }
    const char *needs = steps->backup == NULL ? ""
                        : steps->backup->key_file != NULL
                            ? ", which this machine must be able to read, as well as the key"
                            : ", which this machine must be able to read";
    add_step(steps, member->node_id, "Make the node's data from %s%s. Go on only if this succeeds.", file, needs);
    if (survey_member(steps->survey, first)->is_gone) append_shell(steps, "systemctl stop coracle\n");
    append_restore_command(steps, file, directory);
    append_shell(steps, " --id=%s\n", member->node_id);

    add_step(steps, member->node_id, "Set its old data aside, and put the new ones in their place.");
    move_aside(steps, directory);
    move_into_place(steps, directory);
    append_shell(steps, "chown -R --reference=%s %s\n", directory, directory);
}

static void join_seed_member(struct recovery_plan *steps, uint32_t first, uint32_t position)
{
    const struct configured_member *member = &steps->survey->members.items[position];
    const struct member_url *url = &member->peer_urls.items[0];
    char address[ADDRESS_TEXT_BYTES];
    address_format(address, sizeof address, url->host, url->port);
    bool is_gone = survey_member(steps->survey, position)->is_gone;
    add_step(steps, NULL, "Add %s again%s. This prints a token.", member->node_id,
             is_gone ? ", once a machine with its address and its settings is there" : "");
    /* Without --force, the previous member would have to be connected for some seconds first. */
    append_shell(steps, "coracle member add %s --force", address);
    if (member->witness) append_shell(steps, " --witness");
    if (member->role == MEMBER_LEARNER) append_shell(steps, " --learner");
    append_connection_flags(steps, &steps->survey->members.items[first]);
    /* A survivor that joined later isn't in the list of founders, and a new node would look for it forever. */
    url = &steps->survey->members.items[first].peer_urls.items[0];
    address_format(address, sizeof address, url->host, url->port);
    add_step(steps, member->node_id,
             "Let it join without data. Its cluster.json or its `join` must name a member that runs, such as %s (%s). "
             "Put that token in the place of TOKEN.",
             steps->survey->members.items[first].node_id, address);
    if (is_gone) append_shell(steps, "systemctl stop coracle\n");
    move_aside(steps, directory_of(steps, position));
    start_with_variable(steps, "CORACLE_JOIN_TOKEN", "TOKEN");
}

void recovery_plan_for_hosts(struct recovery_plan *steps)
{
    struct survey *survey = steps->survey;
    uint32_t first = choose_seed_member(steps), count = survey->members.count;
    set_stamp(steps, time(NULL));
    for (uint32_t i = 0; i < count; i++) {
        if (survey_member(survey, i)->is_gone || survey->members.items[i].node_id[0] == '\0') continue;
        add_step(steps, survey->members.items[i].node_id, "Stop the node.");
        append_shell(steps, "systemctl stop coracle\n");
    }
    const struct sighting *own = survey_member(survey, first);
    bool restores = steps->backup != NULL || first != steps->source || own->corrupt || own->is_gone;
    if (restores) {
        restore_seed_member(steps, first);
    } else {
        add_step(steps, survey->members.items[first].node_id,
                 "Start it once without force_new_cluster, which is ignored if the last start had it, too.");
        start_with_variable(steps, "CORACLE_FORCE_NEW_CLUSTER", "false");
        append_shell(steps, "systemctl stop coracle\n");
    }
    add_step(steps, survey->members.items[first].node_id,
             "Let it go on alone. From here on, the cluster serves again.");
    start_with_variable(steps, "CORACLE_FORCE_NEW_CLUSTER", "true");
    /* Data members whose machines are there come first, and witnesses last. */
    for (int round = 0; round < 3; round++) {
        for (uint32_t i = 0; i < count; i++) {
            int own_round = survey->members.items[i].witness ? 2 : survey_member(survey, i)->is_gone ? 1 : 0;
            if (i == first || own_round != round || survey->members.items[i].node_id[0] == '\0') continue;
            /* If two members have the same name, one is about to replace the other. */
            if (configuration_find_name(&survey->members, survey->members.items[i].node_id) !=
                    &survey->members.items[i] ||
                strcmp(survey->members.items[i].node_id, survey->members.items[first].node_id) == 0)
                continue;
            join_seed_member(steps, first, i);
        }
    }
    add_step(steps, NULL, "Check the result, and make a backup soon.");
    append_shell(steps, "coracle status");
    append_connection_flags(steps, &survey->members.items[first]);
    if (restores) add_archiver_step(steps);
}

void recovery_plan_free(struct recovery_plan *steps)
{
    for (uint32_t i = 0; i < steps->count; i++) {
        buffer_free(&steps->items[i].what);
        buffer_free(&steps->items[i].commands);
    }
    buffer_free(&steps->rollback.what);
    buffer_free(&steps->rollback.commands);
}
