# The commands of this release of the lab. `make` alone lists them.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
export PATH := $(HOME)/.cargo/bin:$(PATH)

xtask := cargo run -q --profile quick -p xtask --
first_tools = test -e "$(or $(CARGO_TARGET_DIR),target)/quick/xtask" || \
  { echo "building the lab's tools, on the first run only" >&2 && cargo build --profile quick -p xtask; }

# Warns of command-line variables that a target does not take, which make would ignore: $(call takes,TEST SEED).
given_variables = $(foreach name,$(.VARIABLES),$(if $(filter command,$(origin $(name))),$(name)))
takes = $(foreach name,$(filter-out $(1) CARGO_%,$(given_variables)),$(warning $(name) is ignored; this target takes $(1)))
# A path as one word for the shell, with a leading ~/ expanded.
quoted = '$(subst ','\'',$(if $(filter ~/%,$(firstword $(1))),$(patsubst ~/%,$(HOME)/%,$(1)),$(1)))'

.PHONY: help
help: ## list the targets
	@awk -F ':.* ## ' '/^[a-z][a-z%-]*:.* ## /{printf "  make %-16s %s\n", $$1, $$2}' Makefile

.PHONY: progress
progress: setup ## show your points in every project, and the next step (PROJECT=2a)
	@$(first_tools)
	@$(xtask) progress $(PROJECT)

.PHONY: watch
watch: setup ## rerun the current step's tests at each save, and move on when they pass (PROJECT=2a)
	@$(first_tools)
	@$(xtask) watch $(PROJECT)

.PHONY: submission
submission: setup ## pack all that is graded, and print the score to expect (PROJECTS=2a)
	@$(first_tools)
	@$(xtask) submission $(PROJECTS)

test-project%: ## run the graded tests of a project or group, as in test-project1 or test-project2a (EXERCISE=raw::get TEST=basic SEED=7 SEEDS=0..50 DRIVER=threads)
	$(call takes,EXERCISE $(if $(EXERCISE),,TEST )SEED SEEDS DRIVER ENGINE)
	$(if $(filter rocksdb,$(ENGINE)),$(info $(call to_continue,THROUGH=full))$(error ENGINE=rocksdb needs the full handout, which is the last release))
	@bash scripts/setup.sh
	@$(first_tools)
	@$(if $(SEED),SEEDS=$(SEED)) $(xtask) $(if $(EXERCISE),test-exercise $* $(EXERCISE),test-project $* $(if $(TEST),--only $(TEST)))

.PHONY: hint
hint: setup ## show the contract of an exercise, and further hints in steps; in a bug hunt, omit EXERCISE (EXERCISE=raw::get STEP=2)
	@$(first_tools)
	@$(xtask) $(if $(EXERCISE),hint $(EXERCISE),hunt-hint) $(if $(STEP),--step $(STEP))

.PHONY: hunt
hunt: setup ## copy your solved lab, and plant a bug in its given code (PROJECT=2b SEED=1 OUT=dir HINTS=0)
	@$(first_tools)
	@$(xtask) hunt $(or $(PROJECT),$(error PROJECT is required. Example: make hunt PROJECT=2a OUT=dir)) \
	  $(if $(SEED),--seed $(SEED)) $(if $(filter 0,$(HINTS)),--no-hints) \
	  --out $(call quoted,$(or $(OUT),$(error OUT is required. Example: make hunt PROJECT=2a OUT=dir)))

.PHONY: test-hunt
test-hunt: setup ## in that copy: show what a client saw, or replay a seed (SEED=7 SHRINK=1 ONLY=fault:3,...)
	$(call takes,SEED SHRINK ONLY)
	@$(xtask) test-hunt $(if $(SEED),--seed $(SEED)) $(if $(filter-out 0,$(SHRINK)),--shrink) $(if $(ONLY),--only $(ONLY))

.PHONY: replay-test
replay-test: setup ## rerun one graded test with a given seed, and show all its output (TEST=raw_get_1 SEED=7 SEEDS=0..9)
	@$(if $(SEED),SEEDS=$(SEED)) $(xtask) replay-test $(or $(TEST),$(error TEST is required. Example: make replay-test TEST=raw_get_1 SEED=7))

.PHONY: check-contract
check-contract: setup ## check that your Raft is deterministic, does not panic, and persists its state before it sends messages (SEED=7)
	@cargo run -q -p test-raft --bin check-contract -- $(if $(SEED),--seed $(SEED))

.PHONY: playground
playground: setup ## run a simulated cluster in the browser: cut links, crash stores, step forwards and backwards (PORT=8000)
	@bash scripts/playground.sh serve

.PHONY: sim-raft
sim-raft: setup ## simulate Raft groups under faults (SEEDS=0..5000), or replay one seed step by step (REPLAY=7)
	cargo run -p test-raft --bin sim-raft -- $(if $(REPLAY),--replay $(REPLAY) --trace,--seeds $(or $(SEEDS),0..5000))

.PHONY: sim
sim: setup ## simulate clusters under faults, and check invariants and linearizability (SEEDS=0..200)
	cargo run -p test-raftstore --bin sim -- --seeds $(or $(SEEDS),0..200)

.PHONY: replay
replay: setup ## replay one simulated seed, and check that it is deterministic (SEED=7 ONLY=fault:3,... TRACE=file)
	cargo run -p test-raftstore --bin sim -- --replay $(or $(SEED),$(error SEED is required. Example: make replay SEED=7)) $(if $(ONLY),--only $(ONLY)) $(if $(TRACE),--trace $(TRACE))

.PHONY: shrink
shrink: setup ## reduce a failing seed of `make sim` to the faults and operations that it needs to fail (SEED=7)
	cargo run -p test-raftstore --bin sim -- --shrink $(or $(SEED),$(error SEED is required. Example: make shrink SEED=7))

.PHONY: upgrade
upgrade: setup ## in a new release of the handout: add it to the directory with your work, and keep that work (WORK=dir)
	@$(first_tools)
	@$(xtask) upgrade $(call quoted,$(or $(WORK),$(error WORK is required. Example: make upgrade WORK=../my-lab))) $(if $(THROUGH),--through $(THROUGH)) $(if $(RELEASE),--release $(RELEASE))

.PHONY: fmt
fmt: ## format the code
	cargo fmt --all

.PHONY: setup
setup: ## install Rust and a linker on Debian or Ubuntu; each target also installs what it needs
	@bash scripts/setup.sh

.DEFAULT:
	$(error there is no target $@. `make` lists the targets)
