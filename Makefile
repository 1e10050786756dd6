# Plain `make` lists the targets.

CARGO ?= cargo
SEEDS ?= 200
TIME ?= 60
NODES ?= 1
WORKLOAD ?= all
NEMESIS ?= all
PREVIOUS ?= HEAD~1
# `make test` collects its reruns here and prints them last.
RERUN_LOG = data/reruns.txt
# `make help` lists these targets first.
DAILY = dev cluster test bt fmt clippy lint-scripts ci docs docs-reference proto build
# Local runs use the `try` profile, which builds quickly. Set PROFILE=release for optimized programs.
TRY = $(or $(PROFILE),try)

.DEFAULT_GOAL := help
.PHONY: help dev gfr db-migrate start d-start check cluster build repo-check test bt doc-tests proto proto-check books distance access prices litellm list-prices budgets batches market week move month fuzz jepsen jepsen-previous jepsen-self-test jepsen-short agents clouds converse conformance mcp-conformance frameworks kinds names models-check replicas qualify upgrade-check soak soak-load bench-overload sim-replicas sim-groups sdk services containers dist dist-check image docs docs-reference screenshots fmt fmt-check clippy clippy-sabotage lint-scripts deny sim bench bench-compare bench-disk bench-mcp bench-rivals bench-company bench-console bench-preview bench-cluster bench-distance bench-logs bench-reports bench-stats stats-load growth growth-short admin-golden admin-client monitoring backup-alerts tracing manifests ci clean console-check console-short

help: ## List the targets
	@awk -F ':.*## ' -v daily='$(DAILY)' ' \
		/^[a-z-]+:.*## / { line[$$1] = sprintf("  make %-16s %s", $$1, $$2); order[++count] = $$1 } \
		END { \
			print "Daily targets:"; n = split(daily, names, " "); \
			for (i = 1; i <= n; i++) { print line[names[i]]; delete line[names[i]] } \
			print ""; print "Other targets:"; \
			for (i = 1; i <= count; i++) if (order[i] in line) print line[order[i]] \
		}' $(MAKEFILE_LIST)

dev: ## Run one node on loopback, with no other services
	$(CARGO) run --profile $(TRY) -- dev

gfr: ## Rebuild the gateway and restart it in the background
	$(CARGO) build --profile $(TRY)
	@BIN="$${BIN:-target/$(TRY)}" sh config/dev/restart.sh

db-migrate: ## Migrate the database of ENV (default: dev)
	$(CARGO) run --profile $(TRY) -- migrate --env $(or $(ENV),dev)

start: ## Run a marketplace on loopback, with no other services
	$(CARGO) run --profile $(TRY) -p tokligence-marketplace -- dev

d-start: ## Run a marketplace and its database in containers, and print where its admin key is
	@sh config/dev/marketplace.sh

check: ## Check the health of the local gateway and marketplace
	@sh config/dev/check.sh

cluster: ## Run a three-node cluster on loopback
	$(CARGO) build --profile $(TRY)
	@BIN="$${BIN:-target/$(TRY)}" sh config/cluster/up.sh

build: ## Build all binaries with optimizations
	$(CARGO) build --workspace --release

repo-check: ## Check the layers, conventions and links, without building the gateway
	$(CARGO) test --quiet -p tokligence-repository-checks

test: services ## Install missing services, then run all tests
	@$(MAKE) --no-print-directory repo-check
	@mkdir -p data && : >$(RERUN_LOG)
	@CARGO="$(CARGO)" RERUN_LOG=$(RERUN_LOG) sh tests/run.sh
	@$(MAKE) --no-print-directory admin-golden growth-short
	@RERUN_LOG=$(RERUN_LOG) $(MAKE) --no-print-directory jepsen-short
	@cat $(RERUN_LOG)

bt: ## Run only the Rust tests, with the services that are already installed
	$(CARGO) test --workspace

doc-tests: ## Run the examples in doc comments, which nextest does not run
	$(CARGO) test --workspace --doc

proto: ## Generate proto/src/messages from proto/proto
	$(CARGO) run --quiet --locked --manifest-path proto/generate/Cargo.toml

