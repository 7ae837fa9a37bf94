# Everything that one does with this tree. `make` alone lists the targets. Every target fails when something in it fails, and installs what
# it needs itself, and nothing else.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
export PATH := $(HOME)/.cargo/bin:$(PATH)

# For cluster, status, stop and clean-data: DATA, STORES, SCHEDULERS, PD_PORT, STORE_PORT, TLS. Make hands them on.
SEEDS ?= 0..200
seeds_if_asked = $(if $(filter file,$(origin SEEDS)),,SEEDS=$(SEEDS))
ROUNDS ?= 20
CASES ?= 20000
FAULTS := crash:: forgotten_store:: full_disk:: hostile_clients:: identity:: scheduler_state:: silent_connections:: snapshots:: turnover::
OUT ?=

target := $(abspath $(or $(CARGO_TARGET_DIR),target))
xtask := cargo run -q --profile quick -p xtask --

# These compile in target/optimized, and run the programs of `make build`. As in scripts/build.sh, the build is not incremental.
test-crash test-faults bench-% soak: export CARGO_INCREMENTAL ?= 0
test-crash test-faults bench-% soak: export TINYKV_PROGRAMS := $(target)/debug

# For a first look: programs that are compiled in little more than half the time, and do a third of the work.
ifeq ($(OPTIMIZE),0)
$(if $(filter bench-% soak,$(MAKECMDGOALS)),$(error what is not optimised is not worth measuring: leave OPTIMIZE=0 out))
cluster build shell: export TINYKV_UNOPTIMIZED := 1
cluster build shell: export CARGO_PROFILE_DEV_OPT_LEVEL := 0
cluster build shell: export CARGO_PROFILE_DEV_DEBUG := false
endif

.PHONY: help
help: ## list the targets
	@awk -F ':.* ## ' '/^#### /{printf "\n%s\n", substr($$0, 6)} /^[a-z][a-z%-]*:.* ## /{printf "  make %-16s %s\n", $$1, $$2}' Makefile

#### Run it

.PHONY: cluster
cluster: ## set up, build, start a cluster (STORES=3 SCHEDULERS=1 DATA=.cluster PD_PORT=2379 STORE_PORT=20160 TLS=0; OPTIMIZE=0 for a first look, sooner)
	@bash scripts/cluster.sh start

.PHONY: status
status: ## show what runs
	@bash scripts/cluster.sh status

.PHONY: shell
shell: build ## read and write in a running cluster, interactively (PD_PORT=2379)
	@$(target)/debug/tinykv --scheduler 127.0.0.1:$(or $(PD_PORT),2379)

.PHONY: sql
sql: ## a SQL database over the cluster, with a prompt (SQL_SERVER=server of TinySQL or TiDB 4.0, SQL_PORT=4000)
	@bash scripts/sql.sh

.PHONY: stop
stop: ## stop the cluster; the data stays
	@bash scripts/cluster.sh stop

.PHONY: clean-data
clean-data: ## remove the data of a stopped cluster
	@bash scripts/cluster.sh clean-data

.PHONY: build
build: setup-cluster ## compile the four programs into target/debug
	@bash scripts/build.sh

#### Learn with it: the lab

.PHONY: book
book: setup-book ## read the documentation as a book, in a browser
	@bash scripts/book.sh

.PHONY: book-build
book-build: setup-book ## make the book, in target/book, and do not open it
	@bash scripts/book.sh build

first_tools = test -e $(target)/quick/xtask || echo "    building the lab's tools, for the first time" >&2

test-project%: ## run the graded tests of one project, as in test-project1 (TEST=basic SEED=7 SEEDS=0..50 DRIVER=threads ENGINE=rocksdb)
	@bash scripts/setup.sh $(if $(filter rocksdb,$(ENGINE)),rocksdb)
	@$(first_tools)
	@$(if $(SEED),SEEDS=$(SEED)) $(xtask) test-project $* $(if $(TEST),--only $(TEST))

.PHONY: replay-test
replay-test: setup-rust ## run one graded test again, with the seed that failed, and show all that it prints (TEST=basic_2b SEED=7 SEEDS=0..9)
	@$(if $(SEED),SEEDS=$(SEED)) $(xtask) replay-test $(or $(TEST),$(error which one? make replay-test TEST=basic_2b SEEDS=7))

