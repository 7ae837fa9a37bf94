#!/usr/bin/env bash
# Runs $TEST_PROGRAM with the grader's memory limit, and without the variables that narrow a test. Make exports the ONLY
# of `make check-design`, which means something else to a test.
unset GIVEN ONLY SHRINK
ulimit -c 0
ulimit -v 4194304
exec "$TEST_PROGRAM" "$@"
