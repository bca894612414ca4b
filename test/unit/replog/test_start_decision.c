/* All combinations of the facts, against one table. */
#include "../unit.h"
#include "replog/recovery/start_decision.h"

#define OF(value) (1u << (value))
#define ANY 0u

#define ENTERING (OF(FILES_LISTENING) | OF(FILES_BOOTSTRAPPING) | OF(FILES_JOINING) | OF(FILES_REJOINING))
#define LONE OF(SETTINGS_LONE)
#define WITH_OTHERS (OF(SETTINGS_LIST) | OF(SETTINGS_LIST_FILE) | OF(SETTINGS_JOIN))
#define ALWAYS_ALONE (OF(COMPANY_NEVER) | OF(COMPANY_NOT_YET))
#define COPY (OF(ORIGIN_CLEAN_COPY) | OF(ORIGIN_LIVE_COPY))
#define NO OF(false)
#define YES OF(true)

/* A field is the set of values to which the row applies, and a field that is left out allows any. The first row that
   applies has the decision. */
static const struct row {
    enum start_decision decision;
    unsigned request, files, settings, name, origin, company, is_pod, is_in_memory;
} table[] = {
    /* clang-format off */
    {REJECT_INIT_WITH_OTHERS,    .request = OF(REQUEST_INIT), .settings = WITH_OTHERS},
    {REJECT_INIT_WITH_OTHERS,    .request = OF(REQUEST_INIT), .is_pod = YES},
    {REJECT_UNREADABLE,          .files = OF(FILES_UNREADABLE)},
    {START_RESTORE,              .request = OF(REQUEST_RESTORE), .files = OF(FILES_NONE) | OF(FILES_PARTIAL_RESTORE)},
    {REJECT_PARTIAL_RESTORE,     .files = OF(FILES_PARTIAL_RESTORE)},
    {START_CREATE,               .request = OF(REQUEST_INIT), .files = OF(FILES_NONE), .is_in_memory = NO},
    {REJECT_IN_MEMORY,           .request = OF(REQUEST_INIT), .files = OF(FILES_NONE)},
    {REJECT_HAS_FILES,           .request = OF(REQUEST_INIT) | OF(REQUEST_RESTORE)},

    {REJECT_NO_STORE,            .files = OF(FILES_NONE), .settings = LONE, .request = OF(REQUEST_START), .is_pod = NO},
    {START_CREATE,               .files = OF(FILES_NONE), .settings = LONE},
    {START_ENTER,                .files = OF(FILES_NONE)},
    {REJECT_IDENTITY_LOST,       .files = OF(FILES_IDENTITY_LOST), .settings = LONE},
    {START_REJOIN,               .files = OF(FILES_IDENTITY_LOST)},

    {REJECT_OTHER_NODE,          .files = ENTERING, .name = OF(NEW_NAME) | OF(OTHER_NODES_NAME)},
    {START_CREATE,               .files = OF(FILES_LISTENING), .settings = LONE},
    {REJECT_WAS_BOOTSTRAPPING,   .files = OF(FILES_BOOTSTRAPPING), .settings = LONE},
    {REJECT_WAS_JOINING,         .files = OF(FILES_JOINING) | OF(FILES_REJOINING), .settings = LONE},
    {START_REJOIN,               .files = OF(FILES_REJOINING)},
    {START_ENTER,                .files = ENTERING},

    {REJECT_OTHER_NODE,          .name = OF(OTHER_NODES_NAME)},
    {REJECT_OTHER_NODE,          .name = OF(NEW_NAME), .settings = OF(SETTINGS_JOIN), .company = ALWAYS_ALONE | OF(COMPANY_LEARNERS)},
    {REJECT_NO_SNAPSHOT,         .files = OF(FILES_RESTORED_WITHOUT_SNAPSHOT)},
    {START_FORK,                 .request = OF(REQUEST_FORK)},
    {START_STAY_OUT,             .files = OF(FILES_REMOVED) | OF(FILES_DISPUTED)},
    {REJECT_COPIED_SINGLE_NODE,  .company = ALWAYS_ALONE, .settings = WITH_OTHERS, .is_pod = NO, .origin = COPY},
    {REJECT_COPIED_SINGLE_NODE,  .company = ALWAYS_ALONE, .settings = WITH_OTHERS, .is_pod = NO, .origin = OF(ORIGIN_OWN), .name = OF(NEW_NAME)},
    {REJECT_SINGLE_NODE_IN_LIST, .company = OF(COMPANY_NOT_YET), .settings = OF(SETTINGS_LIST_FILE)},
    {START_LISTEN_AND_RESUME,    .origin = COPY, .company = ALWAYS_ALONE | OF(COMPANY_LEARNERS) | OF(COMPANY_REMOVED)},
    {START_RESUME,               .files = OF(FILES_RESTORED) | OF(FILES_MEMBER)},
    /* clang-format on */
};

