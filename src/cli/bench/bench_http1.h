/*
 * bench_http1.h - REST requests as any client sends them: the connection is kept alive, without pipelining, and has one
 * lane.
 */
#ifndef CORACLE_CLI_BENCH_BENCH_HTTP1_H
#define CORACLE_CLI_BENCH_BENCH_HTTP1_H

#include "cli/bench/bench_load.h"

extern const struct bench_protocol bench_http1;

#endif