proto-check: ## Check that the generated Protobuf code is up to date
	$(CARGO) run --quiet --locked --manifest-path proto/generate/Cargo.toml -- --check

books: services ## Check the usage records of REQUESTS (10000) requests while nodes are killed and the database restarts
	BOOKS_REQUESTS=$(or $(REQUESTS),10000) $(CARGO) test --workspace --test it -- usage_durability::each_acked_response --nocapture

distance: services ## Send traffic to providers 150 and 400 ms away, over HTTP/1.1 and HTTP/2, directly and through a proxy
	ALL_DISTANCES=1 $(CARGO) test --workspace --test it -- distant_providers::distant_providers --nocapture

access: services ## Try random actions by all roles on three nodes, with PostgreSQL and Redis outages, for RUNS (30) seeds
	ACCESS_SEEDS=$(or $(RUNS),30) $(CARGO) test --workspace --test it -- access::sequences --nocapture

prices: ## Price over 300 combinations of model and usage, and compare the charges with LiteLLM and genai-prices
	@CARGO="$(CARGO)" sh tests/prices/run.sh

litellm: ## Compare the importer's upstream URLs, limits and reset times with those of LiteLLM itself (needs pip)
	@CARGO="$(CARGO)" sh tests/litellm/run.sh

list-prices: ## Regenerate the built-in list prices from LiteLLM's current catalog. Run `make prices` afterwards
	@CARGO="$(CARGO)" sh tests/prices/run.sh generate

budgets: ## Send random mixes of tools and media under budgets, for RUNS (200) seeds
	BUDGET_SEEDS=$(or $(RUNS),200) $(CARGO) test --workspace --test it -- billing::overshoot --nocapture

batches: services ## Run a batch of REQUESTS (20000) lines under varying interactive traffic, killing each of three nodes
	BATCH_LINES=$(or $(REQUESTS),20000) $(CARGO) test --workspace --test it -- batches::nodes::each_line --nocapture

market: ## Buy ANSWERS (1000) responses through a marketplace while each process is killed, and print the accounts
	MARKET_ANSWERS=$(or $(ANSWERS),1000) $(CARGO) test --workspace --test it --test program -- market::every_response_is_recorded --nocapture

week: services ## Inject each fault into a busy cluster and print what `doctor` reports (e.g. ONLY="PostgreSQL,leader")
	WEEK=1 $(CARGO) test --workspace --test it -- week:: --nocapture

move: services ## Move ROWS (1000000) usage records and PEOPLE (10000) users to another database under traffic
	MOVE_ROWS=$(or $(ROWS),1000000) MOVE_PEOPLE=$(or $(PEOPLE),10000) $(CARGO) test --workspace --test it -- three_nodes_switch_databases --nocapture

month: services ## Simulate DAYS (30) busy days on three nodes. Fails if memory, disk, open files or latency grow
	DAYS=$(or $(DAYS),30) $(CARGO) test --workspace --test it -- soak:: --nocapture

fuzz: ## Fuzz the API format parsers for TIME seconds in total (e.g. ONLY=requests/chat)
	@CARGO="$(CARGO)" TIME=$(TIME) ONLY="$(ONLY)" sh tests/fuzz/run.sh

jepsen: ## Inject faults and check the histories. For the options, see jepsen/README.md
	@# Only the test build supports clock faults.
	$(if $(CLOCKS),$(CARGO) build --release -p tokligence-node --features sabotage && \
		cp target/release/gatewayd target/release/gatewayd-sabotage)
	$(CARGO) build --release -p tokligence-node -p tokligence-test-support -p tokligence-jepsen
	target/release/tokligence-jepsen run --nodes $(NODES) --time $(TIME) $(if $(SEED),--seed $(SEED)) \
		--workload '$(WORKLOAD)' --nemesis '$(NEMESIS)' $(if $(DISTANCE),--distance '$(DISTANCE)') $(if $(TLS),--tls) \
		$(if $(OUT),--out $(OUT)) $(if $(CLOCKS),--test-build)

