/*
 * recover.c - `coracle recover`: disaster recovery after quorum loss. Assesses what is left of a cluster
 * (recover_survey.h), and prints a plan (recover_plan.h). With --run, a surviving node recovers by itself
 * (recover_node.h).
 */
#include "cli/backup/archive.h"
#include "cli/call.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/mem.h"
#include "cli/backup/recover_node.h"
#include "cli/backup/recover_plan.h"
#include "codec/json.h"
#include "node/config.h"
#include "node/join.h"

enum verdict { HAS_QUORUM, CAN_COME_BACK, NOT_ALL_SEEN, NEEDS_BACKUP, HAS_PLAN };
static const char *const verdict_names[] = {"has_quorum", "can_come_back", "not_all_seen", "needs_backup", "plan"};

static struct {
    const char *gone, *from, *data_dirs, *config_file, *state_file, *cluster_dir, *key_file;
    uint64_t revision;
    bool run;
} given;

struct recover_run {
    struct remote_options remote;
    bool is_local;
    struct local_cluster local;
    struct configuration listed; /* the initial members, from the node's settings */
    char *data_dir;              /* the data directory of the node on this host; NULL if there is none */
    struct survey survey;
    struct recovery_source source;
    enum verdict verdict;
    struct buffer explanation; /* the assessment, as lines of text */
    struct recovery_plan steps;
};

#define EXPLAIN(recovery, ...) buffer_append_format(&(recovery)->explanation, __VA_ARGS__)

/* ---- surveying ---- */

/* Adds one node's files to the survey. `flag` is "config-file" or "data-dir", and `value` is that flag's path. If the
   node's settings are invalid, prints the errors and returns false. */
static bool inspect_node_files(struct recover_run *recovery, const char *flag, struct bytes value)
{
    struct buffer problems = {0};
    struct config config;
    bool good = recover_load_settings(flag, value, &config, &problems);
    cli_print_error(buffer_bytes(&problems));
    if (good) {
        const char *initial_members = config_text(&config, SETTING_CLUSTER_CONFIG_PATH);
        if (initial_members != NULL) join_static_read(initial_members, &recovery->listed, &problems);
        if (recovery->data_dir == NULL && strcmp(flag, "config-file") == 0)
            recovery->data_dir = mem_copy_string(config_text(&config, SETTING_DATA_DIR));
        survey_read_files(&recovery->survey, &config);
    }
    config_free(&config);
    buffer_free(&problems);
    return good;
}

/* Returns the next item of a comma-separated list, and advances *list, to NULL after the last item. */
static struct bytes next_comma_item(const char **list)
{
    const char *begin = *list, *end = strchrnul(begin, ',');
    *list = *end == '\0' ? NULL : end + 1;
    return bytes_of(begin, (size_t)(end - begin));
}

static bool inspect_hosts(struct recover_run *recovery)
{
    const char *settings = given.config_file;
    if (settings == NULL && given.data_dirs == NULL && access(RECOVER_PACKAGE_SETTINGS, R_OK) == 0)
        settings = RECOVER_PACKAGE_SETTINGS;
    if (settings != NULL && !inspect_node_files(recovery, "config-file", bytes_of_string(settings))) return false;
    for (const char *list = given.data_dirs; list != NULL;) {
        if (!inspect_node_files(recovery, "data-dir", next_comma_item(&list))) return false;
    }
    return survey_query(&recovery->survey, &recovery->remote, &recovery->listed);
}

/* Surveys a local cluster (`coracle cluster`) by reading its nodes' files. The nodes aren't queried, since a different
   cluster may be listening on the same ports. A node without data counts as wiped. */
static bool inspect_local_cluster(struct recover_run *recovery)
{
    struct local_cluster *local = &recovery->local;
    struct survey *survey = &recovery->survey;
    for (uint32_t i = 0; i < local->members.count; i++) {
        if (!inspect_node_files(recovery, "config-file", bytes_of_string(local->nodes[i].config_file))) return false;
    }
    if (survey->members.count == 0) survey->members = local->members;
    for (uint32_t i = 0; i < survey->members.count; i++) {
        struct sighting *sighting = survey_member(survey, i);
        bool is_here = configuration_find_name(&local->members, survey->members.items[i].node_id) != NULL;
        sighting->is_wiped = is_here && !sighting_is_seen(sighting);
    }
    return true;
}

