#include "cli/keys/undo_kubernetes.h"

#include <inttypes.h>

#include "cli/keys/undo_print.h"
#include "cli/keys/undo_problems.h"
#include "cli/remote.h"

#define PATCH_LEASE "kubectl -n kube-system patch lease kube-controller-manager --type=merge -p "

/* The guide's step 2, on one line. */
#define PROTECT_VOLUMES                                                                                                \
    "kubectl get pv -o jsonpath='{range .items[?(@.spec.persistentVolumeReclaimPolicy==\"Delete\")]}{.metadata.name}"  \
    "{\"\\n\"}{end}' | xargs -r kubectl patch pv -p '{\"metadata\":{\"annotations\":{\"" KUBERNETES_OLD_POLICY         \
    "\":\"Delete\"}},\"spec\":{\"persistentVolumeReclaimPolicy\":\"Retain\"}}'"

/* With --json, stdout has only the document. */
static FILE *undo_text_stream(const struct undo_command *undo)
{
    return undo->run->remote.json ? stderr : stdout;
}

/* ---- the volumes ---- */

static bool may_harm_volumes(const struct undo_command *undo)
{
    const struct key_plan *plan = &undo->plan;
    struct kubernetes_path path = undo_kubernetes_path(plan, plan->prefix);
    bool is_harmless = kubernetes_has_kind(&path, "secrets/") || kubernetes_has_kind(&path, "configmaps/");
    return plan->api_prefix.size > 0 && !(plan->is_exact && is_harmless);
}

static int undo_demand_protection(const struct undo_command *undo, const char *obstacle)
{
    return undo_reject(
        undo, ERR_PRECONDITION,
        "%s. Kubernetes erases a volume with the reclaim policy Delete as soon as its claim is gone. Set "
        "them all to Retain now, and repeat this command with --volumes-protected:\n  %s",
        obstacle, PROTECT_VOLUMES);
}

int undo_protect_volumes(struct undo_command *undo)
{
    struct session *session = undo->run->session;
    struct volume_protection *protection = &undo->protection;
    if (!may_harm_volumes(undo) || undo->flags->dry_run || undo->plan.second_api_prefix.size > 0) return CLI_OK;

    uint64_t earlier_count = protection->changed_count;
    bool good = volume_protection_run(&undo->plan, session, protection);
    uint64_t count = protection->changed_count - earlier_count;
    if (count > 0) {
        fprintf(undo_text_stream(undo),
                "Protected %" PRIu64 " volume%s: set the reclaim policy to Retain, and recorded the old one in the "
                "annotation " KUBERNETES_OLD_POLICY ".\n",
                count, cli_plural(count));
        cli_flush();
    }
    if (session_signal(session) != 0) return remote_fail(session, NULL);

    char obstacle[ERROR_TEXT_BYTES] = "";
    if (!good) {
        snprintf(obstacle, sizeof obstacle, "the undo can't protect the volumes (%.500s)", session_error_text(session));
    } else if (protection->unreadable_count > 0) {
        snprintf(obstacle, sizeof obstacle,
                 "the undo can't read %" PRIu64 " of the volumes (%s), so it can't protect them",
                 protection->unreadable_count, undo_format_name(protection->unreadable_format));
    }
    undo->has_protected = obstacle[0] == '\0' || undo->flags->volumes_protected;
    return undo->has_protected ? CLI_OK : undo_demand_protection(undo, obstacle);
}

/* ---- planning ---- */

