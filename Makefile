# Plain `make` lists the everyday targets. Long suites, benchmarks and experiments are in tests/long.mk.

CARGO ?= cargo
# The folder of the programs that the tests use.
PROGRAMS = $(or $(CARGO_TARGET_DIR),target)/debug
# The targets that `make help` lists. They include all that tests/it/founding_requirements.rs requires.
DAILY = dev gfr db-migrate start d-start check cluster test test-long bt repo-check fmt clippy ci docs-reference help-all
# Local runs use the `try` profile, which builds quickly. Set PROFILE=release for optimized programs.
TRY = $(or $(PROFILE),try)
TRY_FLAGS = --profile $(TRY) $(if $(PROFILE),,--no-default-features)
# The Python suites share the package `harness`.
export PYTHONPATH := $(CURDIR)/tests/python

.DEFAULT_GOAL := help
.PHONY: help help-all dev gfr db-migrate start d-start check cluster build repo-check test test-programs bt doc-tests \
	proto proto-check list-prices jepsen-short dist image services docs docs-reference screenshots fmt fmt-check \
	clippy clippy-names macos-check smoke lint-scripts deny cost-check cost-record code-size admin-golden manifests ci \
	agent-matrix clean

help:
	@$(MAKE) --no-print-directory help-all | grep $(foreach target,$(DAILY),-e '^  make $(target) ')

help-all: ## List all targets, including long suites and benchmarks
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-16s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

dev: ## Run one node on loopback, with no other services
	$(CARGO) run $(TRY_FLAGS) -- dev

gfr: ## Rebuild the gateway and restart it in the background
	$(CARGO) build $(TRY_FLAGS)
	@BIN="$${BIN:-target/$(TRY)}" sh config/dev/restart.sh

db-migrate: ## Migrate the database of ENV (default: dev)
	$(CARGO) run $(TRY_FLAGS) -- migrate --env $(or $(ENV),dev)

start: ## Run a marketplace on loopback, with no other services
	$(CARGO) run $(TRY_FLAGS) -p tokligence-marketplace -- dev

d-start: ## Run a marketplace and its database in containers, and print where its admin key is
	@sh config/dev/marketplace.sh

check: ## Check the health of the local gateway and marketplace
	@sh config/dev/check.sh

cluster: ## Run a three-node cluster on loopback
	$(CARGO) build $(TRY_FLAGS)
	@BIN="$${BIN:-target/$(TRY)}" sh config/cluster/up.sh

build: ## Build all binaries with optimizations
	$(CARGO) build --workspace --release

repo-check: ## Check the layers, conventions and links, without building the gateway
	$(CARGO) test --quiet -p tokligence-repository-checks

test: services ## Install missing services, then test every feature
	@$(MAKE) --no-print-directory repo-check
	@CARGO="$(CARGO)" sh tests/run.sh
	@$(MAKE) --no-print-directory admin-golden agent-matrix jepsen-short

# Builds the programs with the same features as the tests, so that nothing is compiled twice.
test-programs:
	@$(CARGO) test --workspace --no-run --quiet

bt: ## Run only the Rust tests, with the services that are already installed
	$(CARGO) test --workspace

doc-tests: ## Run the examples in doc comments, which nextest does not run
	$(CARGO) test --workspace --doc

proto: ## Generate proto/src/messages from proto/proto
	$(CARGO) run --quiet --locked --manifest-path proto/generate/Cargo.toml

proto-check: ## Check that the generated Protobuf code is up to date
	$(CARGO) run --quiet --locked --manifest-path proto/generate/Cargo.toml -- --check

list-prices: ## Regenerate config/catalog/models.txt from the public catalogs. Run `make prices` afterwards
	@CARGO="$(CARGO)" sh tests/prices/run.sh generate

# Runs the fault-injection harness. Exit code 3 means that only timing bounds were missed, which a busy machine can cause.
short_jepsen = tests/avoid-midnight.sh $(PROGRAMS)/tokligence-jepsen run --seed 6 $(1) --out data/jepsen/short-$$(date +%s) \
	$(if $(SPEED_AIMS),,|| [ $$? = 3 ])
COMMA = ,
SHORT_NEMESES = kill,kill-opening,term,pause-long,power-loss,disk-full+redis-pause,redis-kill,postgres-kill,upstream-flaps+distance