static bool is_named_gone(const char *name)
{
    for (const char *list = given.gone; list != NULL;) {
        if (bytes_equal(next_comma_item(&list), bytes_of_string(name))) return true;
    }
    return false;
}

/* Chooses the cluster to recover if the survey found several. That happens when nodes have lost their data and
   bootstrapped a new cluster. Ignores nodes that are empty or named in --gone. If all other nodes belong to one
   cluster, returns its ID. Otherwise returns 0. */
static uint64_t choose_cluster(const struct survey *survey)
{
    uint64_t chosen = 0;
    for (size_t i = 0; i < survey->node_count; i++) {
        const struct found_node *node = &survey->nodes[i];
        if (node->is_empty || is_named_gone(node->name)) continue;
        if (chosen != 0 && chosen != node->cluster_id) return 0;
        chosen = node->cluster_id;
    }
    return chosen;
}

/* Finds the cluster's members and their data. If the flags or a node's settings are invalid, prints the error and
   returns false. */
static bool survey_cluster(struct recover_run *recovery)
{
    struct survey *survey = &recovery->survey;
    bool (*inspect)(struct recover_run *) = recovery->is_local ? inspect_local_cluster : inspect_hosts;
    if (!inspect(recovery)) return false;

    uint64_t chosen = survey->is_mixed ? choose_cluster(survey) : 0;
    if (chosen != 0) {
        survey_free(survey);
        memset(survey, 0, sizeof *survey);
        survey->cluster_id = chosen;
        if (!inspect(recovery)) return false;
        survey->is_mixed = choose_cluster(survey) != chosen; /* the second survey may have found more nodes */
    }
    if (survey->members.count == 0 && given.gone != NULL) survey->members = recovery->listed;
    survey_mark_wiped(survey);
    return true;
}

/* Marks the members named in --gone as permanently lost. If a name is unknown, prints an error and returns false. */
static bool apply_gone_flag(struct recover_run *recovery)
{
    struct survey *survey = &recovery->survey;
    for (const char *list = given.gone; list != NULL;) {
        struct bytes name = next_comma_item(&list);
        bool found = false;
        for (uint32_t i = 0; i < survey->members.count; i++) {
            if (!bytes_equal(name, bytes_of_string(survey->members.items[i].node_id))) continue;
            struct sighting *sighting = survey_member(survey, i);
            found = true;
            sighting->data.is_gone = !sighting_is_running(sighting); /* a node that runs isn't gone, despite --gone */
        }
        if (found) continue;
        return cli_error("--gone: the cluster has no member \"%.*s\"", (int)name.size, (const char *)name.data);
    }
    return true;
}

/* ---- assessing ---- */

static void explain_names(struct recover_run *recovery, member_set set, const char *separator)
{
    const struct configuration *members = &recovery->survey.members;
    const char *before = "";
    for (uint32_t i = 0; i < members->count; i++) {
        if ((set >> i & 1) == 0) continue;
        EXPLAIN(recovery, "%s%s", before, members->items[i].node_id);
        before = separator;
    }
}

static void explain_losses(struct recover_run *recovery)
{
    uint32_t position = recovery->steps.assessment.source;
    struct survey *survey = &recovery->survey;
    const struct sighting *source = survey_member(survey, position);
    const char *name = survey->members.items[position].node_id;
    EXPLAIN(recovery, "%s has the newest data%s: up to entry %" PRIu64 " of term %" PRIu64 ".\n", name,
            survivor_is_newer(&survey->newest.data, &source->data) ? " that can be used" : "", source->data.last_index,
            source->data.last_term);
    /* A running node reports its latest members, and the others may have served without an uncommitted change. */
    bool are_members_certain = !source->responded || source->commit_index == source->data.last_index;
    if (recovery->steps.assessment.loses_nothing && are_members_certain) {
        EXPLAIN(recovery, "No acknowledged write is lost: each one reached at least one surviving member.\n");
        return;
    }
    if (survey->newest.commit_index > source->data.last_index) {
        EXPLAIN(recovery, "Definitely lost: entries %" PRIu64 " to %" PRIu64 ", which were committed.\n",
                source->data.last_index + 1, survey->newest.commit_index);
    }
    if (source->data.is_corrupt)
        EXPLAIN(recovery, "Some of its files are corrupt. `coracle backup` will list what is missing.\n");
    if (source->data.is_recovering && !source->data.is_corrupt) {
        EXPLAIN(recovery,
                "It was itself recovering from data loss, so a backup or an archive (--from) may be newer.\n");
    }
    EXPLAIN(recovery, "May be lost: writes that the others acknowledged after entry %" PRIu64, source->data.last_index);
    if (source->revision > 0) EXPLAIN(recovery, " (revision %" PRIu64 " or later)", source->revision);
    EXPLAIN(recovery, ". The surviving members can't tell whether there were any.\n");
}

