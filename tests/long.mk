# Long test suites, benchmarks and experiments. The Makefile includes this file, and `make help-all` lists its targets.

SEEDS ?= 200
TIME ?= 60
NODES ?= 1
WORKLOAD ?= all
NEMESIS ?= all
PREVIOUS ?= HEAD~1

.PHONY: test-long slow-tests jepsen-load bench-timing console-short growth-short \
	books distance access prices litellm budgets batches market week move month fuzz jepsen jepsen-self-test \
	jepsen-previous agents rollout clouds converse conformance mcp-conformance mcp-sign-in frameworks kinds names models-check ollama real-servers replicas \
	qualify upgrade-check soak soak-load bench-overload sim-replicas sim-groups sdk dist-check containers \
	console-check clippy-sabotage sim bench bench-compare bench-disk bench-mcp bench-rivals bench-company \
	bench-console bench-preview bench-cluster bench-parents bench-distance bench-logs bench-reports bench-stats stats-load growth \
	admin-client monitoring backup-alerts tracing kubernetes scim

# The suites of `make test-long`. CONTRIBUTING.md lists their areas, and the suites that need more than these tools.
LONG = slow-tests doc-tests sim access budgets books distance month jepsen-load growth-short console-check sdk agents \
	rollout frameworks clouds converse mcp-conformance mcp-sign-in ollama real-servers admin-client prices models-check litellm tracing scim

test-long: services ## Run the long suites, which takes hours (needs pip, micromamba and Node.js 22)
	@$(MAKE) --no-print-directory --keep-going --jobs 1 $(LONG)

slow-tests: services ## Run the Rust tests that are marked as long (ONLY=text selects those with this text in their name)
	@CARGO="$(CARGO)" sh tests/run.sh --run-ignored only --filterset 'not test(::benchmark_)' $(ONLY)

# Priority order has its own run: a single node that restarts every few seconds rarely has a full queue.
# Throughput also has its own run: it needs pauses between faults, and all workloads together overload an unoptimized node.
jepsen-load: test-programs ## Inject faults while limits are contended, and while requests of several priorities wait
	$(call short_jepsen,--time 30 --workload contended --nemesis kill-opening)
	$(call short_jepsen,--time 25 --nodes 3 --tls --workload priority --nemesis 'kill-leader$(COMMA)isolate$(COMMA)distance')

console-short: test-programs ## Do each role's tasks in the console, in a browser (needs npm and Chromium)
	@BIN="$(PROGRAMS)" ONLY='task: |role: ' sh tests/console/run.sh

growth-short: test-programs ## Run a few small cases of `make growth`
	@BIN="$(PROGRAMS)" SMALL=1 ONLY="Gemini last name" sh tests/growth/run.sh

# The benchmarks are the tests named `benchmark_*`, and the integration tests of the modules that have a speed aim.
bench-timing: export SPEED_AIMS = 1
bench-timing: AIMED = $(shell cd tests/it && grep -l speed_aim *.rs | sed 's/\.rs$$//' | paste -sd '|')
bench-timing: services jepsen-load ## Check the timing bounds that the tests do not enforce. Run it on an idle machine
	@CARGO="$(CARGO)" sh tests/run.sh --run-ignored all --test-threads 1 \
		--filterset 'test(::benchmark_) | (binary(it) & test(/^($(AIMED))::/))'

books: services ## Check the usage records of REQUESTS (10000) requests while nodes are killed and the database restarts
	BOOKS_REQUESTS=$(or $(REQUESTS),10000) $(CARGO) test --workspace --test it -- --include-ignored usage_durability::each_acked_response --nocapture

distance: services ## Send traffic to providers 150 and 400 ms away, over HTTP/1.1 and HTTP/2, directly and through a proxy
	ALL_DISTANCES=1 $(CARGO) test --workspace --test it -- --include-ignored distant_providers::distant_providers --nocapture

access: services ## Try random actions by all roles on three nodes, with PostgreSQL and Redis outages, for RUNS (30) seeds
	ACCESS_SEEDS=$(or $(RUNS),30) $(CARGO) test --workspace --test it -- --include-ignored access::sequences access::random_policies --nocapture

