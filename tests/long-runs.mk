# The long tests and the benchmarks. The Makefile includes this file, and `make long-runs` lists them.

# === Simulation and fuzzing ===
.PHONY: sim mutants fuzz

sim: ## 10 000 simulated clusters with faults, 10 000 projects of mixed features, 10 000 single faults whose cause must be named, 2 000 groups of servers, 2 000 clusters each with data, copies, commits, priorities and snapshots, and 500 streams of commands; a seed is a bug report
	cargo run -p tests --bin sim -- --seeds 10000

mutants: ## break one rule of the engines at a time: the simulator must notice each
	@tests/mutants/run

fuzz: ## 10 000 000 fuzzed inputs for each parser; TARGET=dns for one, COUNT=1000000 for fewer
	@tests/scripts/fuzz $(TARGET)

# === Servers under faults ===
.PHONY: chaos known-bugs failover power-cuts rotation

chaos: ## 1 000 000 checked operations and an hour of faults, then every loss of servers; resumes; needs root
	@tests/scripts/chaos

known-bugs: ## put known bugs back, one at a time: a test must catch each; needs root
	@tests/known-bugs/run

failover: ## the leader of three servers is killed, paused and cut off, FAULTS=100 times in all, and more; needs root
	@tests/scripts/failover

power-cuts: ## servers lose their power CUTS=200 times under a writer, and are killed while they open; needs root and /dev/fuse
	WHERRY_CUTS=$(or $(CUTS),200) cargo test --workspace --test cluster power_cuts:: -- --nocapture

rotation: ## certificates of a minute replaced for MINUTES (60) under calls of every kind, none of which may fail
	@tests/scripts/rotation

# === The Docker tests of one topic at full length ===
.PHONY: network gateway hosts jobs copies sync-standby scaling errors stacks export discovery api console update-load builds

network: ## the network's tests at full length: 1 000 000 requests, 20 updates, 600 faults, 10 minutes without agents; needs root
	WHERRY_REQUESTS=1000000 WHERRY_UPDATES=20 WHERRY_FAULTS=200 WHERRY_AWAY_SECONDS=600 \
	  tests/scripts/test --profile long -E 'binary(docker) & test(/^network::/)'

gateway: ## the gateway's tests at full length: 1 000 000 requests, 20 updates, 10 000 000 fuzzed requests; needs root
	WHERRY_REQUESTS=1000000 WHERRY_UPDATES=20 WHERRY_CERTIFICATE_SECONDS=180 \
	  tests/scripts/test --profile long -E 'package(tests*) & test(/^(gateway|zone)::/)'
	WHERRY_FUZZ=10000000 cargo test --profile fuzz --locked -p gateway fuzz

hosts: ## hosts that are cut off, fenced, drained and replaced, at full length; needs root
	WHERRY_CUTS=20 WHERRY_SILENCES=50 WHERRY_FENCES=50 WHERRY_REPLACEMENTS=3 \
	  WHERRY_ENGINE_STOPS=5 WHERRY_SERVICES=20 WHERRY_UPDATES=20 WHERRY_KILLS=10 WHERRY_BAD_DAYS=1 \
	  tests/scripts/test --profile long -E 'binary(docker) & test(/^(hosts|tutorial)::/)'

jobs: ## 50 scheduled times with leaders killed, and 1 000 in each of 60 simulated clusters; needs root
	WHERRY_TIMES=50 WHERRY_SEEDS=60 tests/scripts/test --profile long -E 'test(/^jobs(_sim)?::/) & package(tests*)'

copies: ## 100 standby copies of 1 GiB of PostgreSQL under load, its move and failover, 30 kills, slow faults; needs root
	WHERRY_COPIES=100 WHERRY_PGBENCH_SCALE=70 WHERRY_KILLS=30 WHERRY_SLOW_FAULTS=1 WHERRY_LIBRARY_THOUSANDS=400 WHERRY_MOMENTS=20 \
	  tests/scripts/test --profile long --test-threads 1 -E 'binary(docker) & test(/^copies::/)'

sync-standby: ## FAULTS=100 lost hosts under a synchronous standby, and planned work, on each of VERSIONS="15 18" of PostgreSQL; needs root
	for version in $(or $(VERSIONS),15 18); do WHERRY_POSTGRES=$$version WHERRY_FAULTS=$(or $(FAULTS),100) \
	  tests/scripts/test --profile long --test-threads 1 -E 'binary(docker) & test(/^sync_standby::(faults|planned_work)::/)' || exit; done

scaling: ## autoscaling, sleep and canaries on three hosts with their times, and 20 000 simulated releases; needs root
	WHERRY_RELEASES=10000 WHERRY_SEEDS=400 \
	  tests/scripts/test --profile long --test-threads 1 -E 'test(/^scaling(_sim)?::/) & package(tests*)'

