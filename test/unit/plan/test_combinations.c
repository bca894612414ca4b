/*
 * Plans every form of an undo for random accidents, and compares each verdict with what a model of Kubernetes' controllers
 * then does. The model deletes objects until nothing changes, and shares no code with the judge.
 */
#include <inttypes.h>

#include "../quick.h"
#include "../unit.h"
#include "base/random.h"
#include "fake_cluster.h"

#define SEED_COUNT 5000u
#define QUICK_STEP 25u
#define BLOG_SERVICE "services/specs/blog/web"

static const char *const paths[] = {SHOP, DEFINITION, WIDGET, SET, POD, CLAIM, VOLUME, SERVICE};

static const struct fake_command commands[] = {
    {.namespace_name = "shop"},
    {.prefix = ""},
    {.prefix = KUBERNETES_CLAIMS},
    {.prefix = KUBERNETES_VOLUMES},
    {.prefix = "s"}, /* Secrets, Services and StatefulSets */
    {.exact = SHOP},
    {.exact = WIDGET},
    {.exact = SET},
    {.exact = POD},
    {.exact = CLAIM},
    {.exact = VOLUME},
    {.exact = SERVICE},
};

static struct trial {
    uint64_t seed;
    size_t command;
    bool only_deleted;
    struct random random;
} trial;

#define EXPECT(condition, path) expect(condition, #condition, path)
static void expect(bool holds, const char *condition, const char *path);

static bool is_same(const char *a, const char *b)
{
    return a != NULL && b != NULL && strcmp(a, b) == 0;
}

/* Returns the current object, or NULL. */
static struct fake_object *find(const char *path)
{
    struct fake_version *now = &cluster_key(path)->now;
    return now->mod_revision != 0 ? &now->object : NULL;
}

/* ---- accidents ---- */

static bool one_in(unsigned count)
{
    return random_below(&trial.random, count) == 0;
}

static void change_fields(const char *path)
{
    struct fake_object *object = cluster_change(path);
    if (is_same(path, SET)) {
        object->replicas = one_in(2) ? 1 : 2;
        object->when_scaled = one_in(3) ? "Retain" : "Delete";
        if (one_in(3)) object->owners[0] = OWNED_BY_WIDGET;
    } else if (is_same(path, CLAIM)) {
        object->owners[0] = one_in(2) ? OWNED_BY_SET : one_in(2) ? OWNED_BY_POD : (struct fake_owner){0};
        if (one_in(4)) object->owners[1] = OWNED_BY_WIDGET;
    } else if (is_same(path, VOLUME)) {
        object->policy = one_in(2) ? "Retain" : one_in(3) ? "Recycle" : "Delete";
        object->old_policy = one_in(2) ? "Delete" : NULL;
        if (one_in(6)) object->claim_uid = "claim-2";
    } else if (is_same(path, SERVICE)) {
        object->node_port = one_in(2) ? 30080 : 30081;
        if (one_in(2)) object->owners[0] = OWNED_BY_WIDGET;
    }
}

/* Each object is lost or replaced in about 3 of `rarity` calls. */
static void let_things_happen(unsigned rarity)
{
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
        if (find(paths[i]) == NULL && one_in(2)) cluster_replace(paths[i]);
        if (find(paths[i]) == NULL) continue;

        if (one_in(2)) change_fields(paths[i]);
        if (one_in(rarity)) cluster_replace(paths[i]);
        if (one_in(rarity)) cluster_mark(paths[i]);
        if (one_in(rarity)) cluster_delete(paths[i]);
    }
    if (find(SHOP) == NULL) cluster_delete_shop();
    if (find(DEFINITION) == NULL) cluster_delete(WIDGET);
}

/* Removes from an unreadable object what the undo doesn't promise to notice. */
static void make_harmless(struct fake_object *object, const char *uid)
{
    object->uid = uid;
    object->is_marked = false;
    memset(object->owners, 0, sizeof object->owners);
    object->replicas = 2;
    object->claim_uid = "claim-1";
    object->address = NULL;
    object->node_port = 0;
}

