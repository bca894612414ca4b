#include "fake_cluster.h"

#include "base/check.h"
#include "plan/kubernetes_rules.h"

struct fake_cluster cluster;

static void forget_plan(void)
{
    undo_verdict_free(&cluster.verdict);
    object_table_free(&cluster.table);
    key_plan_free(&cluster.plan);
    cluster.verdict = (struct undo_verdict){0};
    cluster.table = (struct object_table){.plan = &cluster.plan};
    cluster.plan = (struct key_plan){0};
}

static struct bytes join(const char *first, const char *second)
{
    size_t size = strlen(first) + strlen(second);
    char *text = arena_alloc(&cluster.arena, size + 1);
    text_format(text, size + 1, "%s%s", first, second);
    return bytes_of(text, size);
}

static struct bytes key_of(const char *path)
{
    return join(KUBERNETES_DEFAULT_PREFIX, path);
}

/* ---- changing objects ---- */

struct fake_key *cluster_key(const char *path)
{
    size_t at = 0;
    while (at < cluster.count && strcmp(cluster.keys[at].path, path) < 0) at++;
    if (at < cluster.count && strcmp(cluster.keys[at].path, path) == 0) return &cluster.keys[at];

    CHECK(cluster.count < CLUSTER_KEYS_MAX);
    memmove(&cluster.keys[at + 1], &cluster.keys[at], (cluster.count++ - at) * sizeof *cluster.keys);
    cluster.keys[at] = (struct fake_key){.path = path};
    return &cluster.keys[at];
}

struct fake_object *cluster_create(struct fake_object object)
{
    struct fake_version *now = &cluster_key(object.path)->now;
    cluster.revision++;
    *now = (struct fake_version){cluster.revision, cluster.revision, .object = object};
    return &now->object;
}

struct fake_object *cluster_change(const char *path)
{
    struct fake_version *now = &cluster_key(path)->now;
    CHECK(now->mod_revision != 0);
    now->mod_revision = ++cluster.revision;
    now->value = bytes_of(NULL, 0);
    now->object.generation++;
    return &now->object;
}

struct fake_object *cluster_replace(const char *path)
{
    struct fake_object *object = cluster_create(cluster_key(path)->now.object);
    object->uid = (const char *)join("new-", object->uid).data;
    object->is_marked = false;
    return object;
}

void cluster_mark(const char *path)
{
    cluster_change(path)->is_marked = true;
}

void cluster_delete(const char *path)
{
    struct fake_version *now = &cluster_key(path)->now;
    now->create_revision = now->mod_revision = 0;
}

void cluster_delete_shop(void)
{
    for (size_t i = 0; i < cluster.count; i++) {
        if (strstr(cluster.keys[i].path, "/shop") != NULL) cluster_delete(cluster.keys[i].path);
    }
}

void cluster_set_target(void)
{
    for (size_t i = 0; i < cluster.count; i++) cluster.keys[i].then = cluster.keys[i].now;
}

void cluster_start_shop(void)
{
    forget_plan();
    arena_reset(&cluster.arena);
    cluster.count = 0;

    cluster_create((struct fake_object){SHOP, .uid = "shop-1"});
    cluster_create((struct fake_object){SET, .uid = "set-1", .replicas = 2, .claim_template = "data"});
    cluster_create((struct fake_object){POD, .uid = "pod-1"})->owners[0] = OWNED_BY_SET;
    cluster_create((struct fake_object){CLAIM, .uid = "claim-1", .volume_name = "pvc-claim-1"});
    cluster_create((struct fake_object){VOLUME, .uid = "volume-1", .policy = "Delete", .claim_namespace = "shop",
                                        .claim_name = "data-db-1", .claim_uid = "claim-1"});
    cluster_create((struct fake_object){SERVICE, .uid = "service-1", .address = "10.0.0.7", .node_port = 30080});
    cluster_create((struct fake_object){SECRET, .uid = "secret-1"});
    cluster_create((struct fake_object){DEFINITION, .uid = "definition-1", .encoding = AS_JSON});
    cluster_create((struct fake_object){WIDGET, .uid = "widget-1", .encoding = AS_JSON});
    cluster_set_target();
}