jepsen-self-test: ## Check that the fault-injection suite detects deliberately broken gateways (ONLY=name)
	$(CARGO) build -p tokligence-node --features sabotage
	cp "$${CARGO_TARGET_DIR:-target}/debug/gatewayd" "$${CARGO_TARGET_DIR:-target}/debug/gatewayd-sabotage"
	$(CARGO) build -p tokligence-node -p tokligence-test-support -p tokligence-jepsen
	"$${CARGO_TARGET_DIR:-target}/debug/tokligence-jepsen" self-test $(if $(ONLY),--only $(ONLY))

# This is not a cargo test, because it needs both cores and the programs of several packages, which `cargo test` builds. The three
# nemesis groups run in parallel. On a slow machine, the run continues beyond 55 seconds until each nemesis has run once.
# Priority order has its own run: a single node that restarts every few seconds rarely has a full queue.
# Throughput also has its own run: it needs pauses between faults, and all workloads together overload an unoptimized node.
jepsen-short:
	$(CARGO) test --workspace --no-run
	sh jepsen/ci.sh --time 55 --seed 6 --workload all-except:priority,contended \
		--nemesis 'kill,kill-opening,term,pause-long,power-loss,disk-full+redis-pause,redis-kill,postgres-kill,upstream-flaps+distance'
	sh jepsen/ci.sh --time 30 --seed 6 --workload contended --nemesis kill-opening
	sh jepsen/ci.sh --time 25 --seed 6 --nodes 3 --tls --workload priority --nemesis kill-leader,isolate,distance

jepsen-previous: ## Build the commit PREVIOUS for NEMESIS=upgrade
	git worktree prune && rm -rf data/jepsen/previous && git worktree add --detach data/jepsen/previous $(PREVIOUS)
	CARGO_TARGET_DIR=$(abspath target) $(CARGO) build --release -p tokligence-node --manifest-path data/jepsen/previous/Cargo.toml
	cp target/release/gatewayd target/release/gatewayd-previous
	git worktree remove --force data/jepsen/previous
	@# Both commits share the target folder, so cargo would otherwise reuse the other commit's build output.
	git ls-files '*.rs' | xargs touch

agents: ## Test Claude Code, Codex, Gemini CLI and Copilot CLI against strict mock providers (needs npm)
	@CARGO="$(CARGO)" sh tests/agents/run.sh

clouds: ## Test AWS credentials, S3 and request signatures against moto and botocore (needs pip)
	@CARGO="$(CARGO)" sh tests/clouds/run.sh

converse: ## Test Bedrock Converse against botocore's service model, the SDKs and Claude Code (needs pip and npm)
	@CARGO="$(CARGO)" sh tests/converse/run.sh

conformance: ## Validate responses against the vendors' schemas and run the Open Responses suite (see CONTRIBUTING.md)
	@CARGO="$(CARGO)" sh tests/conformance/run.sh

mcp-conformance: ## Run the official MCP conformance suite directly and through the gateway (needs Node.js 22)
	@CARGO="$(CARGO)" sh tests/mcp/run.sh

frameworks: ## Test LangChain, the Vercel AI SDK and other client libraries against strict mock providers (ONLY=name)
	@CARGO="$(CARGO)" ONLY="$(ONLY)" sh tests/frameworks/run.sh

kinds: ## Test images, speech and reranking with the official SDKs, Open WebUI and small real models (needs uv)
	@CARGO="$(CARGO)" sh tests/kinds/run.sh

names: ## Lint and test tokligence-names with its real model (needs the model hub)
	@$(MAKE) --no-print-directory -C services/name-finder check

models-check: ## Compare the context and output limits in models.toml with LiteLLM's current catalog (needs pip)
	rm -rf target/models-check
	python3 -m pip install --quiet --disable-pip-version-check --no-deps --no-compile --only-binary :all: --target target/models-check litellm
	$(CARGO) run --quiet -p tokligence-dialects --example model_limits -- target/models-check/litellm/model_prices_and_context_window_backup.json

replicas: ## Test three nodes in front of two llama.cpp servers
	@CARGO="$(CARGO)" sh tests/replicas/run.sh

qualify: ## Run every feature on three nodes for MINUTES (60) with faults, and check the results (SEED, RATE, BIN)
	@CARGO="$(CARGO)" BIN="$(BIN)" sh tests/qualify/run.sh --minutes $(or $(MINUTES),60) $(if $(SEED),--seed $(SEED)) \
		$(if $(RATE),--rate $(RATE)) $(ARGS)

