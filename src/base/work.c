#include "base/work.h"

_Thread_local uint64_t work_counter;
_Thread_local uint32_t work_read_key_count;