scim: ## Run the SCIM conformance suites scim2-tester and scim-sanity against a node (needs pip; BIN=prebuilt binaries)
	@CARGO="$(CARGO)" BIN="$(BIN)" sh tests/scim/run.sh

prices: ## Price over 300 combinations of model and usage, and compare the charges with LiteLLM and genai-prices
	@CARGO="$(CARGO)" sh tests/prices/run.sh

litellm: ## Compare the importer's upstream URLs, limits and reset times with those of LiteLLM itself (needs pip)
	@CARGO="$(CARGO)" sh tests/litellm/run.sh

budgets: ## Send random mixes of tools and media under budgets, for RUNS (200) seeds
	BUDGET_SEEDS=$(or $(RUNS),200) $(CARGO) test --workspace --test it -- --include-ignored overshoot:: --nocapture

batches: services ## Run a batch of REQUESTS (20000) lines under varying interactive traffic, killing each of three nodes
	BATCH_LINES=$(or $(REQUESTS),20000) $(CARGO) test --workspace --test it -- --include-ignored batches::nodes::each_line --nocapture

market: ## Buy ANSWERS (1000) responses through a marketplace while each process is killed, and print the accounts
	MARKET_ANSWERS=$(or $(ANSWERS),1000) $(CARGO) test --workspace --test it --test program -- --include-ignored market::every_response_is_recorded --nocapture

week: services ## Inject each fault into a busy cluster and print what `doctor` reports (e.g. ONLY="PostgreSQL,leader")
	WEEK=1 $(CARGO) test --workspace --test it -- --include-ignored week:: --nocapture

move: services ## Move ROWS (1000000) usage records and PEOPLE (10000) users to another database under traffic
	MOVE_ROWS=$(or $(ROWS),1000000) MOVE_PEOPLE=$(or $(PEOPLE),10000) $(CARGO) test --workspace --test it -- --include-ignored three_nodes_switch_databases --nocapture

month: services ## Simulate DAYS (30) busy days on three nodes. Fails if memory, disk, open files or latency grow
	DAYS=$(or $(DAYS),30) $(CARGO) test --workspace --test it -- --include-ignored soak:: --nocapture

fuzz: ## Fuzz the API format parsers for TIME seconds in total (e.g. ONLY=requests/chat)
	@CARGO="$(CARGO)" TIME=$(TIME) ONLY="$(ONLY)" sh tests/fuzz/run.sh

jepsen: ## Inject faults and check the histories. For the options, see jepsen/README.md
	@# Only the test build supports clock faults.
	$(if $(CLOCKS),$(CARGO) build --release -p tokligence-node --features sabotage && \
		cp target/release/gatewayd target/release/gatewayd-sabotage)
	$(CARGO) build --release -p tokligence-node -p tokligence-cli -p tokligence-test-support -p tokligence-jepsen
	target/release/tokligence-jepsen run --nodes $(NODES) --time $(TIME) $(if $(SEED),--seed $(SEED)) \
		--workload '$(WORKLOAD)' --nemesis '$(NEMESIS)' $(if $(DISTANCE),--distance '$(DISTANCE)') $(if $(TLS),--tls) \
		$(if $(OUT),--out $(OUT)) $(if $(CLOCKS),--test-build)

jepsen-self-test: ## Check that the fault-injection suite detects deliberately broken gateways (ONLY=name)
	$(CARGO) build -p tokligence-node --features sabotage
	cp "$${CARGO_TARGET_DIR:-target}/debug/gatewayd" "$${CARGO_TARGET_DIR:-target}/debug/gatewayd-sabotage"
	$(CARGO) build -p tokligence-node -p tokligence-cli -p tokligence-test-support -p tokligence-jepsen
	"$${CARGO_TARGET_DIR:-target}/debug/tokligence-jepsen" self-test $(if $(ONLY),--only $(ONLY))

