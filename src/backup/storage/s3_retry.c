#include "backup/storage/s3_retry.h"

#include <sys/param.h>

#define FIRST_PAUSE_MS 50
#define TIMEOUT_FACTOR 3

bool s3_retry_record_failure(struct s3_retry *retry, enum s3_failure failure, bool has_timed_out, int64_t now_ms,
                             uint32_t random)
{
    if (retry->failure_count == 0) retry->first_failure_ms = now_ms;
    if (has_timed_out) retry->timeout_ms = MIN(TIMEOUT_FACTOR * retry->timeout_ms, S3_TIMEOUT_MS_MAX);

    int64_t pause_ms_max = MIN((int64_t)FIRST_PAUSE_MS << MIN(retry->failure_count, 16), S3_PAUSE_MS_MAX);
    retry->pause_ms = pause_ms_max - random % (pause_ms_max / 2 + 1);
    retry->failure_count++;

    int64_t duration_ms = failure == S3_FAILURE_LASTING ? 0 : retry->duration_ms;
    if (retry->failure_count < S3_ATTEMPTS_MIN) duration_ms = MAX(duration_ms, S3_TIMEOUT_MS_MAX);
    if (failure == S3_FAILURE_NO_SERVER) duration_ms = MIN(duration_ms, S3_NO_SERVER_MS_MAX);
    retry->give_up_ms = retry->first_failure_ms + duration_ms;
    if (now_ms >= retry->give_up_ms) return false;

    retry->pause_ms = MIN(retry->pause_ms, retry->give_up_ms - now_ms);
    return true;
}

void s3_retry_record_progress(struct s3_retry *retry)
{
    retry->failure_count = 0;
}