/* ---- the undo ---- */

/* Returns `out`, or NULL if the version doesn't exist. */
static const Mvccpb__KeyValue *read_version(const char *path, struct fake_version *version, Mvccpb__KeyValue *out)
{
    if (version->mod_revision == 0) return NULL;
    if (version->value.size == 0) {
        struct buffer value = {0};
        fake_encode(&version->object, &value);
        version->value = bytes_of(arena_copy(&cluster.arena, value.data, value.size), value.size);
        buffer_free(&value);
    }

    mvccpb__key_value__init(out);
    out->key = proto_binary(key_of(path));
    out->value = proto_binary(version->value);
    out->create_revision = version->create_revision;
    out->mod_revision = version->mod_revision;
    return out;
}

void cluster_plan_command(struct fake_command command)
{
    forget_plan();
    const char *path = command.exact != NULL ? command.exact : command.prefix != NULL ? command.prefix : "";
    cluster.is_archived = command.is_archived;
    cluster.plan = (struct key_plan){.prefix = key_of(path),
                                     .api_prefix = key_of(""),
                                     .is_exact = command.exact != NULL,
                                     .namespace_name = command.namespace_name,
                                     .only_deleted = command.only_deleted || command.namespace_name != NULL};

    for (struct fake_key *key = cluster.keys; key < cluster.keys + cluster.count; key++) {
        Mvccpb__KeyValue versions[2];
        const Mvccpb__KeyValue *then = read_version(key->path, &key->then, &versions[0]);
        const Mvccpb__KeyValue *now = read_version(key->path, &key->now, &versions[1]);
        if (then != NULL || now != NULL) object_table_add(&cluster.table, then, now);
    }
    object_table_finish(&cluster.table);
    kubernetes_plan_objects(&cluster.plan, &cluster.table);
    object_table_apply_plan(&cluster.table);
    judge_result(&cluster.table, cluster.is_archived, &cluster.verdict);
}

const struct key_step *cluster_step(const char *path)
{
    struct bytes key = key_of(path);
    for (size_t i = 0; i < cluster.plan.count; i++) {
        if (bytes_equal(cluster.plan.steps[i].key, key)) return &cluster.plan.steps[i];
    }
    return NULL;
}

void cluster_apply(void)
{
    for (struct fake_key *key = cluster.keys; key < cluster.keys + cluster.count; key++) {
        const struct key_step *step = cluster_step(key->path);
        if (step == NULL || !key_step_writes(step)) continue;
        CHECK(step->revision == key->now.mod_revision);

        if (step->action == UNDO_DELETE) {
            cluster_delete(key->path);
            continue;
        }
        if (step->action == UNDO_RECREATE) cluster_create(key->then.object);
        *cluster_change(key->path) = key->then.object;
        key->now.value = bytes_of(arena_copy(&cluster.arena, step->value.data, step->value.size), step->value.size);
    }
}

void cluster_recheck(void)
{
    size_t old_count = cluster.table.count;
    object_table_forget_finals(&cluster.table);
    for (struct fake_key *key = cluster.keys; key < cluster.keys + cluster.count; key++) {
        Mvccpb__KeyValue now;
        if (read_version(key->path, &key->now, &now) != NULL) object_table_add_final(&cluster.table, old_count, &now);
    }
    object_table_finish_finals(&cluster.table);
    judge_result(&cluster.table, cluster.is_archived, &cluster.verdict);
}

bool cluster_undo_succeeds(void)
{
    return !undo_verdict_has(&cluster.verdict, PROBLEM_REJECTION) &&
           !undo_verdict_has(&cluster.verdict, PROBLEM_SHORTFALL);
}
