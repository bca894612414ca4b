/* Whether the result of an undo will last. Each problem is followed or preceded by a similar case that is harmless. */
#include "../unit.h"
#include "fake_cluster.h"

#define BLOG_SERVICE "services/specs/blog/web"
#define SECOND_VOLUME "persistentvolumes/pvc-claim-2"

/* `path` is NULL for no object. */
static bool is_object(const struct undo_object *object, const char *path)
{
    if (object == NULL || path == NULL) return object == NULL && path == NULL;
    size_t size = strlen(KUBERNETES_DEFAULT_PREFIX);
    return bytes_equal(bytes_of(object->key.data + size, object->key.size - size), bytes_of_string(path));
}

static bool has_problem(enum problem_type type, const char *subject, const char *other)
{
    for (size_t i = 0; i < cluster.verdict.count; i++) {
        const struct undo_problem *problem = &cluster.verdict.problems[i];
        if (problem->type == type && is_object(problem->subject, subject) && is_object(problem->other, other))
            return true;
    }
    return false;
}

static bool is_rejected(void)
{
    return undo_verdict_has(&cluster.verdict, PROBLEM_REJECTION);
}

#define assert_success() assert_true(cluster_undo_succeeds())
#define assert_rejection(type, subject, other) assert_true(has_problem(type, subject, other) && is_rejected())
#define assert_shortfall(type, subject, other)                                                                         \
    assert_true(has_problem(type, subject, other) && !is_rejected() && !cluster_undo_succeeds())

/* Starts the shop, in which one object has an owner at the target revision. */
static void start_with_owner(const char *path, struct fake_owner owner)
{
    cluster_start_shop();
    cluster_change(path)->owners[0] = owner;
    cluster_set_target();
}

/* Changes an object's encoding before the target revision. */
static void store_as(const char *path, enum fake_encoding encoding)
{
    cluster_change(path)->encoding = encoding;
    cluster_set_target();
}

TEST(a_deleted_namespace_returns_without_any_problem)
{
    start_with_owner(CLAIM, OWNED_BY_SET);
    cluster_delete_shop();
    cluster_plan(.namespace_name = "shop", .is_archived = true);
    assert_int_equal(cluster.verdict.count, 0);

    cluster_apply();
    cluster_recheck();
    assert_int_equal(cluster.verdict.count, 0);
}

/* ---- marks ---- */

TEST(a_chosen_claim_must_not_stay_marked)
{
    cluster_start_shop();
    cluster_mark(CLAIM);
    cluster_plan(.namespace_name = "shop");
    assert_success();

    cluster_set_target();
    cluster_plan(.namespace_name = "shop");
    assert_rejection(PROBLEM_MARKED, CLAIM, CLAIM);
    cluster_plan(.prefix = "secrets/");
    assert_success();
}

TEST(a_chosen_claim_must_not_have_been_marked_at_the_target_revision)
{
    cluster_start_shop();
    cluster_mark(SECRET);
    cluster_set_target();
    cluster_delete_shop();
    cluster_plan(.namespace_name = "shop");
    assert_success();
    cluster_plan(.exact = SECRET);
    assert_shortfall(PROBLEM_TOO_LATE, SECRET, SECRET);

    cluster_start_shop();
    cluster_mark(CLAIM);
    cluster_set_target();
    cluster_delete_shop();
    cluster_plan(.namespace_name = "shop");
    assert_rejection(PROBLEM_WAS_BEING_DELETED, CLAIM, CLAIM);
}

TEST(a_new_empty_claim_does_not_hide_that_the_revision_is_too_late)
{
    cluster_start_shop();
    cluster_mark(CLAIM);
    cluster_set_target();
    cluster_change(CLAIM)->is_marked = false; /* as by an earlier undo */
    cluster_plan(.namespace_name = "shop");
    assert_success();

    cluster_replace(CLAIM)->volume_name = NULL;
    cluster_plan(.namespace_name = "shop");
    assert_rejection(PROBLEM_WAS_BEING_DELETED, CLAIM, CLAIM);
}

