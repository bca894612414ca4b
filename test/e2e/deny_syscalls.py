#!/usr/bin/env python3
"""Runs a command under a seccomp filter that fails some system calls, as containers and old kernels do. x86-64 only.

  deny_syscalls.py CALL=ERRNO... -- COMMAND...     such as clone3=EPERM; CALL=KILL kills the process
"""

import ctypes
import errno
import os
import socket
import struct
import sys

NUMBERS = {
    "clone": 56,
    "clone3": 435,
    "fadvise64": 221,
    "fallocate": 285,
    "flock": 73,
    "fstatfs": 138,
    "getrandom": 318,
    "inotify_init1": 294,
    "io_getevents": 208,
    "io_setup": 206,
    "io_uring_setup": 425,
    "landlock_add_rule": 445,
    "landlock_create_ruleset": 444,
    "prlimit64": 302,
    "pwritev2": 328,
    "seccomp": 317,
    "socket_inet6": 41,  # only with AF_INET6
    "statfs": 137,
}
PR_SET_NO_NEW_PRIVS, PR_SET_SECCOMP, SECCOMP_MODE_FILTER = 38, 22, 2
LOAD_NUMBER, IF_EQUAL, RETURN = 0x20, 0x15, 0x06  # instructions of BPF
FIRST_ARGUMENT = 16  # its offset in struct seccomp_data
ALLOW, DENY, KILL = 0x7FFF0000, 0x00050000, 0x80000000


def instructions(denials):
    yield LOAD_NUMBER, 0, 0, 0
    for denial in denials:
        call, _, reason = denial.partition("=")
        if call == "socket_inet6":
            yield IF_EQUAL, 0, 3, NUMBERS[call]
            yield LOAD_NUMBER, 0, 0, FIRST_ARGUMENT
        yield IF_EQUAL, 0, 1, socket.AF_INET6 if call == "socket_inet6" else NUMBERS[call]
        yield RETURN, 0, 0, KILL if reason == "KILL" else DENY | getattr(errno, reason)
        yield LOAD_NUMBER, 0, 0, 0
    yield RETURN, 0, 0, ALLOW


def main():
    split = sys.argv.index("--")
    program = [struct.pack("HBBI", *one) for one in instructions(sys.argv[1:split])]
    code = ctypes.create_string_buffer(b"".join(program))
    rules = ctypes.create_string_buffer(struct.pack("HP", len(program), ctypes.addressof(code)))
    prctl = ctypes.CDLL(None, use_errno=True).prctl
    zero = ctypes.c_ulong(0)
    if prctl(PR_SET_NO_NEW_PRIVS, ctypes.c_ulong(1), zero, zero, zero) or prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, rules):
        sys.exit(f"prctl: {os.strerror(ctypes.get_errno())}")
    os.execvp(sys.argv[split + 1], sys.argv[split + 1 :])


main()
