.PHONY: help run demo test test-slow lint format test-gate test-all campaign bench compile draft manual docs lock clean keys image container package release-plan release-part release publish
SOURCES := $(shell find gateway sparkplug firmware_profiles systemd docs tools/manual -name __pycache__ -prune -o -type f -print) pyproject.toml
# The working tree must not shadow the installed package. Without cached bytecode, each worker parses every test again.
PYTEST = PYTHONSAFEPATH=1 PYTHONDONTWRITEBYTECODE= $(NICE) .venv/bin/pytest
# More workers than cores, because many tests wait.
JOBS ?= $(shell awk "BEGIN { print int($$(nproc) * $(PER_CORE) + 0.5) }")
PER_CORE = 1.5
SUITE = $(PYTEST) -n $(JOBS) --cpu-times=build/cpu-$@.tsv --ignore tests/image
# Files start in directory order, so the short unit tests come last.
COMPILED = FOREBAY_EXPECT=compiled $(SUITE) --dist loadfile --no-loadscope-reorder
BRIEF = --brief --no-header -q -rfE -o console_output_style=classic
MANUAL = .venv/bin/properdocs build --strict --config-file tools/manual/properdocs.yml
LOCK = uv pip compile -q --upgrade --universal --python-version $(file <.python-version) --generate-hashes --no-header --no-annotate --no-emit-index-url
CAMPAIGNS = tests/campaigns/campaigns.mk

# A gateway lowers the priority of its web process, inputs and outputs, which other workers would then starve.
# Niceness ends at 19, so from 18 all get nearly equal shares, and a test can still see that a priority was lowered.
test-gate test-slow: NICE = nice -n 18
test-gate test-slow: PER_CORE = 3

help:
	@sed -nE 's/^##@ (.*)/\n\1/p; s/^([a-z-]+):.*## /  make \1\t/p' Makefile | expand -t 21 | tail -n +2

##@ Every day

run: .venv/.installed  ## install into .venv and start a local gateway with its web UI, data in ./var
	@grep -q compiled .venv/.installed || .venv/bin/python tools/compile_memory.py advise
	@exec .venv/bin/forebay run --local --data-dir var

demo: .venv/.installed  ## take a collector away, kill a gateway and count every value, in under a minute
	@.venv/bin/forebay demo

test: .venv/.dev .venv/.installed  ## run the fast tests on the working tree, interpreted; ALL=1 adds those of tests/runner/costly.txt
	@FOREBAY_EXPECT=interpreted PYTHONPATH='$(CURDIR)' $(SUITE) --shares $(BRIEF) $(if $(ALL),,--without-costly) --tier fast -m 'fast or not slow'

test-slow: .venv/.peers draft  ## test the compiled build with all slow tests; FEATURE=inputs selects the files with that word in their path
	@tools/prepare-debian slow || echo 'forebay: the tests that need a missing package are skipped' >&2
	$(COMPILED) --tier slow --feature='$(FEATURE)' -m 'slow and not fast or both_builds'

lint: .venv/.dev  ## ruff, mypy --strict, import-linter, and the links of the manual
	.venv/bin/ruff format --check .
	.venv/bin/ruff check .
	.venv/bin/mypy
	.venv/bin/lint-imports
	$(MANUAL) --site-dir "$(CURDIR)/build/manual-checked"

format: .venv/.dev  ## format the code
	.venv/bin/ruff format .
	.venv/bin/ruff check --fix .

##@ Longer tests

test-gate: .venv/.peers draft  ## test the compiled build with the slow tests in tests/runner/gate.txt: one for each peer and kind of fault
	@set -f; $(COMPILED) $$(sed -n 's|^[a-z]|tests/&|p' tests/runner/gate.txt)

test-all: .venv/.peers compile test test-slow  ## run the fast tests, and all slow tests on the optimised build

campaign: $(if $(NAME),campaign-$(NAME))  ## run the long campaign NAME, such as drill, soak or tck; without NAME, list the campaigns
	@$(if $(NAME),true,sed -nE 's/^campaign-([a-z-]+):.*## /  make campaign NAME=\1\t/p' $(CAMPAIGNS) | expand -t 38)

bench: .venv/.peers compile  ## benchmark beside the last release, mosquitto, nats-server and Telegraf, in about 30 minutes; BENCH=--help lists options
	PYTHONSAFEPATH=1 .venv/bin/python tests/bench $(BENCH)

include $(CAMPAIGNS)

##@ Building

compile: .venv/.installed  ## compile the core with mypyc and install it; needs gcc and 3 GiB of memory, and takes 5 to 17 minutes
	@grep -q compiled .venv/.installed || tools/setup compile

draft: .venv/.installed  ## compile the core without optimisation, only for the slow tests; keeps a current result of make compile
	@grep -qE 'compiled|draft' .venv/.installed || tools/setup draft

manual: .venv/.dev  ## build the manual's site into build/manual; a broken link fails
	$(MANUAL)