/* ---- namespaces and definitions ---- */

TEST(a_written_object_needs_a_living_namespace)
{
    cluster_start_shop();
    cluster_delete(SECRET);
    cluster_plan(.exact = SECRET);
    assert_success();

    cluster_mark(SHOP);
    cluster_plan(.exact = SECRET);
    assert_rejection(PROBLEM_NO_CONTAINER, SECRET, SHOP);
    cluster_delete_shop();
    cluster_plan(.prefix = "secrets/");
    assert_rejection(PROBLEM_NO_CONTAINER, SECRET, SHOP);

    cluster_replace(SHOP);
    cluster_plan(.exact = SECRET);
    assert_success();
}

TEST(a_chosen_claim_needs_a_living_namespace_even_if_it_is_not_written)
{
    cluster_start_shop();
    cluster_mark(SHOP);
    cluster_plan(.prefix = KUBERNETES_CLAIMS);
    assert_rejection(PROBLEM_NO_CONTAINER, CLAIM, SHOP);
    cluster_plan(.namespace_name = "shop");
    assert_success();
}

TEST(a_custom_object_needs_its_definition_and_so_do_its_dependents)
{
    start_with_owner(CLAIM, OWNED_BY_WIDGET);
    cluster_delete_shop();
    cluster_delete(DEFINITION);
    cluster_plan(.namespace_name = "shop");
    assert_rejection(PROBLEM_NO_CONTAINER, CLAIM, DEFINITION);
    assert_int_equal(cluster.verdict.count, 1);
    assert_int_equal(cluster.verdict.problems[0].more_count, 1);

    cluster_plan(.only_deleted = true);
    assert_success();
}

/* ---- owners ---- */

TEST(an_owner_must_be_neither_missing_nor_marked_nor_replaced)
{
    start_with_owner(CLAIM, OWNED_BY_SET);
    cluster_delete(CLAIM);
    cluster_change(SET);
    cluster_plan(.exact = CLAIM);
    assert_success();

    cluster_mark(SET);
    cluster_plan(.exact = CLAIM);
    assert_rejection(PROBLEM_NO_OWNER, CLAIM, SET);
    cluster_delete(SET);
    cluster_plan(.exact = CLAIM);
    assert_rejection(PROBLEM_NO_OWNER, CLAIM, SET);
    cluster_plan(.namespace_name = "shop");
    assert_success();

    cluster_replace(SET);
    cluster_plan(.namespace_name = "shop");
    assert_rejection(PROBLEM_NO_OWNER, CLAIM, SET);
}

TEST(an_owner_that_was_gone_at_the_target_revision_is_noticed)
{
    start_with_owner(CLAIM, OWNED_BY_WIDGET);
    cluster_delete(WIDGET);
    cluster_delete(DEFINITION);
    cluster_set_target();
    cluster_delete(CLAIM);

    cluster_plan(.namespace_name = "shop");
    assert_rejection(PROBLEM_NO_OWNER, CLAIM, NULL);
    assert_true(bytes_equal(cluster.verdict.problems[0].owner->kind, bytes_of_string("Widget")));
}

TEST(one_living_owner_is_enough)
{
    start_with_owner(CLAIM, OWNED_BY_SET);
    cluster_change(CLAIM)->owners[1] = OWNED_BY_WIDGET;
    cluster_set_target();
    cluster_delete(CLAIM);
    cluster_delete(SET);
    cluster_plan(.exact = CLAIM);
    assert_success();

    cluster_delete(WIDGET);
    cluster_plan(.exact = CLAIM);
    assert_rejection(PROBLEM_NO_OWNER, CLAIM, SET);
}

TEST(an_owner_lives_only_as_long_as_its_own_owner)
{
    start_with_owner(CLAIM, OWNED_BY_SET);
    cluster_change(SET)->owners[0] = OWNED_BY_WIDGET;
    cluster_delete(CLAIM);
    cluster_plan(.exact = CLAIM);
    assert_success();

    cluster_delete(WIDGET);
    cluster_plan(.exact = CLAIM);
    assert_rejection(PROBLEM_NO_OWNER, CLAIM, WIDGET);
    assert_true(is_object(cluster.verdict.problems[0].dependent, SET));
}

