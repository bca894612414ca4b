#include "base/node_id.h"

#include "base/types.h"

static bool is_letter_or_digit(uint8_t c)
{
    return (c >= '0' && c <= '9') || (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z');
}

bool node_id_is_valid(struct bytes name)
{
    if (name.size == 0 || name.size > NODE_ID_BYTES_MAX || !is_letter_or_digit(name.data[0])) return false;

    for (size_t i = 1; i < name.size; i++) {
        uint8_t c = name.data[i];
        if (!is_letter_or_digit(c) && c != '-' && c != '_' && c != '.') return false;
    }
    return true;
}