jepsen-previous: ## Build the commit PREVIOUS for NEMESIS=upgrade
	git worktree prune && rm -rf data/jepsen/previous && git worktree add --detach data/jepsen/previous $(PREVIOUS)
	CARGO_TARGET_DIR=$(abspath target) $(CARGO) build --release -p tokligence-node --manifest-path data/jepsen/previous/Cargo.toml
	cp target/release/gatewayd target/release/gatewayd-previous
	git worktree remove --force data/jepsen/previous
	@# Both commits share the target folder, so cargo would otherwise reuse the other commit's build output.
	git ls-files '*.rs' | xargs touch

agents: ## Test Claude Code, Codex, Gemini CLI and Copilot CLI against strict mock providers (needs npm)
	@CARGO="$(CARGO)" sh tests/agents/run.sh

rollout: test-programs ## Go from an empty node to an approved budget request, with real agents (needs pip, npm and Chromium)
	@sh tests/agents/rollout.sh "$(PROGRAMS)"

clouds: ## Test AWS credentials, S3 and request signatures against moto and botocore (needs pip)
	@CARGO="$(CARGO)" sh tests/clouds/run.sh

converse: ## Test Bedrock Converse against botocore's service model, the SDKs and Claude Code (needs pip and npm)
	@CARGO="$(CARGO)" sh tests/converse/run.sh

conformance: ## Validate responses against the vendors' schemas and run the Open Responses suite (see CONTRIBUTING.md)
	@CARGO="$(CARGO)" sh tests/conformance/run.sh

mcp-conformance: ## Run the official MCP conformance suite directly and through the gateway (needs Node.js 22)
	@CARGO="$(CARGO)" sh tests/mcp/run.sh

mcp-sign-in: test-programs ## Test MCP sign-in with the conformance suite and real clients (needs micromamba and Chromium)
	@ONLY="$(ONLY)" sh tests/mcp/sign-in/run.sh "$(PROGRAMS)"

frameworks: ## Test LangChain, the Vercel AI SDK and other client libraries against strict mock providers (ONLY=name)
	@CARGO="$(CARGO)" ONLY="$(ONLY)" sh tests/frameworks/run.sh

kinds: ## Test images, speech and reranking with the official SDKs, Open WebUI and small real models (needs uv)
	@CARGO="$(CARGO)" sh tests/kinds/run.sh

names: ## Lint and test tokligence-names with its real model (needs the model hub)
	@$(MAKE) --no-print-directory -C services/name-finder check

models-check: test-programs ## Check that the newest agents' default models and SDKs' models have prices (needs pip and npm)
	@sh tests/agents/catalog.sh current_models "$(PROGRAMS)"

ollama: test-programs ## Test real Ollama with a small model, in four client formats and with Claude Code (needs micromamba)
	@sh tests/agents/catalog.sh real_ollama "$(PROGRAMS)"

real-servers: test-programs ## Test a real S3 server, the official MCP servers and both MCP SDKs (needs micromamba, pip and npm)
	@sh tests/real/run.sh "$(PROGRAMS)"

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
	TRACES=$(or $(TRACES),5) $(CARGO) test --workspace --test replicas -- --include-ignored --test-threads 1

sim-groups: ## Simulate the capacity of one leader, and the gain and cost of several Raft groups
	$(CARGO) test -p tokligence-ledger --test groups -- --include-ignored --test-threads 1 --nocapture

sdk: ## Test the official OpenAI, Anthropic and Google Python SDKs (needs pip)
	@CARGO="$(CARGO)" sh tests/sdk/run.sh

dist-check: ## Time each package from installation to first use (needs root and debootstrap; ARGS=--help lists the options)
	@CARGO="$(CARGO)" python3 -B deploy/package/check.py $(ARGS)

containers: ## Run docker-compose.yml and the Kubernetes pods
	@python3 tests/containers/compose.py
	@python3 tests/containers/pods.py

console-check: ## Screenshot every console page and check it with axe-core (needs npm and Chromium; ONLY=regex)
	@CARGO="$(CARGO)" sh tests/console/run.sh

clippy-sabotage: ## Lint the deliberate defects that `make jepsen-self-test` enables
	$(CARGO) clippy -p tokligence-node --features sabotage -- -D warnings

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

