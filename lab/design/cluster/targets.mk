#### The design track's cluster
# docs/lab/design/cluster.md explains these targets.

# A value as one word for the shell, with a leading ~/ expanded.
my_word = '$(subst ','\'',$(if $(filter ~/%,$(firstword $(1))),$(patsubst ~/%,$(HOME)/%,$(1)),$(1)))'
# Only the command line sets an option, because names such as PORT are common in the environment.
my_value = $(if $(filter command,$(origin $(1))),$($(1)))
my_option = $(if $(call my_value,$(2)),--$(1)=$(call my_word,$($(2))))
my_data = $(call my_word,$(or $(call my_value,DATA),.my-cluster))
my_given = --given=$(call my_word,$(GIVEN))

my_program = $(call my_word,$(or $(CARGO_TARGET_DIR),target)/design/my-cluster)
my_build = bash scripts/setup.sh; \
	test -e $(my_program) || echo "    building the cluster's program (about two minutes, first run only)" >&2; \
	cargo build -q --profile design -p my-cluster
# Runs the cluster's own copy of the program, which works even while your code does not compile.
my_installed = program=$(my_data)/my-cluster; test -f "$$program" || program=$(my_program); \
	test -f "$$program" || { $(my_build); }; exec "$$program" --data=$(my_data)

.PHONY: my-cluster
my-cluster: ## run your Raft, store and transactions as a cluster of processes (GIVEN=raft,store,txn DATA=.my-cluster PORT=2479)
	$(call takes,GIVEN DATA PORT)
	@$(my_build)
	@$(my_program) --data=$(my_data) start $(my_given) $(call my_option,port,PORT)

.PHONY: my-shell
my-shell: ## open a shell on your cluster (DATA=.my-cluster)
	@test -e $(my_data) || \
	  { echo 'error: there is no cluster in' $(my_data)'; start one with `make my-cluster`' >&2; exit 1; }
	@$(my_installed) shell

.PHONY: my-stop
my-stop: ## stop your cluster, and keep its data (DATA=.my-cluster)
	@$(my_installed) stop

.PHONY: my-clean
my-clean: ## stop your cluster, and delete its data (DATA=.my-cluster)
	@$(my_installed) clean

.PHONY: my-chaos
my-chaos: ## check your code under kills, pauses and partitions, and write a page (GIVEN=raft MINUTES=1 SEED=7 ONLY=kill,pause OUT=target/my-chaos)
	$(call takes,GIVEN MINUTES SEED ONLY OUT)
	@$(my_build)
	@exec $(my_program) chaos $(my_given) $(call my_option,minutes,MINUTES) $(call my_option,seed,SEED) \
	  $(call my_option,only,ONLY) $(call my_option,out,OUT)

.PHONY: my-bench
my-bench: ## measure the throughput and latency of your code (GIVEN=raft CLIENTS=32 DURATION=5 OUT=target/my-bench)
	$(call takes,GIVEN CLIENTS DURATION OUT)
	@$(my_build)
	@exec $(my_program) bench $(my_given) $(call my_option,clients,CLIENTS) $(call my_option,duration,DURATION) \
	  $(call my_option,out,OUT)
