# Measures the firewall. Needs Python, the model hub, and Linux for processor times.
CARGO ?= cargo
ROOT := ../..
# A Python that has presidio-analyzer, transformers and torch already; and spaCy's xx_ent_wiki_sm, if that is to be measured.
PYTHON ?=

.PHONY: documents
documents: ## regenerates the tables for documents.jsonl in docs/guardrails/accuracy.md
	cd $(ROOT) && $(CARGO) build --quiet -p tokligence-firewall --example findings
	$(MAKE) -C $(ROOT)/services/name-finder build
	@set -e; python="$(PYTHON)"; \
	if [ -z "$$python" ]; then \
		dir=$$(mktemp -d); trap 'rm -rf "$$dir"' EXIT; python3 -m venv "$$dir"; python=$$dir/bin/python; \
		"$$python" -m pip install --quiet --disable-pip-version-check presidio-analyzer==2.2.366 transformers torch; \
	fi; \
	PYTHONDONTWRITEBYTECODE=1 "$$python" documents.py $(ROOT)/target/debug/examples/findings $(ROOT)/services/name-finder/target/release/tokligence-names