static bool allows(unsigned set, unsigned value)
{
    return set == ANY || (set & OF(value)) != 0;
}

static size_t find_row(const struct start_facts *facts)
{
    for (size_t i = 0; i < ARRAY_COUNT(table); i++) {
        const struct row *row = &table[i];
        if (allows(row->request, facts->request) && allows(row->files, facts->files) &&
            allows(row->settings, facts->settings) && allows(row->name, facts->name) &&
            allows(row->origin, facts->origin) && allows(row->company, facts->company) &&
            allows(row->is_pod, facts->is_pod) && allows(row->is_in_memory, facts->is_in_memory))
            return i;
    }
    fail_msg("no row applies to the files %d", facts->files);
    return 0;
}

static unsigned take_digit(unsigned *number, unsigned base)
{
    unsigned digit = *number % base;
    *number /= base;
    return digit;
}

/* Returns false if there are no more combinations than `number`. */
static bool combination(unsigned number, struct start_facts *out)
{
    out->files = take_digit(&number, FILES_COUNT);
    out->origin = take_digit(&number, ORIGIN_COUNT);
    out->company = take_digit(&number, COMPANY_COUNT);
    out->settings = take_digit(&number, SETTINGS_COUNT);
    out->name = take_digit(&number, START_NAME_COUNT);
    out->request = take_digit(&number, START_REQUEST_COUNT);
    out->is_pod = take_digit(&number, 2);
    out->is_in_memory = take_digit(&number, 2);
    return number == 0;
}

TEST(test_each_combination_has_the_decision_of_its_row)
{
    bool is_row_used[ARRAY_COUNT(table)] = {false}, is_decided[START_DECISION_COUNT] = {false};
    struct start_facts facts;
    for (unsigned number = 0; combination(number, &facts); number++) {
        size_t row = find_row(&facts);
        enum start_decision decision = start_decide(&facts);
        if (decision != table[row].decision) fail_msg("combination %u, row %zu: got %d", number, row, decision);
        is_row_used[row] = is_decided[decision] = true;
    }
    for (size_t i = 0; i < ARRAY_COUNT(table); i++) assert_true(is_row_used[i]);
    for (size_t i = 0; i < START_DECISION_COUNT; i++) assert_true(is_decided[i]);
}

/* These hold whatever the order of the rows is. */
TEST(test_no_combination_loses_data_or_stops_a_member_that_is_unchanged)
{
    struct start_facts facts;
    for (unsigned number = 0; combination(number, &facts); number++) {
        enum start_decision decision = start_decide(&facts);
        if (decision == START_CREATE || decision == START_ENTER) assert_true(start_files_are_empty(facts.files));
        if (decision == START_RESTORE) assert_true(facts.files == FILES_NONE || facts.files == FILES_PARTIAL_RESTORE);
        if (decision == START_FORK) assert_int_equal(facts.request, REQUEST_FORK);

        bool resumes = decision == START_RESUME || decision == START_LISTEN_AND_RESUME;
        if (resumes) assert_true(facts.files == FILES_MEMBER || facts.files == FILES_RESTORED);
        bool has_grown = (OF(facts.company) & ALWAYS_ALONE) == 0;
        bool is_restart = facts.request == REQUEST_START || facts.request == REQUEST_START_OR_CREATE;
        if (is_restart && facts.files == FILES_MEMBER && facts.name == OWN_NAME && has_grown) assert_true(resumes);
        if (facts.origin == ORIGIN_OWN) assert_int_not_equal(decision, START_LISTEN_AND_RESUME);
    }
}
