# The commands of the design track. `make` alone lists them.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
export PATH := $(HOME)/.cargo/bin:$(PATH)
ifdef CARGO_PROFILE_QUICK_DEBUG # its released name
export CARGO_PROFILE_DEV_DEBUG ?= $(CARGO_PROFILE_QUICK_DEBUG)
endif

# The subcommand `make` reads and checks the variables of a target; lab/tools/src/make.rs lists them.
xtask := cargo run -q -p xtask --
first_tools = test -e "$(or $(CARGO_TARGET_DIR),target)/debug/xtask" || \
  { echo "building the lab's tools, on the first run only" >&2 && cargo build -p xtask; }
setup = bash scripts/setup.sh $(1) && { $(first_tools); }

# PROGRAM is the shell command of a solution in another language, so make must not expand it.
unexport PROGRAM
ifeq ($(origin PROGRAM),command line)
xtask := PROGRAM='$(subst ','\'',$(value PROGRAM))' tinykv-tester
setup = command -v tinykv-tester >/dev/null || { echo "error: PROGRAM needs tinykv-tester on your PATH;" \
  "install the tinykv tarball or Debian package, or ask your instructor for it" >&2; exit 1; }
else ifdef PROGRAM
$(warning PROGRAM is ignored in the environment; put it after the target)
endif

# Rejects command-line variables that a target does not take, which make would ignore: $(call takes,TEST SEED).
# Among several goals, or below another make, a variable may be meant for another target, and only gets a warning.
given_variables = $(foreach name,$(.VARIABLES),$(if $(filter command,$(origin $(name))),$(name)))
tool_variables := CARGO% RUST% ROCKSDB_% TINYKV_% XDG_% CC CXX LIBCLANG_PATH HOME PATH TMPDIR NO_COLOR SHOW_STDERR MISTAKE
reject = $(if $(filter 0-1,$(MAKELEVEL)-$(words $(MAKECMDGOALS))),$(error $(1)),$(warning $(1)))
takes = $(foreach name,$(filter-out $(1) $(tool_variables),$(given_variables)),\
  $(call reject,omit $(name): make $@ takes $(or $(1),no variable)))
required = $(or $($(1)),$(error $(1) is required. A failure prints the whole command))
one_seed = $(if $(SEED),SEEDS=$(SEED))
# A path as one word for the shell, with a leading ~/ expanded.
quoted = '$(subst ','\'',$(if $(filter ~/%,$(firstword $(1))),$(patsubst ~/%,$(HOME)/%,$(1)),$(1)))'

.PHONY: help
help: ## list the targets
	@awk -F ':.* ## ' '/^[a-z][a-z%-]*:.* ## /{printf "  make %-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: progress
progress: ## show your points in every project, and the next step (PROJECT=design-raft)
	$(call takes,PROJECT)
	@$(setup)
	@$(xtask) progress $(PROJECT)

.PHONY: watch
watch: ## rerun the current step's tests at each save, and move on when they pass (PROJECT=design-raft)
	$(call takes,PROJECT)
	@$(setup)
	@$(xtask) watch $(PROJECT)

.PHONY: submission
submission: ## pack all that is graded, and print the score to expect (PROJECTS=design-raft)
	$(call takes,PROJECTS)
	@$(setup)
	@$(xtask) submission $(PROJECTS)

test-design-%: ## run the graded tests of one design project, as in test-design-raft (MILESTONE=2 TEST=snapshot SEED=7 SEEDS=0..200 PROGRAM=command; in the capstone GIVEN=raft,store)
	$(call takes,MILESTONE TEST SEED SEEDS PROGRAM CALL_TIMEOUT$(if $(filter stack,$*), GIVEN))
	@$(call setup,$(if $(filter mixed,$*),raft-peer))
	@$(one_seed) $(xtask) test-project design-$* \
	  $(if $(TEST),--only $(TEST)) $(if $(MILESTONE),--milestone $(MILESTONE))

.PHONY: replay-test
replay-test: ## rerun one graded test with a given seed, and show all its output (TEST=name SEED=7 ONLY=fault:3,... GIVEN=raft)
	$(call takes,TEST SEED SEEDS ONLY GIVEN PROGRAM CALL_TIMEOUT)
	@$(setup)
	@$(one_seed) $(xtask) replay-test $(call required,TEST)

.PHONY: shrink
shrink: ## reduce a failing seed to the faults and operations that it needs to fail (TEST=name SEED=7 GIVEN=raft)
	$(call takes,TEST SEED GIVEN PROGRAM CALL_TIMEOUT)
	@$(setup)
	@SEEDS=$(call required,SEED) $(xtask) shrink-test $(call required,TEST)

.PHONY: upgrade
upgrade: ## in a new release of the handout: add it to the directory with your work, and keep that work (WORK=dir)
	$(call takes,WORK THROUGH RELEASE)
	@$(setup)
	@$(xtask) make upgrade

.PHONY: fmt
fmt: ## format the code
	cargo fmt

# The targets of your own cluster, from release 3.
-include lab/design/cluster/targets.mk