# This is not a cargo test, because it needs both cores. The three nemesis groups run in parallel. On a slow machine, the
# run continues beyond 55 seconds until each nemesis has run once.
jepsen-short: test-programs
	$(call short_jepsen,--time 55 --workload all-except:priority$(COMMA)contended --nemesis '$(SHORT_NEMESES)')

dist: ## Build the wheel, tarball, .deb and SBOM in target/packages (PROFILE=release builds sooner; BIN=prebuilt programs)
	@CARGO="$(CARGO)" deploy/package/build.sh

image: ## Build and smoke-test the gateway and marketplace container images
	@python3 tests/containers/image.py

services: ## Install the programs that the tests need (asks before it uses sudo)
	@sh tests/install-services.sh

docs: ## Build the manual as a searchable site in target/docs (needs mdbook and npm; BIN=prebuilt programs)
	@CARGO="$(CARGO)" sh deploy/release/docs.sh

docs-reference: ## Regenerate the manual's reference pages from the code
	UPDATE_DOCS=1 $(CARGO) test --workspace --lib --bins --test it -- reference the_manuals_table

screenshots: ## Retake the manual's screenshots of the console (needs npm and Chromium)
	@CARGO="$(CARGO)" ONLY='^manual-' OUT=target/screenshots sh tests/console/run.sh
	for name in overview logs model; do cp target/screenshots/manual-$$name-light.png docs/images/$$name.png; done

fmt: ## Format the code
	$(CARGO) fmt --all
	cd services/name-finder && $(CARGO) fmt

fmt-check: ## Check the formatting
	$(CARGO) fmt --all --check
	cd services/name-finder && $(CARGO) fmt --check

clippy: ## Lint the Rust code
	$(CARGO) clippy --workspace --all-targets -- -D warnings

clippy-names: ## Lint the name finder, which is a separate workspace
	cd services/name-finder && $(CARGO) clippy --locked --all-targets -- -D warnings

macos-check: ## Type-check and lint both programs for macOS, on Linux (needs pip and `rustup target add aarch64-apple-darwin`)
	@sh tests/macos/check.sh

smoke: ## Try a dev node, the CLI and the console. Unlike `make test`, this also runs on macOS
	$(CARGO) build $(TRY_FLAGS)
	@BIN="$${BIN:-target/$(TRY)}" sh tests/macos/smoke.sh

lint-scripts: ## Lint the Python, shell and JavaScript files
	@sh tests/lint/run.sh

deny: ## Check dependency bans, licenses and sources (ADVISORIES=1 also downloads and checks security advisories)
	@sh tests/lint/dependencies.sh bans licenses sources $(if $(ADVISORIES),advisories)

cost-check: test-programs ## Fail if a request or chunk takes over 5% more instructions or allocations than its baseline (needs valgrind)
	@python3 -B tests/bench/cost.py --bin "$(PROGRAMS)" $(ARGS)

agent-matrix: test-programs ## Replay each coding agent's recorded requests against nine strict mock providers
	@python3 -B tests/agents/matrix.py "$(PROGRAMS)"

cost-record: ## Record new baselines for `make cost-check`
	@$(MAKE) --no-print-directory cost-check ARGS=--record

code-size: test-programs ## Compare the size of the programs' machine code with its baseline (ARGS=--record updates it)
	@python3 -B tests/bench/code_size.py --bin "$(PROGRAMS)" $(ARGS)

admin-golden: test-programs ## Compare admin API and CLI responses with tests/golden/admin (ARGS=--help lists the options)
	@tests/avoid-midnight.sh python3 -B tests/admin-api/golden.py --bin "$(PROGRAMS)" $(ARGS)

manifests: ## Generate deploy/kubernetes/gateway.yaml from the Helm chart, and validate both (needs pip)
	@dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && python3 -m venv "$$dir" && \
		"$$dir/bin/pip" install --quiet --disable-pip-version-check helm-python-sdk kubernetes-validate pyyaml && \
		"$$dir/bin/python" deploy/kubernetes/render.py

ci: ## Run everything that CI runs
	./.ci/run

clean: ## Remove build output, but keep data/
	$(CARGO) clean

include tests/long.mk
