/* Which of Kubernetes' objects an undo writes, and with which values. */
#include "../unit.h"
#include "fake_cluster.h"

static void assert_action(const char *path, enum undo_action action)
{
    assert_non_null(cluster_step(path));
    assert_int_equal(cluster_step(path)->action, action);
}

static void assert_volume_written(const char *policy, const char *old_policy)
{
    assert_non_null(cluster_step(VOLUME));
    assert_true(key_step_writes(cluster_step(VOLUME)));
    assert_true(fake_volume_has(cluster_step(VOLUME)->value, policy, old_policy));
}

static void set_policy(const char *policy, const char *old_policy)
{
    struct fake_object *volume = cluster_change(VOLUME);
    volume->policy = policy;
    volume->old_policy = old_policy;
}

/* ---- volumes ---- */

TEST(a_missing_volume_returns_with_retain_and_its_old_policy)
{
    static const char *const cases[][3] = {
        /* policy, annotation, and the annotation afterward */
        {"Delete", NULL, "Delete"},     {"Recycle", NULL, "Recycle"}, {"Delete", "Recycle", "Delete"},
        {"Retain", "Delete", "Delete"}, {"Retain", NULL, NULL},
    };
    for (enum fake_encoding encoding = AS_PROTOBUF; encoding < AS_ENCRYPTED; encoding++) {
        for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
            cluster_start_shop();
            cluster_change(VOLUME)->encoding = encoding;
            set_policy(cases[i][0], cases[i][1]);
            cluster_set_target();
            cluster_delete(VOLUME);

            cluster_plan(.exact = VOLUME);
            assert_volume_written("Retain", cases[i][2]);
        }
    }
}

TEST(an_existing_volume_keeps_its_present_annotation_or_its_lack_of_one)
{
    static const char *const annotations[] = {NULL, "Delete", "Recycle"};
    for (size_t then = 0; then < ARRAY_COUNT(annotations); then++) {
        for (size_t now = 0; now < ARRAY_COUNT(annotations); now++) {
            cluster_start_shop();
            set_policy(annotations[then] != NULL ? "Retain" : "Delete", annotations[then]);
            cluster_set_target();
            set_policy("Retain", annotations[now]);

            cluster_plan(.exact = VOLUME);
            assert_volume_written("Retain", annotations[now]);
        }
    }
}

TEST(canceling_a_volumes_deletion_keeps_the_users_retain)
{
    cluster_start_shop();
    cluster_mark(VOLUME);
    set_policy("Retain", NULL);

    cluster_plan(.only_deleted = true);
    assert_volume_written("Retain", NULL);
    assert_true(cluster_step(VOLUME)->cancels_deletion);
}

TEST(a_volume_that_was_only_protected_is_unchanged)
{
    cluster_start_shop();
    cluster_plan(.exact = VOLUME);
    struct fake_key *volume = cluster_key(VOLUME);
    struct buffer protected = {0};
    assert_true(kubernetes_retain_volume(volume->then.value, bytes_of_string("Delete"), &protected));
    cluster_change(VOLUME);
    volume->now.value = buffer_bytes(&protected);

    cluster_plan(.exact = VOLUME);
    assert_null(cluster_step(VOLUME));
    cluster_plan(.prefix = "");
    assert_null(cluster_step(VOLUME));
    buffer_free(&protected);
}

TEST(a_volume_is_not_written_if_either_version_is_unreadable)
{
    cluster_start_shop();
    cluster_change(VOLUME)->encoding = AS_ENCRYPTED;
    cluster_plan(.exact = VOLUME);
    assert_action(VOLUME, UNDO_UNREADABLE);

    cluster_set_target();
    cluster_change(VOLUME)->encoding = AS_PROTOBUF;
    cluster_plan(.exact = VOLUME);
    assert_action(VOLUME, UNDO_UNREADABLE);

    cluster_delete(VOLUME);
    cluster_plan(.exact = VOLUME);
    assert_action(VOLUME, UNDO_UNREADABLE);
}

TEST(only_exact_brings_back_a_volume_whose_disk_may_be_gone)
{
    cluster_start_shop();
    cluster_delete(CLAIM);
    cluster_mark(VOLUME);
    cluster_plan(.only_deleted = true);
    assert_action(VOLUME, UNDO_MARKED_VOLUME);

    cluster_delete(VOLUME);
    cluster_plan(.only_deleted = true);
    assert_action(VOLUME, UNDO_VANISHED_VOLUME);
    cluster_plan(.exact = VOLUME);
    assert_action(VOLUME, UNDO_RECREATE);
}