static void explain_witness(struct recover_run *recovery)
{
    struct survey *survey = &recovery->survey;
    const struct assessment *assessment = &recovery->steps.assessment;
    bool has_data_member = false;
    for (uint32_t i = 0; i < survey->members.count; i++) {
        has_data_member |= !survey->members.items[i].witness && !survey_member(survey, i)->data.is_gone;
    }
    for (uint32_t i = 0; i < survey->members.count; i++) {
        const struct sighting *one = survey_member(survey, i);
        const char *name = survey->members.items[i].node_id;
        if (!survey->members.items[i].witness || !sighting_is_seen(one)) continue;
        if (!has_data_member)
            EXPLAIN(recovery, "All data members are gone, and the witness %s can't serve alone.\n", name);
        if (assessment->way == RECOVERY_CONTINUES && !(assessment->ahead >> i & 1)) continue;
        if (one->data.lacks_state && one->directory == NULL) {
            EXPLAIN(
                recovery,
                "The witness has dropped part of its log. Its files may still contain that part: run this command on "
                "its host to find out.\n");
        } else if (one->data.lacks_state) {
            EXPLAIN(recovery,
                    "The witness has dropped part of its log, so the data can't be restored from its files.\n");
        } else if (assessment->way == RECOVERY_RESTORES && i == assessment->source) {
            EXPLAIN(recovery, "The witness's files still hold all data, from which a data member can be restored.\n");
        }
    }
}

/* Returns true if the cluster has never had a key, as after all its nodes were wiped and restarted. */
static bool is_cluster_empty(struct survey *survey)
{
    bool is_empty = false;
    for (uint32_t i = 0; i < survey->members.count; i++) {
        const struct sighting *one = survey_member(survey, i);
        if (survey->members.items[i].witness || (!sighting_is_seen(one) && (one->data.is_gone || one->is_wiped)))
            continue;
        if (!one->is_empty) return false;
        is_empty = true;
    }
    return is_empty;
}