TEST(a_cycle_of_owners_keeps_itself_alive)
{
    start_with_owner(SET, OWNED_BY_WIDGET);
    cluster_change(WIDGET)->owners[0] = OWNED_BY_SET;
    cluster_set_target();
    cluster_delete_shop();
    cluster_plan(.namespace_name = "shop");
    assert_success();
}

TEST(an_owner_that_the_plan_deletes_does_not_live)
{
    cluster_start_shop();
    cluster_delete(SET);
    cluster_set_target();
    cluster_create((struct fake_object){SET, .uid = "set-1"});
    cluster_create((struct fake_object){"persistentvolumeclaims/shop/new", .uid = "claim-2"})->owners[0] = OWNED_BY_SET;

    cluster_plan(.only_deleted = true);
    assert_success();
    cluster_plan(.prefix = "");
    assert_rejection(PROBLEM_NO_OWNER, "persistentvolumeclaims/shop/new", SET);
}

TEST(an_unreadable_owner_lives_if_its_key_exists)
{
    start_with_owner(CLAIM, OWNED_BY_WIDGET);
    store_as(WIDGET, AS_CBOR);
    cluster_delete(CLAIM);
    cluster_change(WIDGET);
    cluster_plan(.exact = CLAIM);
    assert_success();

    cluster_delete(WIDGET);
    cluster_plan(.exact = CLAIM);
    assert_rejection(PROBLEM_NO_OWNER, CLAIM, WIDGET);
    cluster_plan(.namespace_name = "shop");
    assert_success();
}

TEST(an_unreadable_owner_may_have_an_irregular_plural)
{
    start_with_owner(CLAIM, (struct fake_owner){"example.org/v1", "Redis", "cache", "redis-1"});
    cluster_create((struct fake_object){"example.org/redisbackups/shop/cache", .uid = "backup-1", .encoding = AS_CBOR});
    cluster_delete(CLAIM);
    cluster_plan(.exact = CLAIM);
    assert_rejection(PROBLEM_NO_OWNER, CLAIM, NULL);

    cluster_create((struct fake_object){"example.org/redis/shop/cache", .uid = "redis-1", .encoding = AS_CBOR});
    cluster_plan(.exact = CLAIM);
    assert_success();
}

/* ---- pods and StatefulSets ---- */

TEST(what_belongs_to_a_pod_is_ignored)
{
    /* The claim of an ephemeral volume is called POD-VOLUME, and the two names may be the same. */
    static const char *const cases[][2] = {{"persistentvolumeclaims/shop/db-1-scratch", "db-1"},
                                           {"persistentvolumeclaims/shop/cache-cache", "cache"},
                                           {"configmaps/shop/lock-db-1", "db-1"}};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        cluster_start_shop();
        cluster_create((struct fake_object){cases[i][0], .uid = "scratch-1", .volume_name = "erased",
                                            .owners = {{"v1", "Pod", cases[i][1], "pod-1"}}});
        cluster_set_target();
        cluster_delete_shop();
        cluster_plan(.namespace_name = "shop");
        assert_success();
    }
}

TEST(a_stateful_sets_claim_is_not_ignored_when_a_pod_owns_it)
{
    start_with_owner(CLAIM, OWNED_BY_POD);
    cluster_delete(POD);
    cluster_delete(CLAIM);
    cluster_plan(.namespace_name = "shop");
    assert_rejection(PROBLEM_NO_OWNER, CLAIM, POD);
}

static void scale(int first_ordinal, int replicas, const char *when_scaled)
{
    struct fake_object *set = cluster_change(SET);
    set->first_ordinal = first_ordinal;
    set->replicas = replicas;
    set->when_scaled = when_scaled;
}

