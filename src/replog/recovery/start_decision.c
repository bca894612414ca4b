#include "replog/recovery/start_decision.h"

/* ---- the decision ---- */

static enum start_decision decide_without_cluster(const struct start_facts *facts)
{
    bool is_lone = facts->settings == SETTINGS_LONE;
    if (facts->files == FILES_NONE) {
        if (!is_lone) return START_ENTER;
        return facts->request == REQUEST_START && !facts->is_pod ? REJECT_NO_STORE : START_CREATE;
    }
    if (facts->files == FILES_IDENTITY_LOST) return is_lone ? REJECT_IDENTITY_LOST : START_REJOIN;

    if (facts->name != OWN_NAME) return REJECT_OTHER_NODE;
    if (!is_lone) return facts->files == FILES_REJOINING ? START_REJOIN : START_ENTER;
    if (facts->files == FILES_LISTENING) return START_CREATE;
    /* The files don't record which members it has contacted, so the operator must name them again. */
    return facts->files == FILES_BOOTSTRAPPING ? REJECT_WAS_BOOTSTRAPPING : REJECT_WAS_JOINING;
}

static bool is_copy(const struct start_facts *facts)
{
    return facts->origin == ORIGIN_CLEAN_COPY || facts->origin == ORIGIN_LIVE_COPY;
}

static bool was_always_alone(const struct start_facts *facts)
{
    return facts->company == COMPANY_NEVER || facts->company == COMPANY_NOT_YET;
}

/* A node that is meant to join may have got a copy of the directory of the very member that it is to join. */
static bool has_another_nodes_files(const struct start_facts *facts)
{
    bool is_first_member = was_always_alone(facts) || facts->company == COMPANY_LEARNERS;
    return facts->name == OTHER_NODES_NAME ||
           (facts->name == NEW_NAME && facts->settings == SETTINGS_JOIN && is_first_member);
}

/* Each machine that is made from the image of a single node would become a store of its own. A copy by blocks shows only
   in its new name. Pods never start like this (node/pod.h). */
static bool is_copied_single_node(const struct start_facts *facts)
{
    bool is_renamed = facts->name == NEW_NAME && facts->origin != ORIGIN_UNKNOWN;
    return was_always_alone(facts) && facts->settings != SETTINGS_LONE && !facts->is_pod &&
           (is_copy(facts) || is_renamed);
}

static enum start_decision decide_for_member(const struct start_facts *facts)
{
    if (has_another_nodes_files(facts)) return REJECT_OTHER_NODE;
    if (facts->files == FILES_RESTORED_WITHOUT_SNAPSHOT) return REJECT_NO_SNAPSHOT;
    if (facts->request == REQUEST_FORK) return START_FORK;
    if (facts->files == FILES_REMOVED || facts->files == FILES_DISPUTED) return START_STAY_OUT;

    if (is_copied_single_node(facts)) return REJECT_COPIED_SINGLE_NODE;
    if (facts->company == COMPANY_NOT_YET && facts->settings == SETTINGS_LIST_FILE) return REJECT_SINGLE_NODE_IN_LIST;
    return is_copy(facts) && facts->company != COMPANY_VOTERS ? START_LISTEN_AND_RESUME : START_RESUME;
}

enum start_decision start_decide(const struct start_facts *facts)
{
    if (facts->request == REQUEST_INIT && (facts->settings != SETTINGS_LONE || facts->is_pod))
        return REJECT_INIT_WITH_OTHERS;
    if (facts->files == FILES_UNREADABLE) return REJECT_UNREADABLE;
    if (facts->files == FILES_PARTIAL_RESTORE)
        return facts->request == REQUEST_RESTORE ? START_RESTORE : REJECT_PARTIAL_RESTORE;

    if (facts->request == REQUEST_INIT || facts->request == REQUEST_RESTORE) {
        if (facts->files != FILES_NONE) return REJECT_HAS_FILES;
        if (facts->request == REQUEST_RESTORE) return START_RESTORE;
        return facts->is_in_memory ? REJECT_IN_MEMORY : START_CREATE;
    }
    return start_files_list_members(facts->files) ? decide_for_member(facts) : decide_without_cluster(facts);
}

/* ---- the facts ---- */

static enum start_files files_without_cluster(const struct raft_state *state)
{
    if (state->bootstrap_nonce == 0) return FILES_REJOINING;
    /* Only an initial member's ID follows from its name. */
    if (state->member != name_hash(state->node_id)) return FILES_JOINING;
    return state->members.count == 0 ? FILES_BOOTSTRAPPING : FILES_LISTENING;
}

enum start_files start_files_of(const struct identity_verdict *verdict, const struct raft_state *state)
{
    if (verdict->source == IDENTITY_NEVER_SAVED) return FILES_NONE;
    if (verdict->source == IDENTITY_LOST) return FILES_IDENTITY_LOST;
    if (state->removed) return FILES_REMOVED;
    if (state->is_disputed) return FILES_DISPUTED;
    if (state->cluster_id == 0) return files_without_cluster(state);
    if (verdict->lacks_restored_snapshot && !configuration_is_witness(&state->members, state->member))
        return FILES_RESTORED_WITHOUT_SNAPSHOT;
    return configuration_awaits_fork_id(&state->members) ? FILES_RESTORED : FILES_MEMBER;
}

enum start_origin start_origin_of(const struct identity_verdict *verdict, const struct raft_state *state)
{
    if (verdict->is_live_copy || state->suspected) return ORIGIN_LIVE_COPY;
    if (verdict->is_other_file) return ORIGIN_CLEAN_COPY;
    return state->file_identity == 0 ? ORIGIN_UNKNOWN : ORIGIN_OWN;
}

enum start_company start_company_of(const struct raft_state *state)
{
    const struct configuration *members = &state->members;
    if (!configuration_is_sole_voter(members, state->member)) return COMPANY_VOTERS;
    if (members->removed_count > 0) return COMPANY_REMOVED;
    if (members->count > 1) return COMPANY_LEARNERS;
    return members->index == 0 ? COMPANY_NOT_YET : COMPANY_NEVER;
}

enum start_name start_name_of(const struct raft_state *state, const char *node_id, const struct configuration *listed)
{
    if (strcmp(state->node_id, node_id) == 0) return OWN_NAME;

    /* If either list has both names, they are two nodes, and the data directory is the wrong one. */
    const struct configured_member *namesake = configuration_find_name(&state->members, node_id);
    bool is_taken = namesake != NULL && namesake->id != state->member;
    bool are_both_listed = configuration_find_name(listed, state->node_id) != NULL;
    return state->cluster_id == 0 || is_taken || are_both_listed ? OTHER_NODES_NAME : NEW_NAME;
}

enum start_settings start_settings_of(const struct configuration *listed, bool is_from_file)
{
    if (listed->joins) return SETTINGS_JOIN;
    if (listed->count == 1) return SETTINGS_LONE;
    return is_from_file ? SETTINGS_LIST_FILE : SETTINGS_LIST;
}

bool start_files_are_empty(enum start_files files)
{
    return files == FILES_NONE || files == FILES_LISTENING || files == FILES_BOOTSTRAPPING || files == FILES_JOINING;
}

bool start_files_list_members(enum start_files files)
{
    return files >= FILES_RESTORED || files == FILES_UNREADABLE;
}