static void cause_accident(void)
{
    random_seed(&trial.random, trial.seed);
    cluster_start_shop();
    cluster_create((struct fake_object){"namespaces/blog", .uid = "blog-1"});

    let_things_happen(25);
    if (one_in(10)) { /* a source from before the claim */
        cluster_delete(CLAIM);
        cluster_delete(VOLUME);
    }
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
        struct fake_object *object = find(paths[i]);
        if (object == NULL) continue;
        object->encoding = (enum fake_encoding)random_below(&trial.random, one_in(3) ? AS_CBOR + 1 : AS_JSON + 1);
        if (!fake_is_readable(object)) make_harmless(object, cluster_key(paths[i])->then.object.uid);
    }
    cluster_set_target();

    /* An unreadable Namespace, definition, claim or volume may now hide anything. */
    let_things_happen(one_in(2) ? 4 : 10);
    static const char *const others[] = {WIDGET, SET, POD, SERVICE};
    for (size_t i = 0; i < ARRAY_COUNT(others); i++) {
        struct fake_object *object = find(others[i]);
        if (object != NULL && !fake_is_readable(object)) make_harmless(object, cluster_key(others[i])->then.object.uid);
    }
    if (one_in(4)) {
        cluster_create((struct fake_object){BLOG_SERVICE, .uid = "service-2", .node_port = 30081,
                                            .address = one_in(2) ? "10.0.0.7" : "10.0.0.8"});
    }
}

static void print_version(const char *label, const struct fake_version *version)
{
    const struct fake_object *object = &version->object;
    if (version->mod_revision == 0) return;

    print_error("%s %s: %s%s%s", version->object.path, label, object->uid, object->is_marked ? ", marked" : "",
                fake_is_readable(object) ? "" : ", unreadable");
    for (size_t i = 0; i < FAKE_OWNERS_MAX; i++) {
        if (object->owners[i].uid != NULL) print_error(", owner %s", object->owners[i].uid);
    }
    if (is_same(object->path, VOLUME)) print_error(", %s, bound to %s", object->policy, object->claim_uid);
    if (is_same(object->path, SET)) print_error(", %d replicas", object->replicas);
    print_error("\n");
}

/* On a failure, repeats the accident in order to print it. */
static void expect(bool holds, const char *condition, const char *path)
{
    if (holds) return;
    cause_accident();
    for (size_t i = 0; i < cluster.count; i++) {
        print_version("then", &cluster.keys[i].then);
        print_version("now", &cluster.keys[i].now);
    }
    fail_msg("%s for %s; seed %" PRIu64 ", command %zu, only_deleted %d", condition, path, trial.seed, trial.command,
             trial.only_deleted);
}

/* ---- the model ---- */

static bool has_living_owner(const struct fake_object *object)
{
    bool has_owner = false;
    for (const struct fake_owner *owner = object->owners; owner < object->owners + FAKE_OWNERS_MAX; owner++) {
        has_owner = has_owner || owner->uid != NULL;
        for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
            if (find(paths[i]) != NULL && is_same(find(paths[i])->uid, owner->uid)) return true;
        }
    }
    return !has_owner;
}

static bool is_garbage(const struct fake_object *object)
{
    return object->is_marked || !has_living_owner(object) ||
           (strstr(object->path, "/shop/") != NULL && find(SHOP) == NULL) ||
           (is_same(object->path, WIDGET) && find(DEFINITION) == NULL);
}

static void run_controllers(void)
{
    const struct fake_object *set = find(SET);
    if (set != NULL && set->replicas < 2 && find(POD) != NULL) {
        if (is_same(set->when_scaled, "Delete")) cluster_delete(CLAIM);
        if (is_same(find(POD)->owners[0].uid, set->uid)) cluster_delete(POD);
    }

    for (bool has_deleted = true; has_deleted;) {
        has_deleted = false;
        for (size_t i = 0; i < cluster.count; i++) {
            const struct fake_object *object = find(cluster.keys[i].path);
            if (object == NULL || !is_garbage(object)) continue;
            cluster_delete(object->path);
            has_deleted = true;
        }
    }
}

/* ---- the properties ---- */

static bool is_put(const char *path)
{
    const struct key_step *step = cluster_step(path);
    return step != NULL && (step->action == UNDO_RECREATE || step->action == UNDO_OVERWRITE);
}

static bool is_chosen(const char *path)
{
    const struct fake_command *command = &commands[trial.command];
    if (command->namespace_name != NULL) return strstr(path, "/shop") != NULL;
    if (command->exact != NULL) return is_same(path, command->exact);
    return strncmp(path, command->prefix, strlen(command->prefix)) == 0;
}

static void check_steps(void)
{
    for (size_t i = 0; i < cluster.count; i++) {
        const struct fake_key *key = &cluster.keys[i];
        const struct key_step *step = cluster_step(key->path);
        if (step == NULL || !key_step_writes(step)) continue;
        EXPECT(is_chosen(key->path), key->path);

        const struct fake_object *then = &key->then.object, *now = find(key->path);
        if (!is_same(key->path, VOLUME)) {
            EXPECT(step->action == UNDO_DELETE || bytes_equal(step->value, key->then.value), key->path);
            continue;
        }
        EXPECT(now == NULL || fake_is_readable(now), VOLUME);
        const char *old_policy = now != NULL                       ? now->old_policy
                                 : is_same(then->policy, "Retain") ? then->old_policy
                                                                   : then->policy;
        EXPECT(step->action == UNDO_DELETE || fake_volume_has(step->value, "Retain", old_policy), VOLUME);
    }
}