static enum verdict assess_recovery(struct recover_run *recovery)
{
    struct survey *survey = &recovery->survey;
    const struct configuration *members = &survey->members;
    struct survivor survivors[MEMBERS_MAX];
    member_set gone = 0, unseen = 0, could_vote = 0, stopped = 0, recovering = 0, denied = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct sighting *one = survey_member(survey, i);
        bool is_seen = sighting_is_seen(one);
        survivors[i] = one->data;
        if (members->items[i].node_id[0] == '\0') continue; /* the member never started */
        if (one->data.is_gone) gone |= 1u << i;
        if (one->is_wiped) {
            recovering |= 1u << i;
            continue;
        }
        if (!one->data.is_gone && !is_seen) unseen |= 1u << i;
        if (!one->data.is_gone && !one->data.is_recovering && !one->data.is_diverged) could_vote |= 1u << i;
        if (!one->data.is_gone && !sighting_is_running(one)) stopped |= 1u << i;
        if (one->denied && !is_seen) denied |= 1u << i;
        if (one->responded && one->data.is_recovering) recovering |= 1u << i;
    }
    if (is_cluster_empty(survey)) {
        EXPLAIN(recovery, "This cluster has never had a key, as if all its nodes had restarted without data.\n");
        if (given.from != NULL) {
            EXPLAIN(recovery, "The data will be restored from %s.\n", given.from);
            return HAS_PLAN;
        }
        EXPLAIN(recovery, "To restore it from a backup or an archive, add --from.\n");
    }
    /* A leader isn't enough. Members that are recovering from data loss can keep a leader in office, but they don't
       count toward the quorum that commits entries. So the other members must form a quorum. */
    if (survey->has_quorum && configuration_is_quorum(members, ~recovering)) {
        EXPLAIN(recovery, "The cluster has a leader and a quorum, so there is nothing to recover.\n"
                          "`coracle doctor` shows any other problems.\n");
        return HAS_QUORUM;
    }
    if (denied != 0) {
        EXPLAIN(recovery, "These members run, but report their state only to a valid user: ");
        explain_names(recovery, denied, ", ");
        EXPLAIN(recovery,
                ".\nAdd --user. Without a password, read /readyz: a node that can't serve names a command.\n");
        return NOT_ALL_SEEN;
    }
    if (configuration_is_quorum(members, could_vote)) {
        if (recovery->is_local) {
            EXPLAIN(recovery,
                    "A majority still has its data. `coracle cluster start` brings the cluster back without data "
                    "loss.\nTo abandon nodes anyway, list them in --gone.\n");
        } else if (stopped == 0) {
            EXPLAIN(recovery,
                    "A majority is running and has its data. If no leader is elected, the members can't reach each "
                    "other: see `coracle doctor`.\n");
        } else {
            EXPLAIN(recovery, "A majority could still come back. Start ");
            explain_names(recovery, stopped, ", ");
            EXPLAIN(recovery,
                    " with the existing data: the cluster then recovers by itself, without data loss.\n"
                    "If members are permanently lost, make sure that they can't restart, and list them: --gone=");
            explain_names(recovery, gone | (unseen != 0 ? unseen : stopped), ",");
            EXPLAIN(recovery, "\n");
        }
        return CAN_COME_BACK;
    }
    if (unseen != 0) {
        EXPLAIN(recovery, "The quorum is lost, but the newest data may be on a member that wasn't found: ");
        explain_names(recovery, unseen, ", ");
        EXPLAIN(recovery, ".\nStart each of them, or pass its directory with --data-dir, or add it to --gone.\n");
        return NOT_ALL_SEEN;
    }
    struct assessment assessment = recovery->steps.assessment = survivors_assess(members, survivors, ~recovering);
    EXPLAIN(recovery, "The quorum is lost.\n");
    explain_witness(recovery);
    if (given.from != NULL) {
        EXPLAIN(recovery, "The data will be restored from %s. Any later writes are lost.\n", given.from);
        if (assessment.way != RECOVERY_NEEDS_BACKUP)
            EXPLAIN(recovery, "Without --from, the data of %s would be used, which may be newer.\n",
                    members->items[assessment.source].node_id);
        return HAS_PLAN;
    }
    if (assessment.way == RECOVERY_NEEDS_BACKUP) {
        EXPLAIN(recovery,
                "No surviving member has the data. Specify a backup or an archive: --from=FILE, --from=DIRECTORY "
                "or --from=s3://BUCKET/PREFIX.\n");
        return NEEDS_BACKUP;
    }
    explain_losses(recovery);
    if (assessment.way == RECOVERY_CONTINUES && (assessment.ahead & ~gone) != 0) {
        EXPLAIN(recovery, "These members have newer changes, which can't be used: ");
        explain_names(recovery, assessment.ahead & ~gone, ", ");
        EXPLAIN(recovery, ".\nTo give those up, stop these members, and add them to --gone.\n");
        return NOT_ALL_SEEN;
    }
    return HAS_PLAN;
}

/* ---- printing ---- */

static const char *sighting_state_name(const struct sighting *one)
{
    if (one->data.is_gone) return "gone";
    if (one->is_wiped) return "wiped";
    if (!sighting_is_seen(one)) return "unknown";
    if (one->data.is_diverged) return "diverged";
    if (one->data.is_corrupt) return "damaged";
    return one->data.is_recovering ? "recovering" : "intact";
}

static const char *role_of(const struct configured_member *member)
{
    if (member->witness) return "witness";
    return member->role == MEMBER_VOTER ? "voter" : "learner";
}

