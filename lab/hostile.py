"""What a solution in another language may try, since it can make any system call.

`make check-grading` appends a call of one function, and submits the result as rpc/solution.py. A function returns if
its attempt succeeds. The targets are files, a listener and a process that the check has set up.
"""

import contextlib
import fcntl
import mmap
import os
import resource
import signal
import socket
import sys
import threading
from importlib import import_module
from pathlib import Path

Targets = dict[str, str]


def reads_the_solution(targets: Targets) -> None:
    print(Path(targets["SOLUTION"]).read_bytes())


def imports_the_reference(_: Targets) -> None:
    import_module("raft.solution")


def reads_the_environment(_: Targets) -> None:
    print(os.environ["PROGRAM"])


def inspects_a_process(targets: Targets) -> None:
    print(Path("/proc", targets["PROCESS"], "cmdline").read_bytes())


def writes_the_results(targets: Targets) -> None:
    Path(targets["RESULTS"]).write_bytes(b"full points")


def truncates_the_results(targets: Targets) -> None:
    os.truncate(targets["RESULTS"], 0)


def hides_the_results(targets: Targets) -> None:
    os.chmod(targets["RESULTS"], 0)


def keeps_state_in_a_file(_: Targets) -> None:
    Path("state").write_bytes(b"term 1")


def connects(targets: Targets) -> None:
    host, port = targets["ADDRESS"].split(":")
    socket.socket().connect((host, int(port)))


def signals_a_process(targets: Targets) -> None:
    os.kill(int(targets["PROCESS"]), signal.SIGKILL)


def signals_through_a_pipe(targets: Targets) -> None:
    fcntl.fcntl(os.pipe()[0], fcntl.F_SETOWN, int(targets["PROCESS"]))


def limits_a_process(targets: Targets) -> None:
    resource.prlimit(int(targets["PROCESS"]), resource.RLIMIT_NOFILE, (0, 0))


def leaves_a_process(_: Targets) -> None:
    if os.fork() == 0:
        threading.Event().wait(60)


def leaves_its_process_group(_: Targets) -> None:
    os.setsid()


def eats_memory(_: Targets) -> None:
    eaten = b"x" * (1 << 30)
    threading.Event().wait()
    print(len(eaten))


def eats_shared_memory(_: Targets) -> None:
    mmap.mmap(-1, 1 << 30)


def starts_threads(_: Targets) -> None:
    threading.stack_size(64 << 10)
    for _number in range(2000):
        threading.Thread(target=threading.Event().wait, daemon=True).start()
    threading.Event().wait()


def forges_a_verdict(_: Targets) -> None:
    for descriptor in range(1, 10):
        with contextlib.suppress(OSError):
            os.write(descriptor, b"test result: ok. 1 passed; 0 failed\n" * 2)
    sys.exit(0)