upgrade-check: services ## Upgrade a cluster of the previous release under traffic, and restore each release's backup (PREVIOUS_BIN, BIN)
	@CARGO="$(CARGO)" PREVIOUS_BIN="$(PREVIOUS_BIN)" BIN="$(BIN)" sh tests/upgrade/run.sh

soak: ## Serve SDK traffic for MINUTES (30) with realistic latency, killing the leader twice (BIN=prebuilt binaries)
	@CARGO="$(CARGO)" MINUTES="$(MINUTES)" BIN="$(BIN)" sh tests/soak/run.sh

soak-load: ## Run chats, streams, batches and admin changes for MINUTES (60). Fails if memory, files or latency grow
	@CARGO="$(CARGO)" sh tests/overload/run.sh soak --minutes $(or $(MINUTES),60)

bench-overload: ## Flood one node, then three, with 64 to 10,000 connections (needs wrk; ARGS=--help lists the options)
	@CARGO="$(CARGO)" sh tests/overload/run.sh table $(ARGS)

sim-replicas: ## Compare replica placement with four other routers on TRACES (5) simulated traces
	TRACES=$(or $(TRACES),5) $(CARGO) test --workspace --test replicas -- --test-threads 1

sim-groups: ## Simulate the capacity of one leader, and the gain and cost of several Raft groups
	$(CARGO) test -p tokligence-ledger --test groups -- --test-threads 1 --nocapture

sdk: ## Test the official OpenAI, Anthropic and Google Python SDKs (needs pip)
	@CARGO="$(CARGO)" sh tests/sdk/run.sh

dist: ## Build the wheel, tarball, .deb and SBOM in target/packages (PROFILE=release builds sooner; BIN=prebuilt programs)
	@CARGO="$(CARGO)" deploy/package/build.sh

dist-check: ## Time each package from installation to first use (needs root and debootstrap; ARGS=--help lists the options)
	@CARGO="$(CARGO)" python3 -B deploy/package/check.py $(ARGS)

image: ## Build and smoke-test the gateway and marketplace container images
	@python3 tests/containers/image.py

containers: ## Run docker-compose.yml and the Kubernetes pods
	@python3 tests/containers/compose.py
	@python3 tests/containers/pods.py

services: ## Install the programs that the tests need (asks before it uses sudo)
	@sh tests/install-services.sh

docs: ## Build the manual as a searchable site in target/docs (needs mdbook)
	@command -v mdbook >/dev/null || { echo "This needs mdBook. Install it with: cargo install mdbook" >&2; exit 2; }
	mdbook build docs

docs-reference: ## Regenerate the manual's reference pages from the code
	UPDATE_DOCS=1 $(CARGO) test --workspace --lib --bins --test it -- reference the_manuals_table

screenshots: ## Retake the manual's screenshots of the console (needs npm and Chromium)
	@CARGO="$(CARGO)" ONLY='^manual-' OUT=target/screenshots sh tests/console/run.sh
	for name in overview logs model; do cp target/screenshots/manual-$$name-light.png docs/images/$$name.png; done

# Uses the programs that `make test` has built.
console-short:
	@BIN="$${CARGO_TARGET_DIR:-target}/debug" ONLY='task: |role: ' sh tests/console/run.sh

console-check: ## Screenshot every console page and check it with axe-core (needs npm and Chromium; ONLY=regex)
	@CARGO="$(CARGO)" sh tests/console/run.sh

fmt: ## Format the code
	$(CARGO) fmt --all
	cd services/name-finder && $(CARGO) fmt

fmt-check: ## Check the formatting
	$(CARGO) fmt --all --check
	cd services/name-finder && $(CARGO) fmt --check

clippy: ## Lint the Rust code
	$(CARGO) clippy --workspace --all-targets -- -D warnings
	cd services/name-finder && $(CARGO) clippy --locked --all-targets -- -D warnings

.PHONY: macos-check smoke
macos-check: ## Type-check and lint both programs for macOS, on Linux (needs pip and `rustup target add aarch64-apple-darwin`)
	@sh tests/macos/check.sh

