/* Takes Kubernetes' keys apart, and derives the keys of related objects. */
#include "../unit.h"
#include "base/types.h"
#include "plan/kubernetes_keys.h"

#define assert_text(found, expected) assert_true(bytes_equal(found, bytes_of_string(expected)))

TEST(a_path_has_a_kind_a_namespace_and_a_name)
{
    static const char *const cases[][4] = {
        {"namespaces/shop", "namespaces/", "", "shop"},
        {"secrets/shop/tls.example.org", "secrets/", "shop", "tls.example.org"},
        {"services/specs/shop/web", "services/specs/", "shop", "web"},
        {"example.org/widgets/shop/first", "example.org/widgets/", "shop", "first"},
        {"example.org/gadgets/shop", "example.org/gadgets/", "", "shop"},
        {"health", "", "", "health"},
        {"example.org/widgets", "", "", "example.org/widgets"},
        {"secrets/shop/a/b", "", "", "secrets/shop/a/b"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct kubernetes_path path = kubernetes_split_path(bytes_of_string(cases[i][0]));
        assert_text(path.kind, cases[i][1]);
        assert_text(path.namespace, cases[i][2]);
        assert_text(path.name, cases[i][3]);
    }
}

static bool is_in_shop(const char *text)
{
    struct kubernetes_path path = kubernetes_split_path(bytes_of_string(text));
    return kubernetes_is_in_namespace(&path, bytes_of_string("shop"));
}

TEST(a_namespace_has_itself_and_its_objects_but_not_its_namesakes)
{
    assert_true(is_in_shop("namespaces/shop") && is_in_shop("example.org/widgets/shop/first"));
    assert_false(is_in_shop("namespaces/shop-2") || is_in_shop("secrets/blog/shop") || is_in_shop("clusterroles/shop"));
}

TEST(one_of_an_owners_possible_keys_is_the_real_one)
{
    static const char *const cases[][3] = {
        {"apps/v1", "StatefulSet", "/registry/statefulsets/shop/x"},
        {"v1", "Service", "/registry/services/specs/shop/x"},
        {"v1", "Node", "/registry/minions/x"},
        {"networking.k8s.io/v1", "Ingress", "/registry/ingress/shop/x"},
        {"networking.k8s.io/v1", "NetworkPolicy", "/registry/networkpolicies/shop/x"},
        {"storage.k8s.io/v1", "StorageClass", "/registry/storageclasses/x"},
        {"example.org/v1", "Service", "/registry/example.org/services/shop/x"},
        {"example.org/v1", "Gateway", "/registry/example.org/gateways/shop/x"},
        {"example.org/v1", "Redis", "/registry/example.org/redis/shop/x"},
        {"example.org/v1", "Search", "/registry/example.org/searches/x"},
    };
    struct buffer key = {0};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct kubernetes_owner owner = {bytes_of_string(cases[i][0]), bytes_of_string(cases[i][1]),
                                         .name = bytes_of_string("x")};
        bool is_found = false;
        for (unsigned variant = 0; variant < KUBERNETES_OWNER_KEY_COUNT; variant++) {
            buffer_clear(&key);
            kubernetes_append_owner_key(&key, bytes_of_string("/registry/"), bytes_of_string("shop"), &owner, variant);
            is_found = is_found || strcmp(buffer_string(&key), cases[i][2]) == 0;
        }
        if (!is_found) fail_msg("%s is missing", cases[i][2]);
    }
    buffer_free(&key);
}

TEST(a_stateful_sets_pod_ends_with_its_ordinal)
{
    struct bytes set;
    int64_t ordinal;
    assert_true(kubernetes_split_ordinal(bytes_of_string("db-2-10"), &set, &ordinal));
    assert_text(set, "db-2");
    assert_int_equal(ordinal, 10);

    static const char *const others[] = {"", "7", "-7", "db", "db-", "db7", "db-7x", "db-99999999999999999999"};
    for (size_t i = 0; i < ARRAY_COUNT(others); i++)
        assert_false(kubernetes_split_ordinal(bytes_of_string(others[i]), &set, &ordinal));
}
