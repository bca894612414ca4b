/*
 * bench_grpc.h - requests of the etcd interface, with many lanes on a connection. An etcd can be measured with the same
 * load.
 */
#ifndef CORACLE_CLI_BENCH_BENCH_GRPC_H
#define CORACLE_CLI_BENCH_BENCH_GRPC_H

#include "cli/bench/bench_load.h"

extern const struct bench_protocol bench_grpc;

#endif
