# `make help` lists the targets. They install pinned tools under .local/ and change nothing outside the checkout.

# Without their bytecode, every start of the emulator, of sam and of cfn-lint would compile their packages again.
unexport PYTHONDONTWRITEBYTECODE
export CDK_DISABLE_CLI_TELEMETRY := true
export SAM_CLI_TELEMETRY := 0

.DEFAULT_GOAL := help
.PHONY: help build build-release demo demo-stop test lint fmt doc validate clean-local

# Every target builds with the same features, so that the AWS SDK is compiled once.
FEATURES := --features fault-injection,emulator
# Tests get no setting of AWS or of a proxy from the caller, so their target must install what they need.
TESTS := --workspace $(FEATURES) --config tests/isolated.toml
VENV := python3 infra/local/bootstrap.py
NEXTEST_VERSION := 0.9.155
BUILD := cargo build --workspace --all-targets $(FEATURES)
# Cargo's list of what it has built, for the checks that call the compiler themselves.
BUILT := target/compat/built.json
PROGRAMS = $(shell cd infra/local && python3 -c 'import bootstrap; print(bootstrap.TARGET)')/debug
# The trials in tests/system import the scripts of infra/local, whose own package `tests` hides the name `tests.system`.
SYSTEM_TESTS := cd infra/local && PYTHONPATH=../../tests ../../.local/emulator/bin/python
CDK_TEMPLATE := infra/cdk/cdk.out/oncebox.template.json
NEXTEST := $(shell command -v cargo-nextest || echo .local/bin/cargo-nextest)

# Prints a heading and its targets, each with the description behind its rule.
group = @printf '\n%s\n' '$(1)'; for name in $(2); do printf '  %-17s' $$name; sed -n "s/^$$name:.*\#\# //p" Makefile; done
CHECKS = $(sort $(shell grep -o '^check-[a-z0-9-]*' Makefile))

help: ## list the targets
	$(call group,Daily work,demo quick test fmt lint)
	$(call group,More tests,test-rust test-all test-rest test-stacks test-suites test-rules test-demo test-guides test-scripts)
	$(call group,Other parts of .ci/run,lint-rust lint-scripts doc site tutorial validate cdk terraform)
	$(call group,Slow checks (see CONTRIBUTING.md),$(CHECKS) compat features sim explore bench latency)
	$(call group,Releases,version repository build-release package bundle picture)
	$(call group,Tools,build watch demo-stop test-tools examples browser clean-local help)

demo: ## run the example system with faults and audit it: ORDERS=200, OUTAGE=120, KEEP=1, SABOTAGE=no-inbox|ack-first, STACK=cdk|terraform|localstack, ACCOUNT=1
	@# The first run installs the emulator beside the compilation.
	@$(if $(ACCOUNT)$(wildcard .local/emulator/pins.sha256),,python3 infra/local/demo_build.py)
	@python3 infra/local/demo.py

demo-stop: ## stop what KEEP=1 left running
	@python3 infra/local/demo.py --stop

build: ## build the functions and all tests, with fault points
	$(BUILD)

.PHONY: $(BUILT)
$(BUILT):
	@mkdir -p $(@D)
	$(BUILD) --message-format json-render-diagnostics > $@