TEST(a_claim_is_scaled_away_until_its_stateful_set_is_reverted)
{
    cluster_start_shop();
    scale(0, 1, "Delete");
    cluster_change(CLAIM)->owners[0] = OWNED_BY_POD;
    cluster_mark(POD);
    cluster_plan(.exact = CLAIM);
    assert_rejection(PROBLEM_SCALED_AWAY, CLAIM, SET);

    cluster_plan(.exact = SET);
    assert_success();
    cluster_apply();
    cluster_plan(.exact = CLAIM);
    assert_success();
}

TEST(a_claim_is_scaled_away_only_outside_the_ordinals_and_with_the_policy_delete)
{
    static const struct {
        int first_ordinal, replicas;
        const char *when_scaled;
        bool is_scaled_away;
    } cases[] = {{0, 1, "Delete", true},  {2, 5, "Delete", true},  {0, 0, "Delete", true},
                 {0, 2, "Delete", false}, {1, 1, "Delete", false}, {0, 1, "Retain", false}};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        cluster_start_shop();
        scale(cases[i].first_ordinal, cases[i].replicas, cases[i].when_scaled);
        cluster_plan(.namespace_name = "shop");
        assert_int_equal(has_problem(PROBLEM_SCALED_AWAY, CLAIM, SET), cases[i].is_scaled_away);
        assert_int_equal(cluster_undo_succeeds(), !cases[i].is_scaled_away);
    }
}

TEST(a_claim_lasts_once_the_scale_down_has_removed_its_pod)
{
    cluster_start_shop();
    scale(0, 1, "Delete");
    cluster_delete(CLAIM);
    cluster_plan(.exact = CLAIM);
    assert_rejection(PROBLEM_SCALED_AWAY, CLAIM, SET);

    cluster_delete(POD);
    cluster_plan(.exact = CLAIM);
    assert_success();
    cluster_plan(.exact = POD);
    assert_rejection(PROBLEM_SCALED_AWAY, POD, SET);
}

/* ---- claims and volumes ---- */

static void bind_volume(const char *claim_name, const char *claim_uid)
{
    struct fake_object *volume = cluster_change(VOLUME);
    volume->claim_name = claim_name;
    volume->claim_uid = claim_uid;
}

TEST(a_volume_must_not_belong_to_another_claim)
{
    static const struct {
        const char *claim_name, *claim_uid;
        bool is_taken;
    } cases[] = {{"other", "claim-2", true},      {"data-db-1", "claim-2", true}, {"other", NULL, true},
                 {"data-db-1", "claim-1", false}, {"data-db-1", NULL, false},     {NULL, NULL, false}};
    for (size_t i = 0; i < 2 * ARRAY_COUNT(cases); i++) {
        cluster_start_shop();
        store_as(CLAIM, i % 2 == 0 ? AS_PROTOBUF : AS_ENCRYPTED);
        cluster_delete(CLAIM);
        bind_volume(cases[i / 2].claim_name, cases[i / 2].claim_uid);

        cluster_plan(.exact = CLAIM);
        assert_int_equal(has_problem(PROBLEM_VOLUME_TAKEN, CLAIM, VOLUME), cases[i / 2].is_taken);
        assert_int_equal(is_rejected(), cases[i / 2].is_taken);
        cluster_plan(.exact = VOLUME);
        assert_int_equal(has_problem(PROBLEM_VOLUME_TAKEN, VOLUME, VOLUME), cases[i / 2].is_taken);
        assert_int_equal(is_rejected(), cases[i / 2].is_taken);
    }
}

static void create_second_volume(const char *claim_namespace, const char *claim_name)
{
    cluster_create((struct fake_object){SECOND_VOLUME, .uid = "volume-2", .policy = "Retain", .claim_uid = "claim-2",
                                        .claim_namespace = claim_namespace, .claim_name = claim_name});
}

TEST(a_claim_that_is_newer_than_the_source_would_not_return)
{
    cluster_start_shop();
    cluster_delete_shop();
    create_second_volume("blog", "uploads");
    cluster_plan(.namespace_name = "shop");
    assert_int_equal(cluster.verdict.count, 0);

    create_second_volume("shop", "uploads");
    cluster_plan(.namespace_name = "shop");
    assert_rejection(PROBLEM_NEWER_CLAIM, SECOND_VOLUME, SECOND_VOLUME);
}

