#include "base/probe.h"

#ifdef CORACLE_SIMULATION

uint64_t probe_counts[PROBE_COUNT];

static const struct {
    const char *name, *text;
} rows[] = {
#define PROBE_ROW(name, text) {#name, text},
    PROBES(PROBE_ROW)
#undef PROBE_ROW
};

bool probe_is_built(void)
{
    return true;
}

const char *probe_name(enum probe probe)
{
    return rows[probe].name;
}

const char *probe_text(enum probe probe)
{
    return rows[probe].text;
}

uint64_t probe_count(enum probe probe)
{
    return probe_counts[probe];
}

void probe_reset(void)
{
    for (unsigned i = 0; i < PROBE_COUNT; i++) probe_counts[i] = 0;
}

#else

bool probe_is_built(void)
{
    return false;
}

const char *probe_name(enum probe probe)
{
    (void)probe;
    return "";
}

const char *probe_text(enum probe probe)
{
    (void)probe;
    return "";
}

uint64_t probe_count(enum probe probe)
{
    (void)probe;
    return 0;
}

void probe_reset(void)
{
}

#endif
