# Runs the shop on an emulator of AWS, with the runner and the compiled dependencies of this clone.
DEV := python3 ../../infra/local/dev.py

# With ENDPOINT=http://127.0.0.1:4566, send, skip and ui use the stack of `make localstack`. STACK gives that stack another name.
THERE = --endpoint "$$ENDPOINT" --stack "$$STACK"

# PARAMETERS='Name=value Other="two words"' sets parameters of the template. A $ in it is no variable of make.
ifeq ($(origin PARAMETERS),command line)
override PARAMETERS := $(value PARAMETERS)
endif
export PARAMETERS
OVERRIDES = $(if $(value PARAMETERS),--parameter-overrides="$$PARAMETERS")

.PHONY: dev localstack lint send skip ui
dev: # runs everything until Ctrl-C; VERBOSE=1 prints more
	@$(DEV) --seed seed.json $(OVERRIDES) $(if $(VERBOSE),--verbose)

localstack: # deploys to the LocalStack that you run, or to the emulator at ENDPOINT
	@$(DEV) --seed seed.json $(OVERRIDES) $(THERE)

lint: # checks the template with cfn-lint and the rules of oncebox, and fails for an error
	@$(DEV) --lint

send: # sends a file to the queue of a consumer: TO=payments FILE=webhook.json
	@$(DEV) $(if $(ENDPOINT),$(THERE)) --send "$$TO" "$$FILE"

skip: # fires the timers that are due within a time: BY=15m
	@$(DEV) $(if $(ENDPOINT),$(THERE)) --skip "$$BY"

ui: # opens the web UI
	@cargo build --workspace --features fault-injection --example provider --bin oncebox
	@$(DEV) $(if $(ENDPOINT),$(THERE)) --ui
