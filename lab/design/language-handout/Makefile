# The commands of the lab. `make` alone lists them. This file also works with make 3.81, which macOS has.

.DEFAULT_GOAL := help

# The commands that compile and start your program. $(1) is rpc or raft.
out := target/programs
build = @BUILD@
run = @RUN@

# Text as one word for the shell.
quoted = '$(subst ','\'',$(1))'
is_given = $(filter command,$(origin $(1)))
required = $(call quoted,$(or $($(1)),$(error $(1) is required. A failure prints the whole command)))
# Rejects command-line variables that a target does not take, which make would ignore: $(call takes,TEST SEED).
# Among several goals, or below another make, a variable may be meant for another target, and only gets a warning.
given_variables = $(foreach name,$(.VARIABLES),$(if $(call is_given,$(name)),$(name)))
tool_variables := TINYKV_% HOME PATH TMPDIR NO_COLOR SHOW_STDERR CALL_TIMEOUT
reject = $(if $(filter 0-1,$(MAKELEVEL)-$(words $(MAKECMDGOALS))),$(error $(1)),$(warning $(1)))
takes = $(foreach name,$(filter-out $(1) $(tool_variables),$(given_variables)),\
  $(call reject,omit $(name): make $@ takes $(or $(1),no variable)))

# PROGRAM replaces both commands. It is for the shell, so make must not expand it.
unexport PROGRAM
other_program = $(if $(call is_given,PROGRAM),$(value PROGRAM))
$(if $(filter environment,$(origin PROGRAM)),$(warning PROGRAM is ignored in the environment; put it after the target))

# Compiles the program $(1), and starts the tester on it.
tester = $(if $(other_program),,$(if $(build),mkdir -p $(out) && $(build) &&)) \
  PROGRAM=$(call quoted,$(or $(other_program),$(run))) DEFAULT_PROGRAM=$(call quoted,$(run)) \
  $(if $(SEED),SEEDS=$(call quoted,$(SEED))) sh bin/tester.sh
# The program that a target or a test is about. The finale runs your Raft.
program_of = $(if $(filter %rpc,$(1)),rpc,raft)

.PHONY: help
help: ## list the targets
	@awk -F ':.* ## ' '/^[a-z][a-z-]*:.* ## /{printf "  make %-18s %s\n", $$1, $$2}' Makefile

.PHONY: progress
progress: ## show your points in every project, and the next step (PROJECT=design-raft)
	$(call takes,PROJECT)
	@sh bin/tester.sh progress $(PROJECT)

.PHONY: watch
watch: ## rerun the current step's tests at each save, and move on when they pass (PROJECT=design-raft)
	$(call takes,PROJECT)
	@sh bin/tester.sh watch $(PROJECT)

.PHONY: submission
submission: ## pack all that is graded, and print the score to expect (PROJECTS=design-raft)
	$(call takes,PROJECTS)
	@sh bin/tester.sh submission $(PROJECTS)

.PHONY: test-design-rpc test-design-raft test-design-mixed
test-design-rpc: ## run the graded tests of RPC (MILESTONE=2 TEST=crash SEED=7 SEEDS=0..200 PROGRAM=command)
test-design-raft: ## the same for Raft
test-design-mixed: ## the same for Raft's finale
test-design-rpc test-design-raft test-design-mixed:
	$(call takes,MILESTONE TEST SEED SEEDS PROGRAM)
	@$(call tester,$(call program_of,$@)) test-project $(@:test-%=%) \
	  $(if $(TEST),--only $(call quoted,$(TEST))) $(if $(MILESTONE),--milestone $(call quoted,$(MILESTONE)))

.PHONY: replay-test
replay-test: ## rerun one graded test, and show all its output (TEST=name SEED=7 ONLY=fault:3,...)
	$(call takes,TEST SEED SEEDS ONLY PROGRAM)
	@$(call tester,$(call program_of,$(TEST))) replay-test $(call required,TEST)

.PHONY: shrink
shrink: ## reduce a failing seed to the faults and operations that it needs to fail (TEST=name SEED=7)
	$(call takes,TEST SEED PROGRAM)
	$(if $(SEED),,$(call required,SEED))
	@$(call tester,$(call program_of,$(TEST))) shrink-test $(call required,TEST)