.PHONY: check-contract
check-contract: setup-rust ## see early whether your Raft does the same twice, panics, or forgets in a crash what it has promised (SEED=7)
	@cargo run -q -p test-raft --bin check-contract -- $(if $(SEED),--seed $(SEED))

.PHONY: playground
playground: setup-rust ## a cluster in your browser: cut links, crash stores, and go through what follows, forwards and back (PORT=8000)
	@bash scripts/playground.sh serve

.PHONY: blank
blank: setup-rust ## a copy of the tree without what students write in a project (PROJECT=3b OUT=folder, LATER=1: nor in later ones)
	@$(xtask) blank --project $(or $(PROJECT),$(error which one? make blank PROJECT=3b OUT=folder)) $(if $(LATER),--and-later) --out $(or $(OUT),$(error where to? make blank PROJECT=3b OUT=folder))

.PHONY: handout
handout: setup-rust ## the tree that students get: without the solution, and without what would tell it (OUT=folder)
	@$(xtask) handout --out $(or $(OUT),$(error where to? make handout OUT=folder))

.PHONY: grade
grade: setup-grading ## the points of what a student has written (SUBMISSION=folder OUT=folder PROJECTS=2aa,2ab SEEDS=5000..5010)
	@$(seeds_if_asked) $(xtask) grade $(or $(SUBMISSION),$(error whose? make grade SUBMISSION=folder OUT=folder)) $(if $(PROJECTS),--projects $(PROJECTS)) --out $(or $(OUT),$(error where to? make grade SUBMISSION=folder OUT=folder))

.PHONY: grade-class
grade-class: setup-grading ## the same for a folder with a folder for each student; goes on where it was interrupted (DIR=folder OUT=folder)
	@$(seeds_if_asked) $(xtask) grade --class $(or $(DIR),$(error which class? make grade-class DIR=folder OUT=folder)) $(if $(PROJECTS),--projects $(PROJECTS)) --out $(or $(OUT),$(error where to? make grade-class DIR=folder OUT=folder))

#### Test it

.PHONY: test
test: setup-rocksdb+fixtures ## run the unit tests, a slice of each simulator campaign and the core process tests (TEST=raftstore/stores::split)
	@bash scripts/test.sh "$${TEST:-}"

.PHONY: test-all
test-all: setup-rust ## run everything, for hours; or some parts (PARTS="simulation processes"); or list the parts (LIST=1)
	@$(xtask) test-all $(if $(LIST),--list,$(PARTS))

.PHONY: test-projects
test-projects: $(addprefix test-project,$(shell sed -n 's/^id = "\(.*\)"/\1/p' labs.toml)) ## run the graded tests of every project

.PHONY: test-playground
test-playground: setup-rust ## build the playground (target/playground-page/index.html), and click through it in Chromium
	@bash scripts/playground.sh test

.PHONY: test-clients
test-clients: setup-cluster+etcd-client ## run the official Go and Python clients, and etcd's Go and Rust clients, against a cluster (CHECKS="locks scans")
	@bash scripts/test-clients.sh $(CHECKS)

.PHONY: sim
sim: setup-rust ## run simulated clusters under faults (SEEDS=0..200)
	cargo run -p test-raftstore --bin sim -- --seeds $(SEEDS)

.PHONY: replay
replay: setup-rust ## run one simulated seed again, twice (SEED=7 ONLY=fault:3,... TRACE=file)
	cargo run -p test-raftstore --bin sim -- --replay $(or $(SEED),$(error which one? make replay SEED=7)) $(if $(ONLY),--only $(ONLY)) $(if $(TRACE),--trace $(TRACE))

.PHONY: shrink
shrink: setup-rust ## drop from a failing simulated seed all that it does not need to fail (SEED=7)
	cargo run -p test-raftstore --bin sim -- --shrink $(or $(SEED),$(error which one? make shrink SEED=7))

.PHONY: sim-txn
sim-txn: setup-rust ## run simulated clusters with transactions whose clients die in every phase (SEEDS=0..200)
	cargo run -p test-raftstore --bin sim -- --transactions --seeds $(SEEDS)

.PHONY: sim-scheduler
sim-scheduler: setup-rust ## run simulated clusters in which a store dies for long and the scheduler replaces it (SEEDS=0..200)
	cargo run -p test-raftstore --bin sim -- --self-running --seeds $(SEEDS)

