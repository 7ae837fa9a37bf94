# shellcheck shell=bash
# Builds the reference solutions in Go, for the scripts beside this one. They run at the top of the tree.

# shellcheck source=scripts/lib.sh
source scripts/lib.sh
export PATH="$HOME/.cargo/bin:$PATH"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
bash scripts/setup.sh go python
go -C lab/design/languages/go build -o "$work/" ./cmd/...
# A version manager's `python3` is a script, which takes longer to start than Python does.
python=$(python3 -c 'import sys; print(sys.executable)')

#   test_reference rust|go|python rpc|raft|mixed [VARIABLE=value ...]
test_reference() {
  local arguments=("test-design-$2" "${@:3}") project=${2/mixed/raft}
  case $1 in
    go) arguments+=("PROGRAM='$work/$project'") ;;
    python) arguments+=("PROGRAM=cd lab/design/languages/python && exec '$python' -B -S -m tinykv $project") ;;
  esac
  MAKEFLAGS='' make --no-print-directory "${arguments[@]}"
}
