# The commands of this release of the lab. `make` alone lists them.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
export PATH := $(HOME)/.cargo/bin:$(PATH)
ifdef CARGO_PROFILE_QUICK_DEBUG # its released name
export CARGO_PROFILE_DEV_DEBUG ?= $(CARGO_PROFILE_QUICK_DEBUG)
endif

# The subcommand `make` reads and checks the variables of a target; lab/tools/src/make.rs lists them.
xtask := bash scripts/tools.sh
simulator := cargo run --profile optimized -p test-raftstore --bin sim --

# Rejects command-line variables that a target does not take, which make would ignore: $(call takes,TEST SEED).
# Among several goals, or below another make, a variable may be meant for another target, and only gets a warning.
given_variables = $(foreach name,$(.VARIABLES),$(if $(filter command,$(origin $(name))),$(name)))
tool_variables := CARGO% RUST% ROCKSDB_% TINYKV_% XDG_% CC CXX LIBCLANG_PATH HOME PATH TMPDIR NO_COLOR SHOW_STDERR MISTAKE
reject = $(if $(filter 0-1,$(MAKELEVEL)-$(words $(MAKECMDGOALS))),$(error $(1)),$(warning $(1)))
takes = $(foreach name,$(filter-out $(1) $(tool_variables),$(given_variables)),\
  $(call reject,omit $(name): make $@ takes $(or $(1),no variable)))
# The value of a variable, or an error with an example.
required = $(or $($(1)),$(error $(1) is required. Example: make $(2)))
required_seed = $(call required,SEED,$@ SEED=7)
one_seed = $(if $(SEED),SEEDS=$(SEED))
# A path as one word for the shell, with a leading ~/ expanded.
quoted = '$(subst ','\'',$(if $(filter ~/%,$(firstword $(1))),$(patsubst ~/%,$(HOME)/%,$(1)),$(1)))'

.PHONY: help
help: ## list the targets
	@awk -F ':.* ## ' '/^[a-z][a-z%-]*:.* ## /{printf "  make %-16s %s\n", $$1, $$2}' Makefile

.PHONY: progress
progress: setup ## show your points in every project, and the next step (PROJECT=2a)
	$(call takes,PROJECT)
	@$(xtask) progress $(PROJECT)

.PHONY: watch
watch: setup ## rerun the current step's tests at each save, and move on when they pass (PROJECT=2a)
	$(call takes,PROJECT)
	@$(xtask) watch $(PROJECT)

.PHONY: submission
submission: setup ## pack all that is graded, and print the score to expect (PROJECTS=2a)
	$(call takes,PROJECTS)
	@$(xtask) submission $(PROJECTS)

test-project%: ## run the graded tests of a project or group, as in test-project1 or test-project2a (EXERCISE=raw::get TEST=basic SEED=7 SEEDS=0..50 DRIVER=threads)
	$(call takes,EXERCISE $(if $(EXERCISE),,TEST )SEED SEEDS DRIVER ENGINE)
	$(if $(filter rocksdb,$(ENGINE)),$(info $(call to_continue,THROUGH=full)) \
	  $(error ENGINE=rocksdb needs the full handout, which is the last release))
	@bash scripts/setup.sh
	@$(one_seed) $(xtask) make $@

.PHONY: hint
hint: setup ## show hints in steps for the current exercise or bug hunt, or for another exercise (EXERCISE=raw::get STEP=2)
	$(call takes,EXERCISE STEP)
	@$(xtask) make hint

.PHONY: hunt
hunt: setup ## copy your solved lab, and plant a bug in its given code (PROJECT=2b SEED=1 OUT=dir HINTS=0)
	$(call takes,PROJECT SEED OUT HINTS)
	@$(xtask) make hunt

.PHONY: test-hunt
test-hunt: setup ## in that copy: show what a client saw, or replay a seed (SEED=7 SHRINK=1 ONLY=fault:3,...)
	$(call takes,SEED SHRINK ONLY)
	@$(xtask) make test-hunt

.PHONY: replay-test
replay-test: setup ## rerun one graded test with a given seed, and show all its output (TEST=raw_get_1 SEED=7 SEEDS=0..9)
	$(call takes,TEST SEED SEEDS DRIVER ONLY)
	@$(one_seed) $(xtask) replay-test $(call required,TEST,$@ TEST=raw_get_1 SEED=7)

.PHONY: check-contract
check-contract: setup ## check that your Raft is deterministic, does not panic, and persists its state before it sends messages (SEED=7)
	$(call takes,SEED)
	@cargo run -q --profile optimized -p test-raft --bin check-contract -- $(if $(SEED),--seed $(SEED))

.PHONY: store-shell
store-shell: setup ## put, get and scan in a shell on your store of project 1
	$(call takes,)
	@cargo run -p storage --example store-shell

.PHONY: txn-shell
txn-shell: setup ## step transactions through each other on your project 4, and see their records
	$(call takes,)
	@cargo run -p storage --example txn-shell

.PHONY: playground
playground: setup ## run a simulated Raft group or cluster in the browser: cut links, crash nodes, step forwards and backwards (PORT=8000)
	$(call takes,PORT)
	@bash scripts/playground.sh serve

.PHONY: sim-raft
sim-raft: setup ## simulate Raft groups under faults (SEEDS=0..5000), or replay one seed step by step (REPLAY=7)
	$(call takes,SEEDS REPLAY)
	cargo run --profile optimized -p test-raft --bin sim-raft -- \
	  $(if $(REPLAY),--replay $(REPLAY) --trace,--seeds $(or $(SEEDS),0..5000))

.PHONY: sim
sim: setup ## simulate clusters under faults, and check invariants and linearizability (SEEDS=0..200)
	$(call takes,SEEDS)
	$(simulator) --seeds $(or $(SEEDS),0..200)

.PHONY: replay
replay: setup ## replay one simulated seed, and check that it is deterministic (SEED=7 ONLY=fault:3,... TRACE=file)
	$(call takes,SEED ONLY TRACE)
	$(simulator) --replay $(required_seed) $(if $(ONLY),--only $(ONLY)) $(if $(TRACE),--trace $(TRACE))

.PHONY: shrink
shrink: setup ## reduce a failing seed of `make sim` to the faults and operations that it needs to fail (SEED=7)
	$(call takes,SEED)
	$(simulator) --shrink $(required_seed)

.PHONY: upgrade
upgrade: setup ## in a new release of the handout: add it to the directory with your work, and keep that work (WORK=dir)
	$(call takes,WORK THROUGH RELEASE)
	@$(xtask) make upgrade

.PHONY: fmt
fmt: ## format the code
	cargo fmt --all

.PHONY: setup
setup: ## install Rust and a linker on Debian or Ubuntu; each target also installs what it needs
	@bash scripts/setup.sh

.DEFAULT:
	$(error there is no target $@. `make` lists the targets)