static int undo_check_namespace(const struct undo_command *undo, const struct undo_kubernetes_facts *facts)
{
    const struct key_plan *plan = &undo->plan;
    if (facts->namespace_state == NAMESPACE_EXISTED) return CLI_OK;
    if (facts->namespace_state == NAMESPACE_DID_NOT_EXIST) {
        return undo_reject(undo, ERR_NOT_FOUND,
                           "there was no key %.*s" KUBERNETES_NAMESPACES "%s at revision %" PRId64
                           ". Check the name and the API server's prefix, and go back to before the deletion began; "
                           "`coracle history` lists that key's changes",
                           (int)plan->prefix.size, (const char *)plan->prefix.data, undo->flags->namespace_name,
                           plan->then);
    }

    /* The API server's clock may be ahead of the one that has timed the revisions. */
    int64_t second = undo->flags->to != NULL && facts->deletion_s >= undo->to_s ? undo->to_s - 1 : facts->deletion_s;
    char time[CALENDAR_TEXT_BYTES], advice[128];
    timestamp_format(second, time);
    if (undo->flags->to == NULL && facts->last_good_revision != 0) {
        snprintf(advice, sizeof advice, "Use --rev=%" PRId64 " instead", facts->last_good_revision);
    } else if (history_archive_is_snapshot(&undo->flags->archive)) {
        snprintf(advice, sizeof advice, "This snapshot doesn't reach back far enough, so use one from before %s", time);
    } else {
        snprintf(advice, sizeof advice, "Use --to=%s instead", time);
    }
    return undo_reject(undo, ERR_PRECONDITION,
                       "at revision %" PRId64 ", the namespace %s was already being deleted. %s", plan->then,
                       undo->flags->namespace_name, advice);
}

/* Rejects what needs no plan to be recognized, so that nobody waits for the pause in vain. */
static int undo_check_kubernetes(struct undo_command *undo)
{
    struct key_plan *plan = &undo->plan;
    struct undo_kubernetes_facts facts;
    if (!undo_kubernetes_inspect(plan, undo->run->session, &facts)) return undo_fail_to_plan(undo->run);

    if (plan->second_api_prefix.size > 0) {
        return undo_reject(undo, ERR_BAD_REQUEST,
                           "these keys belong to several Kubernetes clusters, such as %.*s and "
                           "%.*s. Undo one of these prefixes at a time",
                           (int)plan->api_prefix.size, (const char *)plan->api_prefix.data,
                           (int)plan->second_api_prefix.size, (const char *)plan->second_api_prefix.data);
    }
    if (facts.is_openshift && !undo->flags->exact) {
        return undo_reject(undo, ERR_UNSUPPORTED,
                           "this is OpenShift, which isn't supported. It keeps some objects of "
                           "each namespace, such as Routes, under a second prefix, so an undo would bring back only a "
                           "part. --exact still reverts single keys");
    }
    if (facts.is_other_cluster && history_archive_is_snapshot(&undo->flags->archive)) {
        return undo_reject(undo, ERR_WRONG_CLUSTER,
                           "%s seems to be a snapshot of another Kubernetes cluster, since the namespace "
                           "kube-system has another UID there, or exists only on one side. Check --archive and "
                           "--endpoints. If this cluster has lost all its keys, restore the snapshot instead",
                           undo->flags->archive.location);
    }
    if (facts.is_before_cluster) {
        return undo_reject(
            undo, ERR_PRECONDITION,
            "at revision %" PRId64
            ", this Kubernetes cluster didn't exist yet, since there was no key %.*s" KUBERNETES_SYSTEM_NAMESPACE
            ". So there is nothing to bring back. Find a later revision "
            "with `coracle history`",
            plan->then, (int)plan->api_prefix.size, (const char *)plan->api_prefix.data);
    }
    plan->has_other_history |= facts.is_other_cluster;

    struct bytes lease = bytes_of_string(KUBERNETES_CONTROLLERS_LEASE);
    if (undo->flags->exact && plan->api_prefix.size > 0 &&
        bytes_equal(bytes_of(plan->prefix.data + plan->api_prefix.size, plan->prefix.size - plan->api_prefix.size),
                    lease)) {
        return undo_reject(undo, ERR_BAD_REQUEST,
                           "an undo never writes the Lease of Kubernetes' controllers. To pause "
                           "or resume them, see " UNDO_KUBERNETES_GUIDE);
    }
    return undo_check_namespace(undo, &facts);
}