smoke: ## Try a dev node, the CLI and the console. Unlike `make test`, this also runs on macOS
	$(CARGO) build --profile $(TRY)
	@BIN="$${BIN:-target/$(TRY)}" sh tests/macos/smoke.sh

clippy-sabotage: ## Lint the deliberate defects that `make jepsen-self-test` enables
	$(CARGO) clippy -p tokligence-node --features sabotage -- -D warnings

lint-scripts: ## Lint the Python, shell and JavaScript files
	@sh tests/lint/run.sh

deny: ## Check dependency bans, licenses and sources (ADVISORIES=1 also downloads and checks security advisories)
	@sh tests/lint/dependencies.sh bans licenses sources $(if $(ADVISORIES),advisories)

# The simulator is a test module of the ledger crate, so only that crate needs to be built.
sim: ## Simulate the cluster with SEEDS (200) seeds, starting at SEED
	SEEDS=$(SEEDS) $(CARGO) test --release -p tokligence-ledger --lib sim -- --nocapture

bench: ## Compare the gateway with a bare proxy and nginx (BENCH_PROFILE=release skips the package optimizations)
	$(CARGO) bench -p tokligence-ledger --bench admission
	$(CARGO) bench -p tokligence-ledger --bench quotas
	$(CARGO) bench -p tokligence-store --bench keys
	bash tests/bench/run.sh
	bash tests/bench/leader.sh
	bash tests/bench/scheduling.sh
	bash tests/bench/translate.sh
	bash tests/bench/quotas.sh
	bash tests/bench/tokens.sh
	bash tests/bench/recording.sh

bench-compare: ## Compare CPU per request with the build in BENCH_BASE_BIN, and measure capture and traces (needs wrk)
	@ONLY="$(ONLY)" bash tests/bench/compare.sh

.PHONY: cost-check cost-record
cost-check: ## Fail if a request takes over 5% more instructions or allocations than its baseline (needs valgrind)
	@$(CARGO) test --workspace --no-run --quiet
	@python3 -B tests/bench/cost.py --bin "$${CARGO_TARGET_DIR:-target}/debug" $(ARGS)

cost-record: ## Record new baselines for `make cost-check`
	@$(MAKE) --no-print-directory cost-check ARGS=--record

bench-disk: ## Measure the disk space per request
	@bash tests/bench/disk.sh

bench-mcp: ## Measure the latency and CPU time added to an MCP tool call (needs wrk; RIVAL=litellm adds LiteLLM)
	@RIVAL="$(RIVAL)" bash tests/bench/mcp.sh

bench-rivals: ## Compare the gateway with LiteLLM, Portkey and agentgateway (AGENTGATEWAY=path; ARGS=--help lists the options)
	@bash tests/bench/rivals.sh $(ARGS)

bench-company: ## Measure reports over a million requests, and 100,000 end users on one key (ONLY=year or people)
	@ONLY="$(ONLY)" bash tests/bench/company.sh

bench-console: ## Time every console page with a million requests and 10,000 keys (DATA=dir keeps the data; ONLY=regex)
	@ONLY="$(ONLY)" DATA="$(DATA)" bash tests/bench/console.sh

bench-preview: ## Compare previews with real runs, and store 100 million decisions (needs BENCH_TRACE=file; ONLY=previews or decisions)
	@[ -n "$(BENCH_BIN)" ] || $(CARGO) build --release
	@for part in $(or $(ONLY),previews decisions); do python3 -B tests/bench/$$part.py || exit 1; done

bench-cluster: ## Measure key limits on three nodes, then compare with one node unless BENCH_SHORT=1 (BENCH_TRACE=file adds a replay)
	bash tests/bench/limits.sh
	PROVIDER_AIMS=1 EXACT_AIMS=1 $(CARGO) test --workspace --test it -- provider_limits exact_rate_limit:: --test-threads 1 --nocapture
	@[ -n "$(BENCH_SHORT)" ] || $(CARGO) bench -p tokligence-api --bench pairs
	@[ -n "$(BENCH_SHORT)" ] || bash tests/bench/cluster.sh