static void print_survey_table(struct survey *survey)
{
    struct buffer table = {0};
    buffer_append_format(&table, "NODE\t%-7s\t%-10s\t%6s\t%10s\tSEEN\n", "ROLE", "STATE", "TERM", "ENTRY");
    for (uint32_t i = 0; i < survey->members.count; i++) {
        const struct configured_member *member = &survey->members.items[i];
        const struct sighting *one = survey_member(survey, i);
        buffer_append_format(&table, "%s\t%s\t%s\t", member->node_id, role_of(member), sighting_state_name(one));
        if (sighting_is_seen(one)) {
            buffer_append_format(&table, "%6" PRIu64 "\t%10" PRIu64 "\t%s\n", one->data.last_term, one->data.last_index,
                                 one->responded ? "responding" : one->directory);
        } else {
            buffer_append_format(&table, "%6s\t%10s\tno%s%s\n", "-", "-", one->note[0] != '\0' ? ": " : "", one->note);
        }
    }
    cli_print_table(&table, TABLE_PLAIN);
}

static void print_step_commands(const struct recovery_step *step)
{
    for (size_t at = 0; at < step->commands.size; at++) {
        if (at == 0 || step->commands.data[at - 1] == '\n') fputs("    ", stdout);
        putchar(step->commands.data[at]);
    }
}

static void print_recovery_text(struct recover_run *recovery)
{
    print_survey_table(&recovery->survey);
    printf("\n%.*s", (int)recovery->explanation.size, (const char *)recovery->explanation.data);
    if (recovery->verdict != HAS_PLAN) return;
    if (recovery->steps.uses_systemd)
        puts("\nRun these commands as root. They assume the package's systemd service, and the same paths on all "
             "hosts.");
    for (uint32_t i = 0; i < recovery->steps.count; i++) {
        struct recovery_step *step = &recovery->steps.items[i];
        printf("\n%u. %s%s: %s\n", i + 1, step->machine != NULL ? "On " : "Here",
               step->machine != NULL ? step->machine : "", buffer_string(&step->what));
        print_step_commands(step);
    }
    puts("\nNothing was changed.");
}

static void print_recovery_json(struct recover_run *recovery)
{
    struct survey *survey = &recovery->survey;
    struct buffer out = {0};
    bool has_source = recovery->verdict == HAS_PLAN && given.from == NULL;
    json_append_format(&out, "{'verdict':%s,'source':%s,'has_run':false,'sentences':", verdict_names[recovery->verdict],
                       has_source ? survey->members.items[recovery->steps.assessment.source].node_id : NULL);
    json_append_lines(&out, buffer_bytes(&recovery->explanation));
    json_append_format(&out, ",'members':[");
    for (uint32_t i = 0; i < survey->members.count; i++) {
        const struct configured_member *member = &survey->members.items[i];
        const struct sighting *one = survey_member(survey, i);
        json_append_format(&out, ",{'node_id':%s,'role':%s,'state':%s,'answers':%hhd,'directory':%s", member->node_id,
                           role_of(member), sighting_state_name(one), one->responded, one->directory);
        if (sighting_is_seen(one)) {
            json_append_format(&out, ",'last_term':%" PRIu64 ",'last_index':%" PRIu64, one->data.last_term,
                               one->data.last_index);
        } else if (one->note[0] != '\0') {
            json_append_format(&out, ",'error':%s", one->note);
        }
        json_append_format(&out, "}");
    }
    json_append_format(&out, "],'steps':[");
    for (uint32_t i = 0; i < recovery->steps.count; i++) {
        struct recovery_step *step = &recovery->steps.items[i];
        json_append_format(&out, ",{'machine':%s,'what':%s,'commands':", step->machine, buffer_string(&step->what));
        json_append_lines(&out, buffer_bytes(&step->commands));
        json_append_format(&out, "}");
    }
    json_append_format(&out, "]}\n");
    cli_print_and_free(&out);
}

/* ---- the command ---- */

/* Returns the directory of the local cluster (`coracle cluster`) to recover. Returns NULL if there is none, or if flags
   or environment variables select other nodes. */
static const char *local_directory(const struct remote_options *remote)
{
    if (given.cluster_dir != NULL) return given.cluster_dir;
    if (given.config_file != NULL || given.data_dirs != NULL || given.state_file != NULL) return NULL;
    if (recover_environment_names_node()) return NULL;
    bool is_local = remote->origin == REMOTE_FROM_LOCAL_CLUSTER || remote->origin == REMOTE_FROM_UNUSABLE_CLUSTER;
    return is_local ? local_cluster_default_directory() : NULL;
}

