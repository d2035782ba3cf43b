{%- comment %}Neither Cargo nor pip reads git@host:path.{% endcomment -%}
{%- assign user = oncebox | split: "@" | first -%}
{%- if user == "git" %}{% assign oncebox = oncebox | replace_first: ":", "/" | prepend: "ssh://" %}{% endif -%}
# The runner of oncebox, as pip finds it, and its CLI, as Cargo finds it.
{%- if packages != "" %}
RUNNER := {{ packages }}/oncebox_dev-0.6.0-py3-none-any.whl
CLI := --path {{ packages }}/oncebox-cli-0.6.0 --config 'patch.crates-io.oncebox.path="{{ packages }}/oncebox-0.6.0"'
{%- elsif oncebox == "registry" %}
RUNNER := oncebox-dev==0.6.0
CLI := oncebox-cli --version 0.6.0
{%- elsif oncebox contains "://" %}
RUNNER := git+{{ oncebox }}\#subdirectory=infra/dev
CLI := --git '{{ oncebox }}' oncebox-cli
{%- else %}
RUNNER := {{ oncebox }}/infra/dev
CLI := --path '{{ oncebox }}/infra/cli'
{%- endif %}

DEV := .local/runner/bin/oncebox-dev
PYTHON := python3
SEED := $(if $(wildcard seed.json),--seed seed.json)

# With ENDPOINT=http://127.0.0.1:4566, send, skip and ui use the stack of `make localstack`. STACK gives that stack another name.
THERE = --endpoint "$$ENDPOINT" --stack "$$STACK"

# PARAMETERS='Name=value Other="two words"' sets parameters of the template. A $ in it is no variable of make.
ifeq ($(origin PARAMETERS),command line)
override PARAMETERS := $(value PARAMETERS)
endif
export PARAMETERS
OVERRIDES = $(if $(value PARAMETERS),--parameter-overrides="$$PARAMETERS")

.PHONY: dev localstack lint send skip ui
dev: $(DEV) # runs everything on an emulator of AWS until Ctrl-C; VERBOSE=1 prints more
	@$(DEV) $(SEED) $(OVERRIDES) $(if $(VERBOSE),--verbose)

localstack: $(DEV) # deploys to the LocalStack that you run, or to the emulator at ENDPOINT
	@$(DEV) $(SEED) $(OVERRIDES) $(THERE)

lint: $(DEV) # checks the template with cfn-lint and the rules of oncebox, and fails for an error
	@$(DEV) --lint

send: | $(DEV) # sends a file to the queue of a consumer: TO=charge-order FILE=event.json
	@$(DEV) $(if $(ENDPOINT),$(THERE)) --send "$$TO" "$$FILE"

skip: | $(DEV) # fires the timers that are due within a time: BY=15m
	@$(DEV) $(if $(ENDPOINT),$(THERE)) --skip "$$BY"

ui: | $(DEV) # opens the web UI, and first installs the CLI if you do not have it
	@command -v oncebox >/dev/null || test -x .local/bin/oncebox || cargo install --locked --root .local $(CLI)
	@$(DEV) $(if $(ENDPOINT),$(THERE)) --ui

# The runner is installed again when RUNNER changes.
ifneq ($(shell cat .local/runner/source 2>/dev/null || echo '$(RUNNER)'),$(RUNNER))
.PHONY: $(DEV)
endif
$(DEV):
	@$(PYTHON) -c 'import sys; sys.exit(not (3, 11) <= sys.version_info < (3, 16))' || \
		{ echo 'The runner needs Python 3.11 to 3.15, and $(PYTHON) is another version or missing. Install one, and add PYTHON=python3.12 or its name to this command.' >&2; exit 2; }
	$(PYTHON) -m venv --clear .local/runner
	@echo '$(RUNNER)' > .local/runner/source
	.local/runner/bin/pip install --quiet --disable-pip-version-check '$(RUNNER)'