build-release: ## build the packages to deploy, for arm64 or with ARCH=--x86-64
	$(VENV) zig
	@# `cargo lambda deploy` would prefer a binary that `sam build` left here to the new zip.
	rm -f target/lambda/*/bootstrap
	PATH="$(CURDIR)/.local/zig/bin:$$PATH" cargo lambda build --release --locked --lambda-dir target/lambda --output-format zip $(or $(ARCH),--arm64)

# `make test` runs the unit tests, these suites, and one scenario. With `-p`, Cargo would compile the AWS SDK again.
SUITES := consumer relay http router memory samples totals
END_TO_END := orders::an_order_is_charged_and_reserved_once_and_a_rejected_order_is_refunded
# The suites that deploy stacks to the emulator, as a filter of nextest.
STACKS := binary(scenarios) | binary(operator)
# `make test` leaves out the unit tests of these packages. Those of oncebox would compile the whole library a second time.
LEFT_OUT := oncebox oncebox-sim oncebox-explore catalog tickets webhooks
# `make test` and `make quick` skip a test whose name, or whose module's name, begins with `slow_`.
SLOW := ::slow_
# Like the demo, `make test` leaves out dynoxide and the CLI's ways to sign in. With ALL=1, it shares the build of the other targets instead.
CARGO_TEST = cargo test $(TESTS) $(LEFT_OUT:%=--exclude %) $(if $(ALL),,--no-default-features)
# Tests make mistakes on purpose. The test kit prints their reports even if the test passes, and functions print their metrics.
QUIETLY := 2>&1 | grep --line-buffered -vE '^[.i]*([a-z0-9_:]+: mistake |\{"message":.*"_aws")|^$$'

test: SHELL := bash
test: ## test library, test kit and functions, with only what the demo needs
	@echo '[1/3] Building the functions'
	@python3 infra/local/demo_build.py $(if $(ALL),--features=emulator,--no-default-features)
	@echo '[2/3] Testing library, test kit and functions'
	@set -o pipefail; $(CARGO_TEST) --lib $(SUITES:%=--test %) -- --format terse --skip $(SLOW) $(QUIETLY)
	@echo '[3/3] Sending orders through the functions on the emulator'
	@$(CARGO_TEST) --test scenarios -- --exact $(END_TO_END)
	@echo 'All passed. `make test-rust` adds the slowest tests, the unit tests of the library, and the suites for puts, properties, simulation,'
	@echo 'exploration, old formats, costs, examples and docs. `make test-all` also adds the other scenarios, the CLI, templates and scripts.'

.PHONY: quick test-rust
quick: ## check an edit of the library in about a minute: TEST=consumer|puts|relay|http|router|unit, ONLY=guards::
	cargo test $(TESTS) $(if $(filter unit,$(TEST)),--lib,--test $(or $(TEST),consumer)) -- $(or $(ONLY),--skip $(SLOW))

test-rust: .local/nextest build ## run the tests that need only Rust
	$(NEXTEST) nextest run $(TESTS) --all-targets -E 'not ($(STACKS) | test(ministack) | test(both_emulators))'
	cargo test $(TESTS) --doc

.PHONY: test-tools
test-tools: .local/nextest examples browser $(CDK_TEMPLATE) ## install what test-all needs
	$(VENV) emulator runner cargo-lambda sam

.PHONY: test-all test-rest
test-all: ## run all tests but the slow checks; it needs Node, and installs nextest, SAM, CDK and Chromium
	$(MAKE) test ALL=1
	$(MAKE) test-rules test-rest

# The tests of `make test`, as a filter of nextest.
any = (none() $(foreach name,$(2),| $(1)($(name))))
LIBRARIES := (kind(lib) - $(call any,package,$(LEFT_OUT)))
TESTED := (($(LIBRARIES) | $(call any,binary,$(SUITES))) - test($(SLOW))) | test(=$(END_TO_END))

# `.ci/run` sets a command that also measures each part.
RUN = $(MAKE)

test-rest: test-tools build ## run the tests of test-all, except for those of test and test-rules
	@# First, because functions time out when too many emulators share two cores.
	$(RUN) test-stacks
	@# The scripts wait longest, so they start first. The suites only compute, and use what the scripts leave of the cores.
	echo test-scripts test-demo test-guides test-suites | xargs -n 1 -P 2 $(RUN)

.PHONY: test-stacks test-suites test-rules test-demo test-guides test-scripts
test-stacks: ## run the scenarios that test leaves out and the CLI's tests on the emulator, after test-tools and build
	$(NEXTEST) nextest run $(TESTS) --all-targets -E '($(STACKS)) - ($(TESTED))'

test-suites: ## run the other Rust tests that test leaves out, after test-tools and build
	nice $(NEXTEST) nextest run $(TESTS) --all-targets -E 'not ($(STACKS) | $(TESTED))'

test-rules: ## test the lint rules
	$(VENV) sam
	cd infra/check && ../../.local/sam/bin/python -m unittest

test-demo: ## test that the demo's audit passes, and that it notices sabotage
	cd infra/local && ../../.local/emulator/bin/python -m tests.demo_test

test-guides: ## run the samples of rustdoc, getting started and the webhook recipe
	cargo test $(TESTS) --doc
	cd infra/local && ../../.local/emulator/bin/python -m tests.starter_test
	cd infra/local && ../../.local/emulator/bin/python -m tests.localstack_test

test-scripts: ## test the runner, the scripts and the deployed examples
	cd tests/bench && python3 -m unittest
	cd infra/local && ../../.local/emulator/bin/python -m unittest discover -s tests -t .
	$(SYSTEM_TESTS) -m unittest discover -s ../../tests/system -t ../../tests
	cd infra/dev && ../../.local/runner/bin/python -m unittest
	cd infra/dev && BINARIES="$(PROGRAMS)" ../../.local/runner/bin/python -m unittest tickets_test
	$(SYSTEM_TESTS) -m system.stacks.permissions_test
	$(SYSTEM_TESTS) -m system.stacks.deployment_test
	cd infra/local && ../../.local/emulator/bin/python -m tests.failures_test
	$(SYSTEM_TESTS) -m system.stacks.tickets_test

lint: lint-scripts lint-rust ## check the format, and run clippy and the other linters

# Clippy runs as the compiler of our packages, because `cargo clippy` would check the whole AWS SDK again.
.PHONY: lint-rust
lint-rust: export RUSTC_WORKSPACE_WRAPPER := clippy-driver
lint-rust: export CLIPPY_ARGS := -Dwarnings
lint-rust: ## check the format of the Rust sources, and run clippy
	cargo fmt --all --check
	rustfmt --edition 2024 --check infra/lint/abort.rs
	@# Not a prerequisite, which another target could have built without clippy.
	$(MAKE) $(BUILT)
	python3 infra/lint/rust_check.py clippy

.PHONY: lint-scripts
lint-scripts: infra/lint/node_modules/.package-lock.json ## run ruff and mypy on Python and oxlint on TypeScript and JavaScript, and look for circles of imports
	$(VENV) lint
	.local/lint/bin/ruff check
	.local/lint/bin/python infra/lint/types_check.py
	cd infra/lint && python3 -m unittest
	python3 infra/lint/imports_check.py
	infra/lint/node_modules/.bin/oxlint --deny-warnings --no-error-on-unmatched-pattern

infra/lint/node_modules/.package-lock.json: infra/lint/package-lock.json
	cd infra/lint && npm ci --no-audit --no-fund
	@touch $@

fmt: ## format the Rust sources
	cargo fmt --all
	rustfmt --edition 2024 infra/lint/abort.rs

doc: $(BUILT) ## build the API documentation, and compare the public API with its committed list
	python3 infra/lint/rust_check.py doc
	python3 shared/public_api.py

.PHONY: site
site: $(BUILT) infra/site/node_modules/.package-lock.json ## build the manual with a search and rustdoc into target/site, and check its links
	cd infra/site && python3 -m unittest
	@python3 infra/site/make_site.py

infra/site/node_modules/.package-lock.json: infra/site/package-lock.json
	cd infra/site && npm ci --no-audit --no-fund
	@touch $@

.PHONY: tutorial
tutorial: $(BUILT) ## build the tutorial chapter by chapter on a copy of the starter, and run each chapter's tests
	cd tests/tutorial && python3 -m unittest

.PHONY: check-tutorial
check-tutorial: $(if $(NO_BUILD),,build) ## follow the tutorial in a new project, and run its commands beside `make dev`: NO_BUILD=1
	$(VENV) emulator runner cargo-lambda sam
	$(SYSTEM_TESTS) -m system.projects.tutorial_test

.PHONY: features
features: $(BUILT) ## check that each Cargo feature of the library compiles alone, and that no user compiles the engine again
	cd infra/lint && python3 -m unittest features_test generated_test

.PHONY: compat
compat: $(BUILT) ## check that the newest release's programs and all stored data still work: QUICK=1 as in CI, ONLY=lists|programs|stacks|stored|turns
	$(VENV) emulator
	cd tests/compat && ../../.local/emulator/bin/python -m unittest --verbose $(ONLY:%=test_%)

.PHONY: check-upgrade
check-upgrade: $(BUILT) infra/cdk/node_modules/.package-lock.json ## upgrade the newest release's starter under traffic, roll it back, and update its CDK example: ONLY=starter|cdk
	$(VENV) emulator
	cd tests/compat && ../../.local/emulator/bin/python -m unittest --verbose starter_test cdk_test $(ONLY:%=-k %_test)

.PHONY: check-timers
check-timers: $(BUILT) $(CDK_TEMPLATE) ## cancel a fired timer in every way to deploy, and mix the newest release's functions with today's: ONLY=starter
	$(VENV) emulator
	cd tests/compat && ../../.local/emulator/bin/python -m unittest --verbose timers_test $(ONLY:%=-k %)

.PHONY: examples
examples: examples/typescript/node_modules/.package-lock.json ## compile the TypeScript examples, which needs Node
	cd examples/typescript && npm run build

examples/typescript/node_modules/.package-lock.json: examples/typescript/package-lock.json
	cd examples/typescript && npm ci --no-audit --no-fund
	@touch $@

.PHONY: browser
browser: infra/cli/browser/node_modules/.package-lock.json ## install Chromium for the test of the page
	python3 infra/local/browser.py

infra/cli/browser/node_modules/.package-lock.json: infra/cli/browser/package-lock.json
	cd infra/cli/browser && npm ci --no-audit --no-fund
	@touch $@

.PHONY: check-page
check-page: .local/nextest build browser ## test the page on phone and desktop, and measure it with 100,000 rows
	$(VENV) emulator
	ALL_SCREENS=1 ROWS=100000 $(NEXTEST) nextest run $(TESTS) --test operator --no-capture page:: scale::

.PHONY: check-whole
check-whole: .local/nextest build ## run the tests that compute for minutes, which CI ignores or runs with a smaller case
	WHOLE=1 $(NEXTEST) nextest run $(TESTS) --all-targets -E '$(call any,package,catalog webhooks) | $(call any,binary,consumer relay router memory)'
	WHOLE=1 $(NEXTEST) nextest run $(TESTS) --all-targets --run-ignored all -E '$(call any,package,oncebox-sim oncebox-explore) | binary(docs)'

.PHONY: check-shells
check-shells: ## paste each kind of command that the CLI suggests into interactive zsh and bash
	cargo test $(TESTS) --bin oncebox -- --ignored interactive_zsh

.PHONY: check-scale
check-scale: ## measure the CLI on scripted tables of two sizes: SIZES=21000,210000, ONCEBOX_CLI=/OTHER/BUILD, KEEP=1 only serves the larger one
	@cargo test $(TESTS) --test operator -- --ignored --no-capture growth::$(if $(KEEP),keep_running,check_limits)

.PHONY: picture
picture: browser ## take the picture of the page for the documentation, during a demo
	ORDERS=100 PICTURE=docs/page.png python3 infra/local/demo.py

TEMPLATES := infra/*.yaml infra/local/provider.yaml templates/starter/template.yaml examples/*/template.yaml tests/support/examples/credits/template.yaml

