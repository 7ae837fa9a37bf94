#!/usr/bin/env python3
"""Runs a command as an unprivileged container would: with namespaces refused, and Docker's default capabilities.

It restricts only that command and its children. Use it to try the grader's restricted sandbox.
"""

import argparse
import ctypes
import errno
import os
import platform
import struct
import sys
from pathlib import Path

DOCKER_CAPABILITIES = {0, 1, 3, 4, 5, 6, 7, 8, 10, 13, 18, 27, 29, 31}
SYSTEM_CALLS = {
    "x86_64": {"clone": 56, "mount": 165, "seccomp": 317, "setns": 308, "socket": 41, "unshare": 272},
    "aarch64": {"clone": 220, "mount": 40, "seccomp": 277, "setns": 268, "socket": 198, "unshare": 97},
}
CLONE3, LANDLOCK_CREATE_RULESET = 435, 444
NAMESPACE_FLAGS = 0x7E020000
PR_SET_SECCOMP, PR_CAPBSET_DROP, PR_SET_NO_NEW_PRIVS = 22, 24, 38
SECCOMP_MODE_FILTER, ALLOW, FAIL = 2, 0x7FFF0000, 0x00050000
# BPF instructions, and offsets in the kernel's seccomp_data.
LOAD, JUMP_IF_EQUAL, JUMP_IF_SET, RETURN = 0x20, 0x15, 0x45, 0x06
NUMBER, FIRST_ARGUMENT = 0, 16


def prctl(option: int, first: int, second: int = 0) -> None:
    if ctypes.CDLL(None, use_errno=True).prctl(option, *map(ctypes.c_ulong, (first, second, 0, 0))) != 0:
        sys.exit(f"error: prctl({option}): {os.strerror(ctypes.get_errno())}")


def install_filter(errors: dict[int, int], clone: int) -> None:
    """Makes these system calls fail with these errors, and `clone` too if it would create a namespace."""
    program = [(LOAD, 0, 0, NUMBER)]
    for call, error in errors.items():
        program += [(JUMP_IF_EQUAL, 0, 1, call), (RETURN, 0, 0, FAIL | error)]
    program += [
        (JUMP_IF_EQUAL, 0, 3, clone),
        (LOAD, 0, 0, FIRST_ARGUMENT),
        (JUMP_IF_SET, 0, 1, NAMESPACE_FLAGS),
        (RETURN, 0, 0, FAIL | errno.EPERM),
        (RETURN, 0, 0, ALLOW),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *instruction) for instruction in program))
    header = ctypes.create_string_buffer(struct.pack("HP", len(program), ctypes.addressof(code)))
    prctl(PR_SET_NO_NEW_PRIVS, 1)
    prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, ctypes.addressof(header))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--no-landlock", action="store_true", help="imitate a kernel without Landlock")
    parser.add_argument("--no-seccomp", action="store_true", help="imitate a kernel without seccomp")
    parser.add_argument("--no-network", action="store_true", help="refuse to create sockets")
    parser.add_argument("--user", type=int, metavar="UID", help="run as this user; needs root")
    parser.add_argument("command", nargs=argparse.REMAINDER)
    options = parser.parse_args()
    if not options.command:
        parser.error("name a command, such as: make check-grading")
    if options.user is not None and os.geteuid() != 0:
        parser.error("--user needs root")
    if platform.system() != "Linux" or platform.machine() not in SYSTEM_CALLS:
        parser.error("this needs Linux on x86_64 or aarch64")

    calls = SYSTEM_CALLS[platform.machine()]
    errors = {calls[name]: errno.EPERM for name in ("mount", "setns", "unshare")} | {CLONE3: errno.ENOSYS}
    if options.no_landlock:
        errors[LANDLOCK_CREATE_RULESET] = errno.ENOSYS
    if options.no_seccomp:
        errors[calls["seccomp"]] = errno.ENOSYS
    if options.no_network:
        errors[calls["socket"]] = errno.EACCES
    install_filter(errors, calls["clone"])
    if os.geteuid() == 0:
        last = int(Path("/proc/sys/kernel/cap_last_cap").read_text(encoding="ascii"))
        for capability in set(range(last + 1)) - DOCKER_CAPABILITIES:
            prctl(PR_CAPBSET_DROP, capability)
    if options.user is not None:
        os.setgroups([])
        os.setgid(options.user)
        os.setuid(options.user)
    try:
        os.execvp(options.command[0], options.command)
    except OSError as error:
        sys.exit(f"error: cannot run {options.command[0]}: {error.strerror}")


if __name__ == "__main__":
    main()