static int undo_await_pause(struct undo_command *undo)
{
    struct call_run *run = undo->run;
    struct key_plan *plan = &undo->plan;
    enum undo_pause pause = UNDO_PAUSE_UNKNOWN;
    if (undo->flags->dry_run) return CLI_OK;
    if (!undo->flags->exact && !undo_kubernetes_await_pause(plan, run->session, &pause)) return undo_fail_to_plan(run);

    undo->lacks_pause = pause == UNDO_PAUSE_LACKING;
    if (undo->lacks_pause) {
        return undo_reject(
            undo, ERR_PRECONDITION,
            "Kubernetes' controllers are running, and would delete or replace objects as they "
            "return. Pause them for an hour, and repeat this command:\n"
            "  " PATCH_LEASE "'{\"spec\":{\"holderIdentity\":\"" UNDO_PAUSE_HOLDER
            "\",\"leaseDurationSeconds\":3600}}'\n"
            "If you are locked out of kubectl, stop kube-controller-manager on every machine instead. The next steps "
            "are in " UNDO_KUBERNETES_GUIDE);
    }
    if (pause == UNDO_PAUSE_UNKNOWN && may_harm_volumes(undo)) {
        fprintf(stderr,
                "Warning: %s whether Kubernetes' controllers are paused.\nIf they run, they may delete or replace "
                "objects as these return. See " UNDO_KUBERNETES_GUIDE ".\n",
                undo->flags->exact ? "with --exact, the undo doesn't check"
                                   : "kube-controller-manager has no Lease, so the undo can't tell");
    }
    return CLI_OK;
}

int undo_plan_kubernetes(struct undo_command *undo)
{
    int exit_code = undo->has_protected ? CLI_OK : undo_protect_volumes(undo);
    if (exit_code == CLI_OK) exit_code = undo_check_kubernetes(undo);
    if (exit_code != CLI_OK || undo->plan.api_prefix.size == 0) return exit_code;

    /* The controllers may have made more volumes before they stopped. */
    exit_code = undo_await_pause(undo);
    if (exit_code == CLI_OK) exit_code = undo_protect_volumes(undo);
    if (exit_code != CLI_OK) return exit_code;

    bool good = undo_kubernetes_build(&undo->plan, undo->run->session, &undo->table, &undo->verdict);
    return good ? CLI_OK : undo_fail_to_plan(undo->run);
}

/* ---- the verdict ---- */

static void undo_print_problems(const struct undo_command *undo, enum problem_weight weight)
{
    struct buffer lines = {0};
    undo_append_problems(&undo->plan, &undo->verdict, weight, &lines);
    fputs(buffer_string(&lines), stderr);
    buffer_free(&lines);
}

int undo_obey_rejections(const struct undo_command *undo)
{
    if (!undo_verdict_has(&undo->verdict, PROBLEM_REJECTION)) return CLI_OK;

    cli_flush();
    if (undo->flags->force) {
        fputs("Because of --force, the undo accepts this:\n", stderr);
        undo_print_problems(undo, PROBLEM_REJECTION);
        return CLI_OK;
    }
    cli_fail(CLI_FAILED, "%s, because the result wouldn't last:", undo_unchanged_text(undo));
    undo_print_problems(undo, PROBLEM_REJECTION);
    fputs("If these objects were deleted on purpose, add --force.\n", stderr);
    return CLI_FAILED;
}

static bool has_lost_written_object(const struct undo_verdict *verdict)
{
    for (size_t i = 0; i < verdict->count; i++) {
        if (verdict->problems[i].type == PROBLEM_DELETED_AGAIN) return true;
    }
    return false;
}

int undo_report_shortfalls(const struct undo_command *undo, bool has_run)
{
    const struct undo_verdict *verdict = &undo->verdict;
    bool has_new_rejection = has_run && (undo->flags->force ? has_lost_written_object(verdict)
                                                            : undo_verdict_has(verdict, PROBLEM_REJECTION));
    if (!has_new_rejection && !undo_verdict_has(verdict, PROBLEM_SHORTFALL)) return CLI_OK;

    cli_flush();
    cli_fail(CLI_FAILED, "not everything is back:");
    if (has_new_rejection) undo_print_problems(undo, PROBLEM_REJECTION);
    undo_print_problems(undo, PROBLEM_SHORTFALL);
    return CLI_FAILED;
}

void undo_print_last_line(const struct undo_command *undo, int exit_code)
{
    if (!undo->has_protected || undo->lacks_pause) return;
    fprintf(undo_text_stream(undo),
            "The volumes are still protected by the policy Retain, until the last step of " UNDO_KUBERNETES_GUIDE
            ". %s the controllers with: " PATCH_LEASE "'{\"spec\":{\"holderIdentity\":\"\"}}'\n",
            exit_code == CLI_OK ? "Resume" : "Only once all that you need is back, resume");
}