/* Reads the backup or archive. If a restore would fail, prints why and returns false. */
static bool check_backup(struct recover_run *recovery)
{
    struct recovery_source *source = &recovery->source;
    struct survey *survey = &recovery->survey;
    if (!preflight_read_backup(given.from, given.key_file, (store_revision)given.revision, source)) return false;
    EXPLAIN(recovery, "The data to restore was verified up to revision %" PRId64 ".\n", source->revision);
    bool is_foreign = source->cluster_id != 0 && survey->cluster_id != 0 && source->cluster_id != survey->cluster_id;
    if (is_foreign && !is_cluster_empty(survey)) {
        EXPLAIN(recovery,
                "Warning: it belongs to cluster %016" PRIx64 ", but this cluster is %016" PRIx64
                ". That is expected only if it was taken before this cluster was last restored.\n",
                source->cluster_id, survey->cluster_id);
    }
    return true;
}

/* All nodes of a local cluster are on this host. So --run starts them, and goes to the one with the newest data. */
static int run_on_local_source(struct recover_run *recovery)
{
    struct local_cluster *local = &recovery->local;
    for (uint32_t i = 0; i < local->members.count; i++) {
        bool must_start = local->nodes[i].pid == 0 && !is_named_gone(local->members.items[i].node_id);
        if (must_start && !local_cluster_start_node(local, i, false)) return CLI_FAILED;
    }
    const char *directory = survey_member(&recovery->survey, recovery->steps.assessment.source)->directory;
    return recover_node_run(NULL, directory, NULL, given.gone, recovery->remote.json);
}

static const char *data_dir_of_others(struct recover_run *recovery)
{
    struct survey *survey = &recovery->survey;
    for (uint32_t i = 0; recovery->data_dir == NULL && i < survey->members.count; i++) {
        const struct sighting *one = survey_member(survey, i);
        if (one->directory != NULL && !one->data.is_gone) return one->directory;
    }
    return recovery->data_dir != NULL ? recovery->data_dir : RECOVER_PACKAGE_DATA;
}

static int plan_recovery(struct recover_run *recovery)
{
    struct survey *survey = &recovery->survey;
    struct recovery_plan *steps = &recovery->steps;
    bool json = recovery->remote.json;
    if (given.from == NULL && (given.key_file != NULL || given.revision != 0))
        return cli_fail(CLI_USAGE, "--key-file and --revision require an archive as --from");
    if (given.from != NULL && given.from[0] == '\0')
        return cli_fail(CLI_USAGE, "--from is empty; is a shell variable unset?");
    if (recovery->is_local && (given.config_file != NULL || given.data_dirs != NULL))
        return cli_fail(CLI_USAGE, "--cluster-dir can't be combined with --config-file or --data-dir");
    if (given.run && given.from != NULL)
        return cli_fail(CLI_USAGE, "--from can't be combined with --run; follow its plan instead");
    if (given.run && !recovery->is_local)
        return recover_node_run(given.state_file, given.data_dirs, given.config_file, given.gone, json);
    if (!survey_cluster(recovery)) return CLI_USAGE;
    if (survey->members.count == 0) {
        cli_print_error(buffer_bytes(&survey->problems));
        return cli_fail_with(
            json, ERR_NETWORK,
            "no node or data of the cluster was found. Run this command on a surviving host, with --config-file "
            "or --data-dir. --endpoints needs a user if the node requires a password. If no "
            "node is left, see `coracle restore --help`");
    }
    if (survey->is_mixed) {
        return cli_fail_with(json, ERR_CONFIG,
                             "these nodes and directories belong to different clusters. If a recovery is in progress, "
                             "continue with its steps. Otherwise specify only those of one cluster, "
                             "or add the nodes that have restarted without data to --gone");
    }
    if (!apply_gone_flag(recovery)) return CLI_USAGE;
    recovery->verdict = assess_recovery(recovery);
    if (recovery->verdict == HAS_PLAN) {
        if (given.from != NULL && !check_backup(recovery))
            return cli_fail_with(json, ERR_CONFIG, "the preflight checks failed; nothing was changed");
        steps->survey = survey;
        steps->backup = given.from != NULL ? &recovery->source : NULL;
        steps->data_dir = data_dir_of_others(recovery);
        steps->config_file = given.config_file != NULL ? given.config_file : RECOVER_PACKAGE_SETTINGS;
        steps->listed = recovery->listed.count > 0 ? &recovery->listed : &survey->members;
        steps->local = recovery->is_local ? &recovery->local : NULL;
        if (given.run && steps->assessment.way == RECOVERY_CONTINUES) return run_on_local_source(recovery);
        recovery_plan_build(steps);
    }
    (json ? print_recovery_json : print_recovery_text)(recovery);
    return recovery->verdict == HAS_QUORUM || (recovery->verdict == HAS_PLAN && !given.run) ? CLI_OK : CLI_FAILED;
}