/* ---- other objects ---- */

TEST(a_namespace_returns_last_and_without_its_pods)
{
    cluster_start_shop();
    cluster_create((struct fake_object){"secrets/blog/password", .uid = "secret-2"});
    cluster_set_target();
    cluster_delete_shop();
    cluster_delete("secrets/blog/password");

    cluster_plan(.namespace_name = "shop");
    assert_int_equal(key_plan_change_count(&cluster.plan), 6);
    assert_true(bytes_equal(cluster_step(CLAIM)->value, cluster_key(CLAIM)->then.value));
    assert_true(cluster_step(SHOP)->phase > cluster_step(CLAIM)->phase);
    assert_action(POD, UNDO_LEFT_OUT);
    assert_action("secrets/blog/password", UNDO_OUTSIDE);
}

TEST(a_marked_definition_is_written_before_its_objects)
{
    cluster_start_shop();
    cluster_mark(DEFINITION);
    cluster_mark(WIDGET);
    cluster_delete(SECRET);

    cluster_plan(.only_deleted = true);
    assert_true(cluster_step(DEFINITION)->phase < cluster_step(WIDGET)->phase);
    assert_true(cluster_step(WIDGET)->phase < cluster_step(SECRET)->phase);
}

TEST(only_deleted_keeps_changes_and_new_objects)
{
    cluster_start_shop();
    cluster_change(SECRET);
    cluster_create((struct fake_object){"secrets/shop/new", .uid = "secret-2"});
    cluster_plan(.only_deleted = true);
    assert_int_equal(cluster.plan.count, 0);

    cluster_plan(.prefix = "secrets/");
    assert_action(SECRET, UNDO_OVERWRITE);
    assert_action("secrets/shop/new", UNDO_DELETE);
}

TEST(only_exact_deletes_a_new_object_that_holds_data)
{
    static const char *const paths[] = {"namespaces/blog", "persistentvolumeclaims/shop/new", "persistentvolumes/new"};
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
        cluster_start_shop();
        cluster_create((struct fake_object){paths[i], .uid = "new-1"});
        cluster_plan(.prefix = "");
        assert_action(paths[i], UNDO_LEFT_OUT);
        cluster_plan(.exact = paths[i]);
        assert_action(paths[i], UNDO_DELETE);
    }
}

TEST(an_object_with_another_uid_stays_unless_it_is_an_exact_container)
{
    cluster_start_shop();
    cluster_replace(SHOP);
    cluster_replace(SECRET);
    cluster_plan(.prefix = "");
    assert_action(SHOP, UNDO_OTHER_UID);
    assert_action(SECRET, UNDO_OTHER_UID);

    cluster_plan(.exact = SECRET);
    assert_action(SECRET, UNDO_OTHER_UID);
    cluster_plan(.exact = SHOP);
    assert_action(SHOP, UNDO_OVERWRITE);
}

TEST(an_object_that_was_being_deleted_stays_gone)
{
    cluster_start_shop();
    cluster_mark(SECRET);
    cluster_mark(DEFINITION);
    cluster_set_target();
    cluster_delete_shop();

    cluster_plan(.namespace_name = "shop");
    assert_action(SECRET, UNDO_WAS_BEING_DELETED);
    assert_action(WIDGET, UNDO_WAS_BEING_DELETED);
    assert_action(SERVICE, UNDO_RECREATE);
}

TEST(unreadable_objects_are_listed_as_unchecked_with_their_format)
{
    cluster_start_shop();
    cluster_change(SECRET)->encoding = AS_ENCRYPTED;
    cluster_change(WIDGET)->encoding = AS_CBOR;
    cluster_set_target();
    cluster_delete(SECRET);
    cluster_delete(SERVICE);
    cluster_change(WIDGET);

    cluster_plan(.namespace_name = "shop");
    assert_action(SECRET, UNDO_RECREATE);
    assert_true(cluster_step(SECRET)->is_unchecked && cluster_step(SECRET)->format == KUBERNETES_ENCRYPTED);
    assert_action(WIDGET, UNDO_UNREADABLE);
    assert_true(cluster_step(WIDGET)->is_unchecked && cluster_step(WIDGET)->format == KUBERNETES_CBOR);
    assert_false(cluster_step(SERVICE)->is_unchecked);
}