.PHONY: sim-losses
sim-losses: setup-rust ## run simulated clusters that lose most of their stores for good and go on with what is left (SEEDS=0..200)
	cargo run -p test-raftstore --bin sim -- --most-are-lost --seeds $(SEEDS)

.PHONY: replay-txn
replay-txn: setup-rust ## run one seed with transactions again, twice (SEED=7 ONLY=fault:3,... TRACE=file)
	cargo run -p test-raftstore --bin sim -- --transactions --replay $(or $(SEED),$(error which one? make replay-txn SEED=7)) $(if $(ONLY),--only $(ONLY)) $(if $(TRACE),--trace $(TRACE))

.PHONY: crash-points
crash-points: setup-rust ## crash simulated stores at every change of their disks (SCENARIO=split), at one again (AT=split:1:17-after), or list them (AT=split:1)
	$(if $(SCENARIO),SCENARIO=$(SCENARIO)) $(if $(AT),AT=$(AT)) cargo test -q -p test-raftstore --test crash_at_every_write a_crash -- --nocapture

.PHONY: sim-raft
sim-raft: setup-rust ## run raft groups under faults (SEEDS=0..5000), or one seed again step by step (REPLAY=7)
	cargo run -p test-raft --bin sim-raft -- $(if $(REPLAY),--replay $(REPLAY) --trace,--seeds $(if $(filter file,$(origin SEEDS)),0..5000,$(SEEDS)))

.PHONY: check-raft
check-raft: setup-rust ## walk through every order of events of a small raft group
	cargo run -p test-raft --bin check-raft -- --terms 2 --wire 4 --states 1000000
	cargo run -p test-raft --bin check-raft -- --crashes 0 --wire 3
	cargo run -p test-raft --bin check-raft -- --terms 2 --crashes 0 --wire 3 --delays 1
	cargo run -p test-raft --bin check-raft -- --terms 2 --wire 3 --delays 1 --proposals 0
	cargo run -p test-raft --bin check-raft -- --terms 2 --wire 3 --changes 1 --states 1000000
	cargo run -p test-raft --bin check-raft -- --terms 2 --wire 3 --reads 1 --states 1000000
	cargo run -p test-raft --bin check-raft

.PHONY: interop
interop: setup-raft-peer ## run groups of raft-core and raft crate members under faults (SEEDS=0..200)
	cargo run --manifest-path tests/raft-peer/Cargo.toml --bin interop -- --seeds $(SEEDS)

.PHONY: interop-replay
interop-replay: setup-raft-peer ## run one seed of these again, twice, and print every event (SEED=7)
	cargo run --manifest-path tests/raft-peer/Cargo.toml --bin interop -- --replay $(or $(SEED),$(error which one? make interop-replay SEED=7))

.PHONY: test-crash
test-crash: build ## kill and restart real processes under load (ROUNDS=20)
	TINYKV_CRASH_ROUNDS=$(ROUNDS) TINYKV_BANK_KILLS=$(ROUNDS) cargo test --profile optimized --workspace --test processes -- --nocapture --test-threads 1 crash:: bank::

.PHONY: test-faults
test-faults: build ## what takes too long for every run: all kills, full disks, 100 hostile clients, 300 regions on the move, many strange messages (ROUNDS=15 CASES=20000)
	TINYKV_CRASH_ROUNDS=$(if $(filter file,$(origin ROUNDS)),15,$(ROUNDS)) TINYKV_BANK_KILLS=50 TINYKV_HOSTILE_CLIENTS=100 TINYKV_REGIONS=300 cargo test --profile optimized --workspace --test processes -- --nocapture --test-threads 1 $(FAULTS)
	TINYKV_FUZZ_CASES=$(CASES) cargo test --profile optimized --workspace -- decoders:: strangers::

.PHONY: mutants
mutants: setup-rust ## put known bugs into a copy of the tree and see that each is named by its rule (OF=test-raft BUGS="name ..." QUICK=1)
	$(xtask) mutants $(if $(OF),--of $(OF)) $(if $(QUICK),--quick) $(BUGS)

.PHONY: check-blanks
check-blanks: setup-rust ## see that without a project's pieces its graded tests fail, and no earlier ones (PROJECTS="2b 3b" EARLIER=2b,2c)
	@$(xtask) check-blanks $(PROJECTS) $(if $(EARLIER),--earlier $(EARLIER))

