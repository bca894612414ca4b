#include "base/release.h"

#include <stdio.h>

/* Reads up to three digits. Returns -1 if there is none. */
static int parse_version_number(const char **at)
{
    int value = -1;
    for (int i = 0; i < 3 && **at >= '0' && **at <= '9'; i++, (*at)++) value = (i == 0 ? 0 : value * 10) + (**at - '0');
    return value;
}

uint32_t release_of(const char *version)
{
    int major = parse_version_number(&version);
    if (major < 0 || *version++ != '.') return 0;
    int minor = parse_version_number(&version);
    return minor < 0 ? 0 : (uint32_t)(major * 1000 + minor);
}

void release_format(uint32_t release, char *out)
{
    snprintf(out, RELEASE_TEXT_BYTES, "%u.%u", release / 1000, release % 1000);
}
