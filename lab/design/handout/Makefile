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

# Warns of command-line variables that a target does not take, which make would ignore: $(call takes,TEST SEED).
given_variables = $(foreach name,$(.VARIABLES),$(if $(filter command,$(origin $(name))),$(name)))
takes = $(foreach name,$(filter-out $(1) CARGO_% MISTAKE,$(given_variables)),\
  $(warning $(name) is ignored; this target takes $(1)))
required = $(or $($(1)),$(error $(1) is required. A failure prints the whole command))
one_seed = $(if $(SEED),SEEDS=$(SEED))
# A path as one word for the shell, with a leading ~/ expanded.
quoted = '$(subst ','\'',$(if $(filter ~/%,$(firstword $(1))),$(patsubst ~/%,$(HOME)/%,$(1)),$(1)))'

.PHONY: help
help: ## list the targets
	@awk -F ':.* ## ' '/^[a-z][a-z%-]*:.* ## /{printf "  make %-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: progress
progress: ## show your points in every project, and the next step (PROJECT=design-raft)
	@$(setup)
	@$(xtask) progress $(PROJECT)

.PHONY: watch
watch: ## rerun the current step's tests at each save, and move on when they pass (PROJECT=design-raft)
	@$(setup)
	@$(xtask) watch $(PROJECT)

.PHONY: submission
submission: ## pack all that is graded, and print the score to expect (PROJECTS=design-raft)
	@$(setup)
	@$(xtask) submission $(PROJECTS)

test-design-%: ## run the graded tests of one design project, as in test-design-raft (MILESTONE=2 TEST=snapshot SEED=7 SEEDS=0..200 PROGRAM=command; in the capstone GIVEN=raft,store)
	$(call takes,MILESTONE TEST SEED SEEDS PROGRAM CALL_TIMEOUT$(if $(filter stack,$*), GIVEN))
	@$(call setup,$(if $(filter mixed,$*),raft-peer))
	@$(one_seed) $(xtask) test-project design-$* \
	  $(if $(TEST),--only $(TEST)) $(if $(MILESTONE),--milestone $(MILESTONE))

.PHONY: replay-test
replay-test: ## rerun one graded test with a given seed, and show all its output (TEST=name SEED=7 ONLY=fault:3,... GIVEN=raft)
	@$(setup)
	@$(one_seed) $(xtask) replay-test $(call required,TEST)

.PHONY: shrink
shrink: ## reduce a failing seed to the faults and operations that it needs to fail (TEST=name SEED=7 GIVEN=raft)
	@$(setup)
	@SEEDS=$(call required,SEED) $(xtask) shrink-test $(call required,TEST)

.PHONY: upgrade
upgrade: ## in a new release of the handout: add it to the directory with your work, and keep that work (WORK=dir)
	@$(setup)
	@$(xtask) make upgrade

.PHONY: fmt
fmt: ## format the code
	cargo fmt

# The targets of your own cluster, from release 3.
-include lab/design/cluster/targets.mk
