"""The program that the tester starts: `python3 -m tinykv rpc` or `python3 -m tinykv raft`."""

import faulthandler
import os
import signal
import sys
from importlib import import_module

from tinykv.protocol.connection import Connection


def serve(project: str) -> None:
    # First, because the solution may print while it is imported.
    connection = Connection()
    # The tester sends this signal when a call hangs.
    faulthandler.register(signal.SIGQUIT)
    solution = import_module(f"{project}.solution")
    connection.greet(project)
    # The tester starts many processes, so each imports only what its project needs.
    if project == "raft":
        from tinykv.protocol import raft_loop

        raft_loop.serve(connection, solution.start)
    else:
        from tinykv.protocol import rpc_loop

        rpc_loop.serve(connection, solution.start_client, solution.start_server)


def print_traceback(error: Exception) -> None:
    """Prints an exception without the frames of the given code and of Python's importer."""
    import traceback

    hidden = (os.path.dirname(__file__) + os.sep, "<frozen importlib", import_module.__code__.co_filename)
    report = traceback.TracebackException.from_exception(error)
    report.stack[:] = [frame for frame in report.stack if not frame.filename.startswith(hidden)]
    sys.stderr.write("".join(report.format()))


def main() -> None:
    if sys.argv[1:] not in (["rpc"], ["raft"]):
        sys.exit("usage: python3 -m tinykv rpc|raft\nThe tester starts this program: try `make test-design-rpc`.")
    try:
        serve(sys.argv[1])
    except Exception as error:
        print_traceback(error)
        sys.exit(1)


if __name__ == "__main__":
    main()
