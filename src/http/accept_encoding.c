#include "http/accept_encoding.h"

/* A weight is a quality value in thousandths. */
#define WEIGHT_MAX 1000
#define WEIGHT_NONE (-1)

struct coding_weights {
    int gzip, identity, others;
};

static struct bytes coding_trim(struct bytes text)
{
    while (text.size > 0 && (text.data[0] == ' ' || text.data[0] == '\t')) text = http_skip(text, 1);
    while (text.size > 0 && (text.data[text.size - 1] == ' ' || text.data[text.size - 1] == '\t')) text.size--;
    return text;
}

/* Parses a text such as "q=0.5" (RFC 9110 §12.4.2). Returns WEIGHT_NONE if it is malformed. */
static int coding_parse_weight(struct bytes text)
{
    if (!http1_equals(http_split(&text, '='), "q")) return WEIGHT_NONE;
    struct bytes whole = http_split(&text, '.');
    if (whole.size != 1 || (whole.data[0] != '0' && whole.data[0] != '1') || text.size > 3) return WEIGHT_NONE;

    int weight = whole.data[0] - '0';
    for (size_t i = 0; i < 3; i++) {
        int digit = i < text.size ? text.data[i] - '0' : 0;
        if (digit < 0 || digit > 9) return WEIGHT_NONE;
        weight = 10 * weight + digit;
    }
    return weight <= WEIGHT_MAX ? weight : WEIGHT_NONE;
}

static void coding_read_list(struct bytes list, struct coding_weights *weights)
{
    while (list.size > 0) {
        struct bytes parameter = http_split(&list, ',');
        struct bytes name = coding_trim(http_split(&parameter, ';'));
        int weight = parameter.data == NULL ? WEIGHT_MAX : coding_parse_weight(coding_trim(parameter));
        if (weight == WEIGHT_NONE) continue;

        if (http1_equals(name, "gzip") || http1_equals(name, "x-gzip")) weights->gzip = weight;
        if (http1_equals(name, "identity")) weights->identity = weight;
        if (http1_equals(name, "*")) weights->others = weight;
    }
}

bool http_prefers_gzip(const struct http1_header *headers, size_t count)
{
    struct coding_weights weights = {WEIGHT_NONE, WEIGHT_NONE, WEIGHT_NONE};
    for (size_t i = 0; i < count; i++) {
        if (http1_equals(headers[i].name, "accept-encoding")) coding_read_list(headers[i].value, &weights);
    }
    int gzip = weights.gzip != WEIGHT_NONE ? weights.gzip : weights.others;
    int identity = weights.identity != WEIGHT_NONE ? weights.identity : weights.others;
    return gzip > 0 && gzip >= identity;
}
