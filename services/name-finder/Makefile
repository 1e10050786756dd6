# tokligence-names. All of it is built optimised: a model is too slow without.
CARGO ?= cargo

.PHONY: build check
build: ## target/release/tokligence-names
	$(CARGO) build --quiet --release --locked

check: ## its lints and tests; those with a model fetch it once (260 MB), and say so where the hub cannot be reached
	$(CARGO) fmt --check
	$(CARGO) clippy --quiet --release --locked --all-targets -- -D warnings
	$(CARGO) test --quiet --release --locked -- --nocapture
