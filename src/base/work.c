#include "base/work.h"

_Thread_local uint64_t work_counter, work_read_key_count;