TEST(a_new_empty_claim_does_not_hide_that_the_source_is_too_old)
{
    cluster_start_shop();
    create_second_volume("shop", "uploads");
    cluster_create((struct fake_object){"persistentvolumeclaims/shop/uploads", .uid = "claim-2"});
    cluster_plan(.namespace_name = "shop");
    assert_success();
    cluster_plan(.exact = "persistentvolumeclaims/shop/uploads");
    assert_success();

    cluster_replace("persistentvolumeclaims/shop/uploads");
    cluster_plan(.namespace_name = "shop");
    assert_rejection(PROBLEM_NEWER_CLAIM, SECOND_VOLUME, SECOND_VOLUME);
}

TEST(the_plan_names_the_volumes_that_stay_released)
{
    cluster_start_shop();
    create_second_volume("shop", "uploads");
    cluster_set_target();
    cluster_delete_shop();
    cluster_plan(.namespace_name = "shop");
    assert_success();
    assert_int_equal(cluster.verdict.count, 1);
    assert_true(has_problem(PROBLEM_STAYS_RELEASED, SECOND_VOLUME, SECOND_VOLUME));
}

TEST(after_two_deletions_the_volume_of_the_other_copy_stays_released)
{
    cluster_start_shop();
    cluster_delete_shop();
    create_second_volume("shop", "data-db-1");
    cluster_plan(.namespace_name = "shop");
    assert_success();
    assert_true(has_problem(PROBLEM_STAYS_RELEASED, SECOND_VOLUME, SECOND_VOLUME));
}

TEST(a_claim_that_was_created_again_is_not_back)
{
    cluster_start_shop();
    cluster_replace(SECRET);
    cluster_plan(.namespace_name = "shop");
    assert_success();
    cluster_plan(.exact = SECRET);
    assert_shortfall(PROBLEM_REPLACED, SECRET, SECRET);

    cluster_replace(CLAIM)->volume_name = NULL;
    cluster_plan(.namespace_name = "shop");
    assert_shortfall(PROBLEM_REPLACED, CLAIM, CLAIM);
}

TEST(a_vanished_or_marked_volume_is_a_shortfall_whether_or_not_its_claim_names_it)
{
    enum { BOUND, ENCRYPTED, STILL_BINDING };
    for (int claim = BOUND; claim <= STILL_BINDING; claim++) {
        cluster_start_shop();
        if (claim == STILL_BINDING) cluster_change(CLAIM)->volume_name = NULL;
        store_as(CLAIM, claim == ENCRYPTED ? AS_ENCRYPTED : AS_PROTOBUF);
        cluster_delete_shop();
        cluster_plan(.namespace_name = "shop");
        assert_success();

        cluster_mark(VOLUME);
        cluster_plan(.namespace_name = "shop");
        assert_shortfall(PROBLEM_MARKED_VOLUME, CLAIM, VOLUME);
        cluster_delete(VOLUME);
        cluster_plan(.namespace_name = "shop");
        assert_shortfall(PROBLEM_VANISHED_VOLUME, CLAIM, VOLUME);

        cluster_apply();
        cluster_plan(.only_deleted = true);
        assert_shortfall(PROBLEM_VANISHED_VOLUME, CLAIM, VOLUME);
        assert_int_equal(cluster.verdict.problems[0].more_count, 0);
    }
}

TEST(a_volume_that_vanished_before_the_target_revision_counts_only_for_a_returning_claim)
{
    cluster_start_shop();
    cluster_delete(VOLUME);
    cluster_set_target();
    cluster_plan(.namespace_name = "shop");
    assert_success();

    cluster_delete(CLAIM);
    cluster_plan(.namespace_name = "shop");
    assert_shortfall(PROBLEM_VANISHED_VOLUME, CLAIM, NULL);
}