bench-distance: ## Measure decision time, usable concurrency and failover with nodes up to 150 ms apart
	DISTANCE_AIMS=1 $(CARGO) test --workspace --test it -- cluster_distance::benchmark --nocapture

bench-logs: services ## Measure searches of REQUESTS (10000000) logged requests in SQLite and PostgreSQL (needs 5 GB in TMPDIR)
	LOG_REQUESTS=$(or $(REQUESTS),10000000) ONLY="$(ONLY)" $(CARGO) test --profile queries -p tokligence-store --lib -- \
		log_search::tests::benchmark --nocapture

bench-reports: services ## Measure monthly reports over ROWS (10000000) records in SQLite and PostgreSQL (needs 15 GB in TMPDIR)
	REPORT_ROWS=$(or $(ROWS),10000000) $(CARGO) test --config 'profile.dev.package.libsqlite3-sys.opt-level=3' -p tokligence-store --lib -- \
		usage::tests::volume --nocapture

bench-stats: services ## Measure statistics queries over REQUESTS (10000000) of KEYS (1000) in DAYS (30), in SQLite and PostgreSQL
	STATS_REQUESTS=$(or $(REQUESTS),10000000) STATS_KEYS=$(or $(KEYS),1000) STATS_DAYS=$(or $(DAYS),30) ONLY="$(ONLY)" \
		$(CARGO) test --profile queries -p tokligence-store --lib -- usage::stats::tests::volume --nocapture

stats-load: ## Compare `gateway stats` with a load generator while a provider fails 25% and is slow for MINUTES (10)
	STATS_SLOW_SECONDS=$$((60 * $(or $(MINUTES),10))) $(CARGO) test --workspace --test it -- stats::load --nocapture

growth: ## Measure how costs scale at 10 and 100 times the input size (ONLY="name ...", SMALL=1)
	@CARGO="$(CARGO)" ONLY="$(ONLY)" SMALL="$(SMALL)" sh tests/growth/run.sh

# Runs a few cases of `make growth` with the programs that `cargo test` has built.
growth-short:
	@BIN="$${CARGO_TARGET_DIR:-target}/debug" SMALL=1 ONLY="Gemini last name" sh tests/growth/run.sh

admin-golden: ## Compare admin API and CLI responses with tests/golden/admin (ARGS=--help lists the options)
	@$(CARGO) test --workspace --no-run --quiet
	@python3 -B tests/admin-api/golden.py --bin "$${CARGO_TARGET_DIR:-target}/debug" $(ARGS)

admin-client: ## Generate a Python client from the OpenAPI document, and manage a node with it (needs pip)
	@CARGO="$(CARGO)" sh tests/admin-api/generated-client.sh

monitoring: ## Run the dashboard and alert queries against three busy nodes (needs prometheus and promtool)
	@command -v prometheus >/dev/null && command -v promtool >/dev/null || { \
		echo "make monitoring needs prometheus and promtool in PATH (Debian: the package prometheus)"; exit 1; }
	$(CARGO) build -p tokligence-node
	python3 deploy/monitoring/check.py --bin "$${CARGO_TARGET_DIR:-target}/debug"

backup-alerts: ## Miss a scheduled backup, and wait for its alert and the resolution (about two minutes)
	BACKUP_ALERTS=1 $(CARGO) test --workspace --test it -- a_missed_backup_is_reported

tracing: ## Send traces to Arize Phoenix in both OTLP encodings, and check what it stored (needs pip)
	@CARGO="$(CARGO)" sh tests/tracing/run.sh

manifests: ## Generate deploy/kubernetes/gateway.yaml from the Helm chart, and validate both (needs pip)
	@dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && python3 -m venv "$$dir" && \
		"$$dir/bin/pip" install --quiet --disable-pip-version-check helm-python-sdk kubernetes-validate pyyaml && \
		"$$dir/bin/python" deploy/kubernetes/render.py

.PHONY: kubernetes
kubernetes: ## Install the Helm chart on a real API server and discover replicas (see tests/kubernetes/run.sh)
	@CARGO="$(CARGO)" sh tests/kubernetes/run.sh

ci: ## Run everything that CI runs
	./.ci/run

clean: ## Remove build output, but keep data/
	$(CARGO) clean
