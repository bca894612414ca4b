/* Reads any bytes as another voter's statement of its health. An accepted one must survive a round trip, and a judgment. */
#include "base/check.h"
#include "replog/core/health_statement.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct health_statement statement;
    if (!health_statement_decode(bytes_of(data, size), &statement)) return 0;
    struct buffer first = {0}, second = {0};
    health_statement_encode(&statement, &first);
    CHECK(health_statement_decode(buffer_bytes(&first), &statement));
    health_statement_encode(&statement, &second);
    CHECK(bytes_equal(buffer_bytes(&first), buffer_bytes(&second)));
    buffer_free(&first);
    buffer_free(&second);

    /* Each link also stands for the disk of one member. */
    static struct configuration members;
    struct health_report reports[HEALTH_SPAN_COUNT][MEMBERS_MAX] = {0};
    members.count = statement.link_count;
    for (uint32_t i = 0; i < members.count; i++) {
        members.items[i].id = i + 1;
        members.items[i].role = MEMBER_VOTER;
        for (enum health_span span = 0; span < HEALTH_SPAN_COUNT; span++) {
            reports[span][i] = (struct health_report){.is_settled = true,
                                                      .is_fresh = statement.links[i].must_shed,
                                                      .disk = statement.links[i].time[span],
                                                      .lag = statement.lag[span],
                                                      .pause = statement.pause[span]};
            for (uint32_t j = 0; j < members.count; j++)
                reports[span][i].links[j] = statement.links[(i + j) % members.count].time[span];
        }
    }
    if (members.count == 0) return 0;
    struct health_judgment judgment = health_judge(&members, 0, reports[HEALTH_SHORT], reports[HEALTH_LONG]);
    CHECK((judgment.successors & (judgment.slow | 1)) == 0);
    return 0;
}