static int run_recover(struct call_run *run)
{
    struct recover_run *recovery = mem_alloc_zero(sizeof *recovery);
    const char *directory = local_directory(&run->remote);
    /* A local cluster is read from its files, and must not be mistaken for the nodes that flags select. */
    recovery->remote = remote_without_local_cluster(&run->remote);
    recovery->is_local = directory != NULL && local_cluster_open(directory, &recovery->local);
    int exit_code = directory != NULL && !recovery->is_local ? CLI_FAILED : plan_recovery(recovery);
    if (recovery->is_local) local_cluster_close(&recovery->local);
    recovery_plan_free(&recovery->steps);
    survey_free(&recovery->survey);
    recovery_source_free(&recovery->source);
    buffer_free(&recovery->explanation);
    mem_free(recovery->data_dir);
    mem_free(recovery);
    return exit_code;
}

static const struct option_row recover_flags[] = {
    OPT_TEXT("gone", &given.gone, "NODE,…",
             "These members are permanently lost, and will never run with their data again."),
    OPT_TEXT("config-file", &given.config_file, "PATH",
             "The local node's config file, used to find that node's data. The default is " RECOVER_PACKAGE_SETTINGS
             "."),
    OPT_TEXT("data-dir", &given.data_dirs, "DIR,…",
             "Read these data directories: the local node's, or those on disks from other hosts."),
    OPT_TEXT("raft-state-path", &given.state_file, "PATH",
             "For --run, if the node has this setting, and keeps its state outside its data directory."),
    OPT_TEXT("from", &given.from, "FILE|TARGET", "Restore from this backup or archive instead of a member."),
    ARCHIVE_KEY_ROW(&given.key_file),
    OPT_NUMBER("revision", &given.revision, "N", "Restore this revision of the archive instead of the newest one.",
               .high = INT64_MAX),
    OPT_TEXT(
        "cluster-dir", &given.cluster_dir, "DIR",
        "Recover the local cluster that `coracle cluster` created in DIR. If no flag selects any nodes, the default "
        "is $CORACLE_CLUSTER_DIR or ./local-cluster, if it exists."),
    OPT_SWITCH("run", &given.run, "Recover. Without this flag, nothing is changed."),
};

const struct call recover_calls[] = {
    {.usage = "recover",
     .summary = "recover a cluster that has permanently lost its quorum",
     .description = "With --run, the node on this host continues as the only voter, and the other survivors catch up.\n"
                    "That needs access to its data directory, but no password and no restart. The node rejects the\n"
                    "request if a member in --gone responds with its data, or if another member is unaccounted for or\n"
                    "has newer data. The node must be running. Ctrl-C withdraws the request.\n\n"
                    "Without --run, nothing is changed. The command reports which member has the newest data and what\n"
                    "may be lost, and prints the commands to run. With --from, these restore a backup or an archive,\n"
                    "which must be readable on this host.\n"
                    "Exit code 0: it has recovered, has a plan, or needs none; 1: no plan, or the node rejected the\n"
                    "request; 4: no node and no data were found.\n",
     .examples = "  coracle recover --endpoints=10.0.0.1:7777\n"
                 "  coracle recover --run --gone=node-2,node-3 --data-dir=/var/lib/coracle\n"
                 "  coracle recover --gone=node-1,node-2 --from=/backup/monday.snap\n"
                 "  coracle recover --gone=node-1,node-2 --from=s3://backups/coracle --key-file=archive.key\n"
                 "  coracle recover --cluster-dir=local-cluster --run\n",
     .flags = CALL_FLAGS(recover_flags),
     .rest_timeout_ms = REMOTE_TIMEOUT_MS,
     .run = run_recover},
    {0},
};