validate: $(CDK_TEMPLATE) ## check the SAM and CDK templates and the manual's CDK samples with cfn-lint and our own rules
	$(VENV) sam
	.local/sam/bin/cfn-lint --append-rules infra/check/rules -- $(TEMPLATES)
	.local/sam/bin/cfn-lint -- templates/starter/oncebox/*.yaml infra/local/account_check/probes.yaml
	# CDK states dependencies that are already implied, and the example has nobody to notify.
	.local/sam/bin/cfn-lint --append-rules infra/check/rules --ignore-checks W3005 W9135 -- $(CDK_TEMPLATE)
	cd infra/check && ../../.local/sam/bin/python -m unittest cdk_samples_test

.PHONY: cdk
cdk: infra/cdk/node_modules/.package-lock.json ## build, test and synthesize the CDK constructs, which needs only Node
	cd infra/cdk && npm run build && npm test && npm run synth

$(CDK_TEMPLATE): infra/cdk/node_modules/.package-lock.json $(wildcard infra/cdk/lib/*.ts infra/cdk/example/*.ts)
	cd infra/cdk && npm run build && npm run synth
	@touch $@

infra/cdk/node_modules/.package-lock.json: infra/cdk/package-lock.json
	cd infra/cdk && npm ci --no-audit --no-fund
	@touch $@

TERRAFORM_TESTS := cd infra/terraform/tests && PYTHONPATH=../../local:../../dev ../../../.local/emulator/bin/python -m unittest

.PHONY: terraform
terraform: $(CDK_TEMPLATE) ## check and test the Terraform modules, and compare them with the nested applications and CDK
	PYTHONPATH=infra/local python3 -m tools.terraform
	$(VENV) emulator sam
	$(TERRAFORM_TESTS)

.PHONY: check-terraform
check-terraform: build ## deploy the Terraform modules of the last commit from a git URL, send events through them, and update a released state
	$(VENV) emulator runner
	@# Three run at a time, because the provider waits 25 seconds for each queue.
	printf '%s\n' moved_test pages_test upgrade_test install_test watch_test removal_test for_each_test | xargs -P 3 -I NAME sh -c '$(TERRAFORM_TESTS) NAME'

.PHONY: check-adoption
check-adoption: $(if $(NO_BUILD),,build) ## add oncebox to a running system with Terraform, and count lost and doubled messages: NO_BUILD=1, SABOTAGE=delete-policy
	$(VENV) emulator
	@PYTHONPATH=infra/local:infra/dev .local/emulator/bin/python infra/terraform/tests/adoption/check.py

.PHONY: check-localstack
check-localstack: $(if $(NO_BUILD),,build) ## deploy projects to LocalStack without Docker: ONLY=Starter|Tickets|Fifo|ExampleSystem|Server, NO_BUILD=1
	$(VENV) emulator runner
	$(SYSTEM_TESTS) -m system.projects.on_localstack_test --verbose $(ONLY)
	$(if $(ONLY)$(NO_BUILD),,ON_LOCALSTACK=1 cargo test $(TESTS) --test scenarios -- the_events_of_one_commit)

.PHONY: check-changes
check-changes: $(if $(NO_BUILD),,build) ## follow the recipes for a running system under traffic, and count the effects: ONLY=move,fifo, SABOTAGE=only-waiting, NO_BUILD=1
	$(VENV) emulator
	@$(SYSTEM_TESTS) -m system.changes.changes_test

.PHONY: check-filters
check-filters: $(if $(NO_BUILD),,build) ## add an event type under traffic while SNS keeps the old filter, and count the effects: ONLY=rollback, NO_BUILD=1
	$(VENV) emulator runner
	cd infra/local && PYTHONPATH=../../tests ../../.local/runner/bin/python -m unittest --verbose system.changes.filters_test $(addprefix -k ,$(ONLY))

.PHONY: check-copies
check-copies: $(if $(NO_BUILD),,build) ## fill and repair the catalog's copies with a snapshot, under traffic: ROWS=3000, NO_BUILD=1
	$(VENV) emulator
	$(SYSTEM_TESTS) -m unittest system.copies.copy_commands_test
	@$(SYSTEM_TESTS) -m system.copies.copies_test

.PHONY: check-routes
check-routes: $(if $(NO_BUILD),,build) ## send a new project's events to a topic, a queue and an event bus: STACK=localstack, NO_BUILD=1
	$(VENV) emulator runner sam
	$(SYSTEM_TESTS) -m system.projects.routes_test

.PHONY: check-repairs check-services
check-repairs: $(if $(NO_BUILD),,$(BUILT)) ## run every replay that the CLI prints, and count the effects: ONCEBOX_CLI=/OTHER/BUILD, NO_BUILD=1
	$(VENV) emulator
	$(if $(NO_BUILD),,cargo test $(TESTS) --test consumer -- --ignored restores::runbook::)
	$(SYSTEM_TESTS) -m unittest system.repairs.saved_body_test
	export NO_BUILD=1 && $(SYSTEM_TESTS) -m unittest system.repairs.dropped_events_test system.repairs.read_policy_test system.repairs.refusals_test
	export NO_BUILD=1 && $(SYSTEM_TESTS) -m system.repairs.repairs_test

check-services: $(if $(NO_BUILD),,build) ## lose events between two services, and let each repair its own: ONCEBOX_CLI=/OTHER/BUILD, NO_BUILD=1
	$(VENV) emulator
	$(SYSTEM_TESTS) -m unittest system.services.subscriber_test
	export NO_BUILD=1 && $(SYSTEM_TESTS) -m system.services.services_test

.PHONY: check-providers
check-providers: $(if $(NO_BUILD),,build) ## call a real nginx and compare what arrives, which needs Linux and micromamba: NO_BUILD=1
	@PYTHONPATH=infra/local python3 tests/system/nginx/nginx_check.py

.PHONY: check-webhooks
check-webhooks: $(if $(NO_BUILD),,build) ## run the webhooks example as `make dev` does, and verify its deliveries with the Python library: NO_BUILD=1
	$(VENV) webhooks
	cd infra/dev && BINARIES="$(PROGRAMS)" ../../.local/webhooks/bin/python -m unittest webhooks_test

.PHONY: check-deletion
check-deletion: ## deploy two stages with sam, and delete one as the manual says, which needs the AWS CLI
	$(VENV) emulator sam
	$(SYSTEM_TESTS) -m unittest system.stacks.deletion_test

.PHONY: check-recipes
check-recipes: build ## follow the manual in a new project: publishing directly, API Gateway, a copy of the ticket shop, and a checked table
	$(VENV) emulator runner
	$(SYSTEM_TESTS) -m system.projects.recipes_test

.PHONY: check-laptop
check-laptop: $(if $(NO_BUILD),,build) browser infra/cdk/node_modules/.package-lock.json ## try `make dev` with a browser, a sample event, a large event and bursts, and count CDK's builds: STEP=browser, NO_BUILD=1
	$(VENV) emulator runner cargo-lambda
	cd infra/cdk && npm run build
	PYTHONPATH=infra/local:infra/dev:tests .local/emulator/bin/python tests/install/laptop_test.py $(addprefix -k ,$(STEP))

clean-local: demo-stop ## remove .local/
	rm -rf .local

.PHONY: .local/nextest
.local/nextest:
	@$(NEXTEST) --version >/dev/null 2>&1 || cargo install --locked cargo-nextest --version =$(NEXTEST_VERSION) --root .local

.PHONY: watch
watch: ## run `cargo lambda watch` with an emulator: PORT=9000
	@python3 infra/local/watch.py

.PHONY: check-release
check-release: ## check the packages of build-release
	@python3 infra/local/release_check.py

.PHONY: check-arm64
check-arm64: ## build the starter for arm64 as `sam build` does, and run it on the emulator, under QEMU on other machines
	@PYTHONPATH=infra/local python3 tests/system/arm64/arm64_check.py

.PHONY: check-lowest
check-lowest: ## compile the published crates with the lowest versions of their dependencies: NO_BUILD=1 only resolves them
	@python3 infra/lowest_check.py

.PHONY: repository
repository: ## write the repository's address into all packages and pages: URL=https://HOST/OWNER/NAME
	@python3 infra/repository.py '$(URL)'

.PHONY: version
version: ## set the version of all packages: VERSION=0.1.N
	@python3 infra/version.py '$(VERSION)'

PACKAGES := $(CURDIR)/target/packages

.PHONY: package
package: infra/cdk/node_modules/.package-lock.json ## pack libraries, tool, starter, CDK constructs, lint rules, runner and bundle into target/packages: NO_BUNDLE=1
	rm -rf "$(PACKAGES)" target/package && mkdir -p "$(PACKAGES)"
	cargo package --locked --no-verify --allow-dirty --target-dir target -p oncebox -p oncebox-testing -p oncebox-cli
	cp target/package/*.crate "$(PACKAGES)"
	cd templates/starter && python3 -m zipfile --create "$(PACKAGES)/starter.zip" .
	cd infra/cdk && npm pack --silent --pack-destination "$(PACKAGES)"
	python3 -m pip wheel --quiet --no-deps --wheel-dir "$(PACKAGES)" infra/check/ infra/dev/
	$(if $(NO_BUNDLE),,$(MAKE) bundle)

.PHONY: bundle
bundle: ## pack the check in an account with the demo's functions into target/packages: ARCH=--arm64 optimises them, BINARIES=FOLDER builds nothing
	@$(VENV) emulator >/dev/null
	@PYTHONPATH=infra/local .local/emulator/bin/python -m account_check.bundle "$(PACKAGES)"

.PHONY: check-bundle
check-bundle: ## run the bundle of target/packages on the emulator, in an empty folder and without Cargo
	$(VENV) emulator
	cd infra/local && ../../.local/emulator/bin/python -m tests.bundle_test

.PHONY: check-install
check-install: infra/cdk/node_modules/.package-lock.json ## install the last commit as a user does, and deploy it in every way: STEP=watch
	$(VENV) emulator cargo-lambda sam
	PYTHONPATH=infra/local .local/emulator/bin/python tests/install/install_test.py $(addprefix -k ,$(STEP))

.PHONY: check-ledger
check-ledger: $(if $(NO_BUILD),,build) infra/cdk/node_modules/.package-lock.json ## run the manual's second service with SAM and with CDK: STEP=cdk, NO_BUILD=1
	$(VENV) emulator runner cargo-lambda
	cd infra/cdk && npm run build
	PYTHONPATH=infra/local:tests .local/emulator/bin/python tests/install/ledger_test.py $(addprefix -k ,$(STEP))

.PHONY: sim
sim: ## simulate whole systems with faults: MINUTES=2, SEED=42, SEEDS=50, CALM=1, SERIAL=1|conditions|checked, MUTANT=list, ORDER=1, OUTAGES=1, LOAD=1
	@# With an example among the targets, the dependencies keep the features of `make build` and are not compiled again.
	@cargo build --quiet --workspace --bin sim --example provider $(FEATURES) --config tests/sim/optimised.toml
	@"$(PROGRAMS)/sim"

.PHONY: explore
explore: ## check every short history of an event: DEPTH=6, FAULTS=1, ONLY=fifo
	@cargo build --quiet --workspace --bin explore --example provider $(FEATURES) --config tests/sim/optimised.toml
	@"$(PROGRAMS)/explore"

.PHONY: bench
bench: ## compare with hand-written Rust and Powertools: BASE=REF compares with a commit instead, QUICK=1 is a short trial, WRITE=1 updates the manual
	@python3 tests/bench/bench.py

.PHONY: latency
latency: build ## measure how soon events are published, directly and through the stream
	$(VENV) emulator
	$(NEXTEST) nextest run $(TESTS) --test scenarios --run-ignored only --no-capture