docs: .venv/.peers .venv/.installed  ## regenerate the pages of commands, settings, problems, findings and metrics, and the screenshots
	PYTHONPATH=. .venv/bin/python -m gateway.cli.command_reference > docs/reference/commands.md
	PYTHONPATH=. .venv/bin/python -m gateway.cli.reference > docs/reference/settings.md
	PYTHONPATH=. .venv/bin/python -m gateway.cli.monitor.problem_reference > docs/reference/problems.md
	PYTHONPATH=. .venv/bin/python -m gateway.cli.monitor.finding_reference docs/reference/doctor.md
	PYTHONPATH=. .venv/bin/python -m tests.unit.gateway.web.metrics_page > docs/reference/metrics.md
	FOREBAY_PICTURES=docs $(PYTEST) tests/browser/test_pictures.py tests/browser/test_whole_plant.py::test_pictures

lock:  ## update the pinned dependencies (needs uv)
	$(LOCK) --extra inputs --extra postgresql --group build pyproject.toml -o requirements/run.txt
	$(LOCK) --extra image --group compile -c requirements/run.txt pyproject.toml -o requirements/builder.txt
	$(LOCK) --extra nats --extra kafka --extra inputs --extra postgresql --extra image --group compile --group dev pyproject.toml -o requirements/dev.txt
	$(LOCK) --extra nats --extra kafka --extra inputs --extra postgresql --no-emit-package pip -c requirements/run.txt -c requirements/dev.txt pyproject.toml -o requirements/deb.txt
	$(LOCK) -c requirements/builder.txt requirements/release.in -o requirements/release.txt
	$(subst $(file <.python-version),3.14,$(LOCK)) --group pyproject.toml:fuzz -c requirements/run.txt -o requirements/fuzz.txt
	$(LOCK) --group pyproject.toml:peer-pysparkplug -o requirements/peer-pysparkplug.txt
	$(LOCK) --group pyproject.toml:peer-tahu -o requirements/peer-tahu.txt
	$(LOCK) --group pyproject.toml:peer-snap7 -o requirements/peer-snap7.txt
	$(LOCK) --group pyproject.toml:peer-cpppo -o requirements/peer-cpppo.txt

clean:  ## remove build output; keeps ./var
	rm -rf .venv build dist .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache tests/system/node/node_modules

##@ Images and releases

keys:  ## create the keys that sign images and updates, once; CA_KEY=FILE puts the CA's key elsewhere, such as on a USB stick
	@tools/image keys

image: $(if $(filter inputs pair,$(TASK)),.venv/.peers) $(if $(filter check test journey inputs recovery import plant syslog replay pair upgrade too-old faults update-test,$(TASK)),.venv/.dev .venv/.installed)  ## build the image of BOARD (x86-64, arm64, rpi, rpi5); TASK=bundle adds its update bundle; docs/campaigns.md lists the tasks that test it
	@tools/image $(or $(TASK),build) $(or $(BOARD),x86-64)

container: $(if $(filter test,$(TASK)),.venv/.peers) $(if $(filter core test,$(TASK)),.venv/.dev .venv/.installed)  ## build the container image of each ARCH (amd64, arm64) on the image BASE; TASK=check runs its demo; TASK=core runs the tests of the compiled core in it; TASK=test tests it with podman
	@BASE=$(BASE) tools/container $(or $(TASK),build) $(or $(ARCH),amd64 arm64)

package:  ## build the Debian package of DEBIAN (bookworm, trixie) and ARCH (amd64, arm64) into build/deb; TASK=check installs it in a clean Debian and runs its demo
	@tools/package $(or $(TASK),build) $(or $(DEBIAN),trixie) $(or $(ARCH),$$(dpkg --print-architecture))

# TAG, if it is set, must match the version.
RELEASE = PYTHONPATH='$(CURDIR)' build/release/bin/python tools/release.py

release-plan: build/release/.installed  ## list the parts of a release
	@$(RELEASE) plan

release-part: build/release/.installed  ## build the part PART of a release into dist/parts, and start it; WHEEL=FILE repairs a compiled wheel instead of running cibuildwheel
	@$(RELEASE) part --part '$(PART)' $(if $(WHEEL),--wheel '$(WHEEL)')

release: build/release/.installed  ## join the parts in dist/, with third-party sources and signed checksums; fails if a part other than a preview is missing, unless PARTIAL=1
	@$(RELEASE) assemble $(if $(PARTIAL),--partial)

publish: build/release/.installed  ## upload the complete release of TAG to GitHub, and its container to CONTAINER_REGISTRY
	@$(RELEASE) publish

.venv/.dev: requirements/dev.txt tools/setup
	@tools/setup dev

build/release/.installed: requirements/release.txt
	@python=$$(tools/python) && "$$python" -m venv --clear build/release >&2
	@build/release/bin/pip --quiet --disable-pip-version-check install --require-hashes --no-deps --no-compile -r $< >&2
	@touch $@

.venv/.peers: .venv/.dev tools/debian-packages.txt $(wildcard requirements/peer-* tests/support/peers/pom.xml tests/system/*/pom.xml tests/system/node/package.json)
	@tools/setup peers

.venv/.installed: $(SOURCES) requirements/run.txt tools/setup tools/compiled.py tools/build_hook.py
	@tools/setup run