TEST(a_chosen_volume_may_vanish_if_it_was_already_released)
{
    cluster_start_shop();
    cluster_delete(VOLUME);
    cluster_plan(.prefix = KUBERNETES_VOLUMES);
    assert_shortfall(PROBLEM_VANISHED_VOLUME, VOLUME, VOLUME);

    cluster_start_shop();
    cluster_delete(CLAIM);
    cluster_set_target();
    cluster_delete(VOLUME);
    cluster_plan(.prefix = KUBERNETES_VOLUMES);
    assert_success();
}

/* ---- Services ---- */

TEST(a_services_address_or_node_port_must_not_be_taken)
{
    static const struct {
        struct fake_object service;
        const char *taken;
    } cases[] = {
        {{BLOG_SERVICE, "service-2", .address = "10.0.0.7"}, "10.0.0.7"},
        {{BLOG_SERVICE, "service-2", .address = "fd00::7", .second_address = "10.0.0.7"}, "10.0.0.7"},
        {{BLOG_SERVICE, "service-2", .address = "10.0.0.8", .node_port = 30080}, "30080"},
        {{BLOG_SERVICE, "service-2", .address = "10.0.0.8", .health_port = 30080}, "30080"},
        {{BLOG_SERVICE, "service-2", .address = "10.0.0.70", .node_port = 30081}, NULL},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        cluster_start_shop();
        cluster_delete(SERVICE);
        cluster_create(cases[i].service);
        cluster_plan(.prefix = "services/"); /* which deletes the new Service */
        assert_success();

        cluster_plan(.namespace_name = "shop");
        assert_int_equal(cluster.verdict.count, cases[i].taken != NULL);
        if (cases[i].taken == NULL) continue;
        assert_rejection(PROBLEM_ADDRESS_TAKEN, SERVICE, BLOG_SERVICE);
        assert_true(bytes_equal(cluster.verdict.problems[0].address, bytes_of_string(cases[i].taken)));
    }
}

TEST(a_shared_address_is_ignored_if_the_undo_writes_neither_service)
{
    cluster_start_shop();
    cluster_create((struct fake_object){BLOG_SERVICE, .uid = "service-2", .address = "10.0.0.7"});
    cluster_delete(SECRET);
    cluster_plan(.only_deleted = true);
    assert_success();
}

/* ---- what can't be checked ---- */

TEST(a_changed_namespace_claim_or_volume_that_is_unreadable_is_a_shortfall)
{
    static const char *const paths[] = {SHOP, CLAIM, VOLUME, SECRET};
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
        cluster_start_shop();
        store_as(paths[i], AS_ENCRYPTED);
        cluster_delete(SERVICE);
        cluster_plan(.namespace_name = "shop");
        assert_success();

        cluster_change(paths[i]);
        cluster_plan(.namespace_name = "shop");
        assert_true(cluster_step(paths[i])->is_unchecked);
        if (strcmp(paths[i], SECRET) == 0) {
            assert_success();
        } else {
            assert_shortfall(PROBLEM_UNREADABLE, paths[i], paths[i]);
        }
    }
}

TEST(with_exact_an_unreadable_object_counts_only_if_the_key_may_need_it)
{
    cluster_start_shop();
    store_as(SHOP, AS_ENCRYPTED);
    store_as(VOLUME, AS_ENCRYPTED);
    cluster_delete(CLAIM);
    cluster_delete(SECRET);
    cluster_mark(VOLUME);
    cluster_create((struct fake_object){"namespaces/blog", .uid = "blog-1", .encoding = AS_ENCRYPTED});
    cluster_plan(.exact = SECRET);
    assert_success();
    cluster_plan(.exact = CLAIM);
    assert_shortfall(PROBLEM_UNREADABLE, VOLUME, VOLUME);

    cluster_mark(SHOP);
    cluster_plan(.exact = SECRET);
    assert_shortfall(PROBLEM_UNREADABLE, SHOP, SHOP);
}