/* What a verdict says, in a form that outlives the plan. */
struct prediction {
    bool lasts[ARRAY_COUNT(paths)], goes[ARRAY_COUNT(paths)];
    bool has_volume, has_own_address;
};

static struct prediction read_verdict(void)
{
    struct prediction prediction = {0};
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
        const struct fake_key *key = cluster_key(paths[i]);
        bool is_chosen_claim = is_same(paths[i], CLAIM) && is_chosen(CLAIM) && key->then.mod_revision != 0;
        prediction.lasts[i] = cluster_undo_succeeds() && (is_put(paths[i]) || is_chosen_claim);

        for (size_t j = 0; j < cluster.verdict.count; j++) {
            const struct undo_problem *problem = &cluster.verdict.problems[j];
            bool is_doom = problem->type == PROBLEM_MARKED || problem->type == PROBLEM_NO_CONTAINER ||
                           problem->type == PROBLEM_NO_OWNER;
            prediction.goes[i] |=
                is_doom &&
                strcmp((const char *)problem->subject->key.data + cluster.plan.api_prefix.size, paths[i]) == 0;
        }
    }

    /* An unreadable claim can be matched only with the volume that was bound to it. */
    const struct fake_key *claim = cluster_key(CLAIM), *volume = cluster_key(VOLUME);
    bool was_bound = volume->then.mod_revision != 0 && is_same(volume->then.object.claim_uid, claim->then.object.uid);
    bool is_known = was_bound || (fake_is_readable(&claim->then.object) && fake_is_readable(&volume->now.object));
    prediction.has_volume = cluster_undo_succeeds() && is_put(CLAIM) && is_known;
    prediction.has_own_address = cluster_undo_succeeds() && is_put(SERVICE);
    return prediction;
}

static void check_prediction(const struct prediction *prediction)
{
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
        const struct fake_object *object = find(paths[i]), *then = &cluster_key(paths[i])->then.object;
        if (prediction->lasts[i]) EXPECT(object != NULL && is_same(object->uid, then->uid), paths[i]);
        if (prediction->goes[i]) EXPECT(object == NULL, paths[i]);
    }

    const struct fake_object *volume = find(VOLUME), *shop = find(SERVICE), *blog = find(BLOG_SERVICE);
    if (prediction->has_volume) EXPECT(volume != NULL && is_same(volume->claim_uid, find(CLAIM)->uid), VOLUME);
    if (prediction->has_own_address && blog != NULL)
        EXPECT(!is_same(shop->address, blog->address) && shop->node_port != blog->node_port, SERVICE);
}

static struct {
    uint64_t problems[PROBLEM_TYPE_COUNT], returned_claims, written_volumes;
} counts;

static void run_trial(void)
{
    struct fake_command command = commands[trial.command];
    command.only_deleted = trial.only_deleted;
    command.is_archived = trial.seed % 3 == 0;
    cause_accident();
    cluster_plan_command(command);
    check_steps();

    struct prediction prediction = read_verdict();
    for (size_t i = 0; i < cluster.verdict.count; i++) counts.problems[cluster.verdict.problems[i].type]++;
    counts.returned_claims += prediction.has_volume;
    counts.written_volumes += is_put(VOLUME);

    /* The plan is applied despite any rejection, as with --force. */
    bool succeeds = cluster_undo_succeeds(), writes = key_plan_change_count(&cluster.plan) > 0;
    cluster_apply();
    if (writes) {
        cluster_recheck();
        EXPECT(cluster_undo_succeeds() == succeeds, "the check after the writes");
        cluster_plan_command(command);
        EXPECT(key_plan_change_count(&cluster.plan) == 0, "a second run");
    }

    run_controllers();
    check_prediction(&prediction);
}

TEST(verdicts_agree_with_the_model_and_no_volume_is_exposed)
{
    for (trial.seed = 0; trial.seed < SEED_COUNT; trial.seed += quick_step(QUICK_STEP)) {
        for (size_t i = 0; i < 2 * ARRAY_COUNT(commands); i++) {
            trial.command = i / 2;
            trial.only_deleted = i % 2 == 1;
            run_trial();
        }
    }

    assert_true(counts.returned_claims >= 25 && counts.written_volumes >= 25);
    for (int type = 0; type < PROBLEM_TYPE_COUNT; type++) {
        if (counts.problems[type] == 0 && type != PROBLEM_DELETED_AGAIN) fail_msg("no trial had problem %d", type);
    }
}
