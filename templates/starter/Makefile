{%- comment %}Neither Cargo nor pip reads git@host:path.{% endcomment -%}
{%- assign user = oncebox | split: "@" | first -%}
{%- if user == "git" %}{% assign oncebox = oncebox | replace_first: ":", "/" | prepend: "ssh://" %}{% endif -%}
# The runner of oncebox, as pip finds it.
{%- if packages != "" %}
RUNNER := {{ packages }}/oncebox_dev-0.1.1-py3-none-any.whl
{%- elsif oncebox contains "://" %}
RUNNER := git+{{ oncebox }}\#subdirectory=infra/dev
{%- else %}
RUNNER := {{ oncebox }}/infra/dev
{%- endif %}

.PHONY: dev
dev: .local/runner/bin/oncebox-dev # runs everything on an emulator of AWS, until Ctrl-C
	@$< place-order '{"order_id": "o-1", "account_id": "a-1", "amount_cents": 450}'

.local/runner/bin/oncebox-dev: Makefile
	python3 -m venv --clear .local/runner
	.local/runner/bin/pip install --quiet --disable-pip-version-check '$(RUNNER)'
