.PHONY: help run test test-slow image container release soak soak-uplinks sweep-store sweep-settings sparkplug-model lint format bench drill docs lock clean
SOURCES := $(shell find gateway sparkplug firmware_profiles systemd -name __pycache__ -prune -o -type f -print) pyproject.toml
# The working tree must not shadow the installed package. Without cached bytecode, each worker parses every test again.
PYTEST := PYTHONSAFEPATH=1 PYTHONDONTWRITEBYTECODE= .venv/bin/pytest
# More workers than cores, because many tests wait. Files start in directory order, so the short unit tests come last.
JOBS ?= $(shell echo $$(( ($$(nproc) * 3 + 1) / 2 )))
SUITE = $(PYTEST) -n $(JOBS) --dist loadfile --no-loadscope-reorder --durations=30 --ignore tests/image
INSTALLED = FOREBAY_EXPECT=$$(cat .venv/.installed) $(SUITE)
INTERPRETED = FOREBAY_EXPECT=interpreted PYTHONPATH=. $(SUITE)

help:  ## show this list
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## /  make \1\t/' | expand -t 21

run: .venv/.installed  ## install into .venv and start the broker on 127.0.0.1:1883, data in ./var
	@exec .venv/bin/forebay run --data-dir var

test: .venv/.dev .venv/.installed  ## run the fast tests; those of compiled modules also run interpreted
	$(INSTALLED) -m 'not slow'
	$(INTERPRETED) -m 'both_builds and not slow'

test-slow: .venv/.dev .venv/.installed  ## run the other tests: system, crash, browser, fuzzing, NATS and Kafka
	$(INSTALLED) -m slow
	$(INTERPRETED) -m 'both_builds and slow'

image: $(if $(filter test journey recovery import plant upgrade faults update-test,$(TASK)),.venv/.dev .venv/.installed)  ## build the image of BOARD (x86-64, arm64, rpi, rpi5); TASK=test, journey, recovery, import, plant, upgrade, faults or update-test tests it in QEMU; TASK=twice checks reproducibility
	@tools/image $(or $(TASK),build) $(or $(BOARD),x86-64)

container: $(if $(filter test,$(TASK)),.venv/.dev .venv/.installed)  ## build the container image of each ARCH (amd64, arm64) on the image BASE; TASK=test tests it with podman
	@BASE=$(BASE) tools/container $(or $(TASK),build) $(or $(ARCH),amd64 arm64)

release: .venv/.dev  ## gather the wheel, the sdist and the packages, containers and images that were built in dist/, with signed checksums
	PYTHONPATH=. .venv/bin/python tools/release.py

soak: .venv/.dev .venv/.installed  ## soak-test a full store in 256 MiB with injected faults, for ten minutes or SOAK_S seconds
	PYTHONSAFEPATH=1 .venv/bin/python tests/soak $(if $(SOAK_S),--seconds $(SOAK_S)) $(SOAK_ARGS)

soak-uplinks: .venv/.dev .venv/.installed  ## soak-test uplinks with random failures, then run their seeded scenarios in memory and against mosquitto
	FOREBAY_CHAOS_S=150 FOREBAY_EXPECT=$$(cat .venv/.installed) $(PYTEST) -s tests/system/uplink/test_uplink_chaos.py
	PYTHONPATH=. .venv/bin/python -m tests.property.uplinks 2000 --jobs $(JOBS)
	PYTHONPATH=. .venv/bin/python -m tests.property.uplinks 30 --mosquitto --jobs $(JOBS)

sweep-settings: .venv/.dev .venv/.installed  ## give every setting and card key its plausible mistakes, and restart after each
	SWEEP_ALL=1 FOREBAY_EXPECT=$$(cat .venv/.installed) $(PYTEST) -s tests/system/management/test_mistakes.py

sweep-store: .venv/.dev .venv/.installed  ## destroy each block of a populated store in turn, and count what is delivered
	FOREBAY_BLOCKS=all FOREBAY_EXPECT=$$(cat .venv/.installed) $(PYTEST) -n $(JOBS) tests/crash/test_sweep.py

lint: .venv/.dev  ## ruff, mypy --strict, import-linter
	.venv/bin/ruff format --check .
	.venv/bin/ruff check .
	.venv/bin/mypy
	.venv/bin/lint-imports

format: .venv/.dev  ## format the code
	.venv/bin/ruff format .
	.venv/bin/ruff check --fix .

bench: .venv/.dev .venv/.installed  ## benchmark plant traffic beside mosquitto and nats-server, in about ten minutes; BENCH=--help lists options
	PYTHONSAFEPATH=1 .venv/bin/python tests/bench --check $(BENCH)

sparkplug-model: .venv/.dev .venv/.installed  ## check 5,000 seeds of the Sparkplug model, and real hosts with 30,000 values
	FOREBAY_SEEDS=5000 FOREBAY_HOST_VALUES=30000 $(INSTALLED) tests/property/sparkplug/test_sparkplug_model.py tests/system/sparkplug/test_sparkplug_backlog.py

drill: .venv/.dev .venv/.installed  ## compare forebay report with what receivers got in 100 seeded plants (or SEEDS), then simulate a ten-hour collector outage
	PYTHONSAFEPATH=1 .venv/bin/python tests/drill $(SEEDS)
	$(if $(SEEDS),,PYTHONSAFEPATH=1 .venv/bin/python tests/drill outage)

docs: .venv/.dev .venv/.installed  ## regenerate docs/reference/settings.md and the screenshots
	PYTHONPATH=. .venv/bin/python -m gateway.cli.reference > docs/reference/settings.md
	FOREBAY_PICTURES=docs $(PYTEST) tests/browser/test_pictures.py

lock:  ## update the pinned dependencies (needs uv)
	uv pip compile -q --universal --python-version 3.11 --generate-hashes --no-header --no-annotate --no-emit-index-url --group build pyproject.toml -o requirements/run.txt
	uv pip compile -q --universal --python-version 3.11 --generate-hashes --no-header --no-annotate --no-emit-index-url --extra image --group build -c requirements/run.txt pyproject.toml -o requirements/builder.txt
	uv pip compile -q --universal --python-version 3.11 --generate-hashes --no-header --no-annotate --no-emit-index-url --extra nats --extra kafka --extra image --group build --group dev pyproject.toml -o requirements/dev.txt
	uv pip compile -q --universal --python-version 3.11 --generate-hashes --no-header --no-annotate --no-emit-index-url --extra nats --extra kafka --no-emit-package pip -c requirements/run.txt -c requirements/dev.txt pyproject.toml -o requirements/deb.txt
	uv pip compile -q --universal --python-version 3.11 --generate-hashes --no-header --no-annotate --no-emit-index-url --group pyproject.toml:peer-pysparkplug -o requirements/peer-pysparkplug.txt
	uv pip compile -q --universal --python-version 3.11 --generate-hashes --no-header --no-annotate --no-emit-index-url --group pyproject.toml:peer-tahu -o requirements/peer-tahu.txt

clean:  ## remove build output; keeps ./var
	rm -rf .venv build dist .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache tests/system/node/node_modules

.venv/.dev: requirements/dev.txt tools/setup
	@tools/setup dev

.venv/.installed: $(SOURCES) requirements/run.txt tools/setup tools/compiled.py tools/cflags
	@tools/setup run