errors: ## 200 simulated weeks of ordinary traffic with deploys, each followed by a path that breaks, and 1 000 simulated outages
	WHERRY_WEEKS=200 WHERRY_SEEDS=200 cargo test --workspace --test simulation errors_sim:: -- --nocapture

stacks: ## clustered software on three hosts loses one; STACKS="redis postgres rabbitmq nats"; needs root
	WHERRY_STACKS="$(or $(STACKS),redis postgres rabbitmq nats)" tests/scripts/test --profile long -E 'test(clustered_software)'

export: ## 1 000 000 log lines through ten minutes without their receiver, and the agent's throughput; needs root
	WHERRY_LINES=1000000 WHERRY_OUTAGE_SECONDS=600 \
	  tests/scripts/test --profile long --test-threads 1 -E 'binary(docker) & test(/^(export|traces)::/)'

discovery: ## real clients of Consul, Eureka and Cloud Map, with answers compared to the real Consul's; needs root
	WHERRY_REAL_CONSUL=1 tests/scripts/test --profile long -E 'binary(docker) & test(/^discovery::/)'

api: ## 100 000 requests made from the OpenAPI description, schemathesis, and a generated client; needs root
	WHERRY_REQUESTS=100000 WHERRY_API_TOOLS=1 tests/scripts/test --profile long -E 'binary(docker) & test(/^api::/)'

console: ## the web console's size, delay and memory, and its work under 1 000 log lines a second and 5 000 tasks; needs root
	WHERRY_CONSOLE_FIGURES=1 tests/scripts/test --profile long -E 'binary(docker) & test(/^console::/)'

builds: ## CONTEXTS (200) generated build contexts for each of two engines, compared with Docker Compose's images, and steps that are silent for 11 minutes; needs root
	WHERRY_CONTEXTS=$(or $(CONTEXTS),200) WHERRY_SILENT_SECONDS=660 \
	  tests/scripts/test --profile long -E 'binary(docker) & test(/^shipping::(as_compose|builds)::/)'

update-load: ## 20 updates of 4 replicas under load, 200 000 requests, none of which may fail; prints the figures
	@tests/scripts/update-load

# === Whole machines ===
.PHONY: dist-check machines upgrade-check clean-check leftovers-before leftovers-after

dist-check: ## the install script, the tutorial and Git sources, with the static program of `make dist`; needs root
	@tests/scripts/dist-check

machines: ## two virtual servers with systemd: set-up over SSH, copies, reboots, power cuts, an upgrade from 0.2.0; needs root
	@tests/machines/run $(STEPS)

upgrade-check: ## does today's build take over from an earlier one without restarting a container? builds both
	@tests/scripts/upgrade-check

clean-check: ## does the test suite leave the machine as it was?
	@tests/scripts/leftovers before
	@$(MAKE) --no-print-directory test-all
	@tests/scripts/leftovers after

leftovers-before: ## note the state of this machine
	@tests/scripts/leftovers before

leftovers-after: ## compare it with what was noted; fails if something was left
	@tests/scripts/leftovers after

# === Measurements ===
.PHONY: figures bench sync-standby-bench gateway-bench log-search-bench paths-bench tracing-bench

figures: ## the figures of docs/measured.md, on a release build; SECTIONS="peers memory" for some; needs root
	@tests/scripts/figures $(SECTIONS)

bench: ## measure, each figure beside what it is judged by; PARTS="api engine scale fleet streams log flood writes restart replicas names network rules routes calls awake shipping idle hosts peers"
	@tests/scripts/bench $(PARTS)

sync-standby-bench: ## pgbench with a synchronous standby, as a ratio to a pair that is set up by hand; VERSION=18 for that PostgreSQL; needs root
	WHERRY_POSTGRES=$(or $(VERSION),15) WHERRY_PGBENCH_SECONDS=10 \
	  tests/scripts/test --profile long -E 'binary(docker) & test(/^sync_standby::throughput::/)'

gateway-bench: ## the gateway beside nginx, HAProxy and Caddy; needs root, those three and wrk
	cargo build --profile dist --locked -p gateway --example standalone
	tests/gateway-bench $(or $(CARGO_TARGET_DIR),target)/dist/examples/standalone

paths-bench: ## the gateway with and without counting by path, and its memory under a million paths; needs root and wrk
	cargo build --profile dist --locked -p gateway --example standalone
	tests/gateway-bench --paths $(or $(CARGO_TARGET_DIR),target)/dist/examples/standalone

log-search-bench: ## a search in 1 GiB of archived logs, beside zstdgrep
	cargo run --profile dist --locked -p agent-archive --example search

tracing-bench: ## the gateway with and without tracing; needs root and wrk
	cargo build --profile dist --locked -p gateway --example standalone
	tests/gateway-bench --tracing $(or $(CARGO_TARGET_DIR),target)/dist/examples/standalone