.PHONY: check-grading
check-grading: setup-grading ## see that a submission that loops, eats memory, reads the solution or writes elsewhere gets no points, and harms nothing
	@$(xtask) check-grading

.PHONY: check-plain
check-plain: setup-rust ## see that a second, plain solution of the lab passes the graded tests, or that they notice what people get wrong (PROJECTS="2b 3b" SEEDS=0..200 MISTAKES=1)
	@$(seeds_if_asked) $(xtask) check-plain $(if $(MISTAKES),--mistakes) $(PROJECTS)

.PHONY: check-api
check-api: ## check that the public Rust API of each release still exists
	@bash scripts/check-api.sh

.PHONY: check-msrv
check-msrv: setup-rocksdb ## check that the workspace compiles with the minimum Rust version of Cargo.toml
	@bash scripts/check-msrv.sh

#### Measure it

.PHONY: bench-etcd
bench-etcd: build ## compare with etcd on this machine (CLIENTS=1,16,64,256 SECONDS=4 REPEATS=3 OUT=folder for etcd.json)
	OUT=$(if $(OUT),$(abspath $(OUT))) cargo bench --profile optimized --workspace --bench etcd

.PHONY: bench-reads
bench-reads: build ## compare reads with an empty call, with reads that ask a quorum, and with etcd (CLIENTS=1,64 SECONDS=3 REPEATS=3)
	cargo bench --profile optimized --workspace --bench reads

.PHONY: bench-txn
bench-txn: build ## compare transactions with raw commands and with etcd (CLIENTS=1,64 SECONDS=3 REPEATS=3)
	cargo bench --profile optimized --workspace --bench txn

.PHONY: bench-client
bench-client: build ## compare the project's client with the tikv-client crate, and see it through splits and kills (PARTS=lookups,calls,turmoil CLIENTS=1,64,256 SECONDS=3 REPEATS=3)
	cargo bench --profile optimized --workspace --bench client

.PHONY: bench-changes
bench-changes: build ## what a change feed carries, and what it costs writers (SECONDS=0.5 REPEATS=50 CLIENTS=64 CHANGES=300000)
	cargo bench --profile optimized --workspace --bench changes

.PHONY: bench-sql
bench-sql: setup-rocksdb ## what a store's part of a query costs (ROWS=1000000)
	cargo bench --profile optimized --workspace --bench sql

.PHONY: bench-raftstore
bench-raftstore: build ## many regions in numbers (PARTS=simulated,regions,splits,snapshot REGIONS=1000 OUT=folder for raftstore.json)
	OUT=$(if $(OUT),$(abspath $(OUT))) cargo bench --profile optimized --workspace --bench raftstore

.PHONY: bench-scheduler
bench-scheduler: build ## a scheduler with many regions in numbers (REGIONS=100000,1000000)
	cargo bench --profile optimized --workspace --bench scheduler

.PHONY: bench-raft
bench-raft: setup-raft-peer ## compare raft-core with the `raft` crate (OUT=folder for raft.json)
	OUT=$(if $(OUT),$(abspath $(OUT))) cargo bench --manifest-path tests/raft-peer/Cargo.toml --bench raft -- --output-format bencher

.PHONY: soak
soak: build ## memory of the stores, idle and under load (SECONDS=600 OUT=folder)
	OUT=$(if $(OUT),$(abspath $(OUT))) cargo bench --profile optimized --workspace --bench soak

#### Change it

.PHONY: setup
setup: setup-cluster+raft-peer+fixtures ## install all that the targets here need (Debian, Ubuntu); each also installs what it needs itself

# setup-rust, or what scripts/setup.sh lists, joined by a plus sign.
setup-%:
	@bash scripts/setup.sh $(subst +, ,$(filter-out rust,$*))

.PHONY: lint
lint: setup-rocksdb+raft-peer ## check format, lints, docs, generated code and dependencies
	@bash scripts/lint.sh

.PHONY: fmt
fmt: ## format the code
	cargo fmt --all

.PHONY: proto
proto: setup-rust ## generate the protobuf code again
	cargo x proto

.PHONY: loc
loc: ## count the lines of each crate
	@bash scripts/loc.sh