TEST(with_exact_an_unreadable_definition_counts_if_it_may_be_an_owners)
{
    start_with_owner(CLAIM, OWNED_BY_WIDGET);
    store_as(DEFINITION, AS_ENCRYPTED);
    cluster_mark(DEFINITION);
    cluster_delete(CLAIM);
    cluster_delete(SECRET);
    cluster_plan(.exact = SECRET);
    assert_success();
    cluster_plan(.exact = CLAIM);
    assert_shortfall(PROBLEM_UNREADABLE, DEFINITION, DEFINITION);
}

TEST(an_unreadable_change_counts_even_if_the_namespace_was_being_deleted)
{
    cluster_start_shop();
    cluster_mark(SHOP);
    store_as(CLAIM, AS_ENCRYPTED);
    cluster_replace(SHOP);
    cluster_replace(CLAIM);
    cluster_plan(.only_deleted = true);
    assert_shortfall(PROBLEM_UNREADABLE, CLAIM, CLAIM);
}

TEST(any_unreadable_volume_that_vanished_may_be_that_of_an_unreadable_claim)
{
    cluster_start_shop();
    store_as(CLAIM, AS_ENCRYPTED);
    store_as(VOLUME, AS_ENCRYPTED);
    cluster_delete(CLAIM);
    cluster_plan(.exact = CLAIM);
    assert_success();

    cluster_delete(VOLUME);
    cluster_plan(.exact = CLAIM);
    assert_shortfall(PROBLEM_UNREADABLE, VOLUME, VOLUME);
    cluster_plan(.namespace_name = "shop");
    assert_shortfall(PROBLEM_UNREADABLE, VOLUME, VOLUME);
}

/* ---- the source ---- */

TEST(a_source_from_after_the_accident_is_a_shortfall)
{
    cluster_start_shop();
    cluster_delete(SECRET);
    cluster_set_target();
    cluster_change(SET);
    cluster_delete(POD);
    cluster_plan(.namespace_name = "shop", .is_archived = true);
    assert_shortfall(PROBLEM_NOTHING_LOST, NULL, NULL);
}

TEST(repeating_a_complete_undo_succeeds)
{
    cluster_start_shop();
    cluster_delete(SECRET);
    cluster_plan(.namespace_name = "shop", .is_archived = true);
    cluster_apply();
    cluster_plan(.namespace_name = "shop", .is_archived = true);
    assert_success();

    cluster_change(SECRET);
    cluster_plan(.namespace_name = "shop", .is_archived = true);
    assert_success();
}

TEST(repeating_a_forced_undo_is_rejected_again)
{
    start_with_owner(SECRET, OWNED_BY_WIDGET);
    cluster_delete(SECRET);
    cluster_delete(WIDGET);
    cluster_plan(.exact = SECRET);
    cluster_apply();
    cluster_plan(.exact = SECRET);
    assert_rejection(PROBLEM_NO_OWNER, SECRET, WIDGET);
}

/* ---- after the writes ---- */

static void bring_back_secret(void)
{
    cluster_start_shop();
    cluster_delete(SECRET);
    cluster_plan(.namespace_name = "shop");
    cluster_apply();
}

TEST(a_written_object_may_change_meanwhile_but_must_not_go)
{
    bring_back_secret();
    cluster_change(SECRET);
    cluster_create((struct fake_object){"configmaps/shop/new", .uid = "new-1"});
    cluster_recheck();
    assert_success();

    cluster_mark(SECRET);
    cluster_recheck();
    assert_rejection(PROBLEM_MARKED, SECRET, SECRET);
    cluster_delete(SECRET);
    cluster_recheck();
    assert_rejection(PROBLEM_DELETED_AGAIN, SECRET, SECRET);
}

TEST(a_written_object_must_not_be_replaced_meanwhile)
{
    bring_back_secret();
    cluster_replace(SECRET);
    cluster_recheck();
    assert_rejection(PROBLEM_DELETED_AGAIN, SECRET, SECRET);
}

TEST(a_chosen_claim_must_not_go_meanwhile_even_if_it_was_not_written)
{
    bring_back_secret();
    cluster_delete(CLAIM);
    cluster_recheck();
    assert_rejection(PROBLEM_DELETED_AGAIN, CLAIM, CLAIM);
}
