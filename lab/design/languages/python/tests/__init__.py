"""The maintainers' tests of the given code. Run `python3 -B -m unittest` in the directory above."""