bench-disk: ## Measure the disk space per request
	@bash tests/bench/disk.sh

bench-mcp: ## Measure the latency and CPU time added to an MCP tool call (needs wrk; RIVAL=litellm adds LiteLLM)
	@RIVAL="$(RIVAL)" bash tests/bench/mcp.sh

bench-rivals: ## Compare the gateway with nginx, LiteLLM, Portkey and agentgateway (needs root; AGENTGATEWAY=path; ARGS=--help lists the options)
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
	@[ -n "$(BENCH_SHORT)" ] || $(CARGO) bench -p tokligence-api --bench pairs
	@[ -n "$(BENCH_SHORT)" ] || bash tests/bench/cluster.sh

bench-parents: ## Measure the CPU time that one company-wide budget adds for 1,000 busy keys on three nodes
	@bash tests/bench/parents.sh

bench-distance: ## Measure decision time, usable concurrency and failover with nodes up to 150 ms apart
	SPEED_AIMS=1 $(CARGO) test --workspace --test it -- --include-ignored cluster_distance::benchmark --nocapture

bench-logs: services ## Measure searches of REQUESTS (10000000) logged requests in SQLite and PostgreSQL (needs 5 GB in TMPDIR)
	LOG_REQUESTS=$(or $(REQUESTS),10000000) ONLY="$(ONLY)" $(CARGO) test --profile queries -p tokligence-store --lib -- --include-ignored \
		request_log::search::tests::benchmark --nocapture

bench-reports: services ## Measure monthly reports over ROWS (10000000) records in SQLite and PostgreSQL (needs 15 GB in TMPDIR)
	REPORT_ROWS=$(or $(ROWS),10000000) $(CARGO) test --config 'profile.dev.package.libsqlite3-sys.opt-level=3' -p tokligence-store --lib -- --include-ignored \
		usage::tests::volume --nocapture

bench-stats: services ## Measure statistics queries over REQUESTS (10000000) of KEYS (1000) in DAYS (30), in SQLite and PostgreSQL
	STATS_REQUESTS=$(or $(REQUESTS),10000000) STATS_KEYS=$(or $(KEYS),1000) STATS_DAYS=$(or $(DAYS),30) ONLY="$(ONLY)" \
		$(CARGO) test --profile queries -p tokligence-store --lib -- --include-ignored usage::stats::tests::volume --nocapture

stats-load: ## Compare `gateway stats` with a load generator while a provider fails 25% and is slow for MINUTES (10)
	STATS_SLOW_SECONDS=$$((60 * $(or $(MINUTES),10))) $(CARGO) test --workspace --test it -- --include-ignored stats::load --nocapture

growth: ## Measure how costs scale at 10 and 100 times the input size (ONLY="name ...", SMALL=1)
	@CARGO="$(CARGO)" ONLY="$(ONLY)" SMALL="$(SMALL)" sh tests/growth/run.sh

admin-client: ## Generate a Python client from the OpenAPI document, and manage a node with it (needs pip)
	@CARGO="$(CARGO)" sh tests/admin-api/generated-client.sh

monitoring: ## Run the dashboard and alert queries against three busy nodes (needs prometheus and promtool)
	@command -v prometheus >/dev/null && command -v promtool >/dev/null || { \
		echo "make monitoring needs prometheus and promtool in PATH (Debian: the package prometheus)"; exit 1; }
	$(CARGO) build -p tokligence-node -p tokligence-cli
	python3 deploy/monitoring/check.py --bin "$${CARGO_TARGET_DIR:-target}/debug"

backup-alerts: ## Miss a scheduled backup, and wait for its alert and the resolution (about two minutes)
	BACKUP_ALERTS=1 $(CARGO) test --workspace --test it -- --include-ignored a_missed_backup_is_reported

tracing: ## Send traces to Arize Phoenix in both OTLP encodings, and check what it stored (needs pip)
	@CARGO="$(CARGO)" sh tests/tracing/run.sh

kubernetes: ## Install the Helm chart on a real API server and discover replicas (see tests/kubernetes/run.sh)
	@CARGO="$(CARGO)" sh tests/kubernetes/run.sh
