#include "test/sim/sweeps/sim_sweep.h"

#define SETTLE_WITHIN (60 * TIME_NS_PER_S)

void sim_sweep_recovers(struct sim_script *script, struct sim_sweep_case *one)
{
    (void)one;
    sim_script_start_all(script);
    if (!sim_script_settle(script, true, SETTLE_WITHIN)) {
        if (script->cluster.checker.violated) {
            sim_script_fail(script, "%s", script->cluster.checker.text);
        } else {
            sim_script_fail(script, "the nodes didn't converge");
        }
        return;
    }
    unsigned node = (unsigned)(one->number % script->cluster.node_count);
    sim_script_use_node(script, node, false);
    if (!sim_script_put(script, script->key_count, 20))
        sim_script_fail(script, "the recovered cluster accepts no write");
    if (!sim_script_settle(script, true, SETTLE_WITHIN))
        sim_script_fail(script, "the nodes didn't converge after a write");
    sim_script_check(script);
}

void sim_sweep_done(struct sim_script *script, struct sim_sweep_case *one)
{
    for (unsigned i = 0; i < script->cluster.node_count; i++) {
        one->noticed |= script->said[i].size > 0 || script->ended[i] > 0;
    }
    size_t at = (size_t)snprintf(one->text, sizeof one->text, "%s", script->text);
    for (unsigned i = 0; at > 0 && i < script->cluster.node_count && at < sizeof one->text; i++) {
        at += (size_t)snprintf(one->text + at, sizeof one->text - at, "\n  node-%u logged: %.*s%s", i + 1,
                               (int)(script->said[i].size < 300 ? script->said[i].size : 300),
                               script->said[i].size == 0 ? "" : (const char *)script->said[i].data,
                               script->ended[i] > 0 ? script->end_text[i] : "");
    }
    sim_script_end(script);
}
