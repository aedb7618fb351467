# The recipes of `make campaign NAME=...`. The Makefile includes this file, and `make campaign` lists the text after each ##.

# The Makefile says why tests with whole gateways run at this niceness.
campaign-soak-inputs campaign-soak-outputs campaign-recovery campaign-sweep-store campaign-sparkplug-model: NICE = nice -n 18
campaign-plants campaign-fleet campaign-nodes campaign-restarts: NICE = nice -n 18

campaign-drill: .venv/.dev compile  ## compare forebay report with what receivers got in 100 seeded plants (or SEEDS), then simulate 20 years and a ten-hour collector outage
	PYTHONSAFEPATH=1 .venv/bin/python tests/campaigns/drill $(SEEDS)
	$(if $(SEEDS),,PYTHONSAFEPATH=1 .venv/bin/python tests/campaigns/drill year)
	$(if $(SEEDS),,PYTHONSAFEPATH=1 .venv/bin/python tests/campaigns/drill outage)

campaign-soak: .venv/.dev compile  ## soak-test a full store in 256 MiB with injected faults, for ten minutes or SOAK_S seconds
	PYTHONSAFEPATH=1 .venv/bin/python tests/campaigns/soak $(if $(SOAK_S),--seconds $(SOAK_S)) $(SOAK_ARGS)

campaign-soak-uplinks: .venv/.dev compile  ## soak-test uplinks with random failures, then run their seeded scenarios in memory and against mosquitto
	FOREBAY_CHAOS_S=150 FOREBAY_EXPECT=compiled $(PYTEST) -s tests/campaigns/test_uplink_chaos.py -k 'not 500'
	PYTHONPATH=. .venv/bin/python -m tests.property.uplinks 2000 --jobs $(JOBS)
	PYTHONPATH=. .venv/bin/python -m tests.property.uplinks 30 --mosquitto --jobs $(JOBS)

campaign-soak-inputs: .venv/.peers .venv/.installed  ## kill and cut off an input of four OPC UA servers in 20 seeded combinations (or SEEDS), and count every value
	FOREBAY_INPUT_SEEDS=$(or $(SEEDS),20) $(PYTEST) -n $(JOBS) tests/campaigns/inputs/test_opcua_faults.py

campaign-soak-outputs: .venv/.peers .venv/.installed  ## kill, cut off, restore and fail over the databases of outputs in 50 seeded combinations (or SEEDS), and count every row
	FOREBAY_OUTPUT_SEEDS=$(or $(SEEDS),50) FOREBAY_INFLUXDB2_SEEDS=$(or $(SEEDS),10) $(PYTEST) -n $(JOBS) tests/campaigns/outputs/test_faults.py

campaign-recovery: .venv/.peers .venv/.installed  ## count InfluxDB's rows after each fault behind Telegraf, with default settings, in about 15 minutes
	FOREBAY_RECOVERY=full $(PYTEST) -n $(JOBS) -rP tests/campaigns/telegraf/test_recovery.py

campaign-sweep-store: .venv/.dev compile  ## cut the power, fail each disk call and destroy each block of a store in turn, and count what is delivered
	FOREBAY_CUTS=50 FOREBAY_FAILS=200 FOREBAY_WINDOWS=100 FOREBAY_BLOCKS=all FOREBAY_EXPECT=compiled $(PYTEST) -n $(JOBS) tests/campaigns/crash

campaign-sweep-settings: .venv/.dev compile  ## give every setting and card key its plausible mistakes, and restart after each
	SWEEP_ALL=1 FOREBAY_EXPECT=compiled $(PYTEST) -s tests/campaigns/test_mistakes.py

campaign-sparkplug-model: .venv/.peers compile  ## check 5,000 seeds of the Sparkplug model and of the rows, and real hosts with 30,000 values
	FOREBAY_SEEDS=5000 FOREBAY_HOST_VALUES=30000 $(COMPILED) --dist worksteal tests/property/sparkplug/test_sparkplug_model.py tests/property/rows tests/system/sparkplug/test_sparkplug_backlog.py tests/system/sparkplug/test_sparkplug_history.py

campaign-tck: .venv/.dev .venv/.installed  ## run the Eclipse Sparkplug TCK from its download TCK_KIT; TCK='mapping/*' selects tests
	$(if $(TCK_KIT),,$(error set TCK_KIT to a ready-built TCK such as Eclipse-Sparkplug-TCK-3.0.0.zip; see docs/design/sparkplug.md))
	PYTHONPATH='$(CURDIR)' .venv/bin/python -m tests.tck '$(TCK_KIT)' $(foreach one,$(TCK),'$(one)')

campaign-plants: .venv/.peers .venv/.installed  ## copy, tag, replace and kill machines in 100 random plants (or SEEDS), and check the rows in PostgreSQL
	FOREBAY_PLANT_SEEDS=$(or $(SEEDS),100) $(PYTEST) -n $(JOBS) tests/system/machines/test_random_plants.py tests/system/machines/test_random_meters.py

campaign-walk: .venv/.peers .venv/.installed  ## backfill, restore, truncate, rename and restart in 100 seeded walks (or SEEDS), and check the rows and gaps in PostgreSQL
	FOREBAY_WALK_SEEDS=$(or $(SEEDS),100) $(PYTEST) -n $(JOBS) tests/campaigns/outputs/test_repair_walk.py

campaign-fleet: .venv/.peers .venv/.installed  ## cut off and kill five alike lines with 10 seeds (or SEEDS), and check the central PostgreSQL and InfluxDB
	FOREBAY_FLEET_SEEDS=$(or $(SEEDS),10) $(PYTEST) -n $(JOBS) tests/campaigns/outputs/test_fleet_faults.py

campaign-nodes: .venv/.peers .venv/.installed  ## take real Sparkplug libraries through cuts and restarts with 20 seeds (or SEEDS), into PostgreSQL
	FOREBAY_NODE_SEEDS=$(or $(SEEDS),20) $(PYTEST) -n $(JOBS) tests/system/sparkplug/test_real_nodes.py

campaign-converter: .venv/.peers .venv/.installed  ## read Modbus units through a converter that delays, doubles, splits and swaps answers, with 200 seeds (or SEEDS)
	FOREBAY_CONVERTER_SEEDS=$(or $(SEEDS),200) $(PYTEST) -n $(JOBS) tests/unit/gateway/connectors/inputs/test_modbus_converter.py

campaign-imports: .venv/.peers .venv/.installed  ## compare 100 imported configurations (or SEEDS) with mosquitto
	FOREBAY_IMPORTS=$(or $(SEEDS),100) $(PYTEST) -n $(JOBS) tests/system/imports/test_mosquitto_differential.py

campaign-kills: .venv/.peers .venv/.installed  ## kill the broker 30 times (or SEEDS), with real clients on both sides
	FOREBAY_KILL_ROUNDS=$(or $(SEEDS),30) $(PYTEST) -n $(JOBS) tests/system/storage/test_kill.py

campaign-restarts: .venv/.peers .venv/.installed  ## restart the gateway and cut the links 20 times (or SEEDS), with Paho, MQTT.js and Paho Java
	FOREBAY_RESTARTS=$(or $(SEEDS),20) $(PYTEST) -n $(JOBS) tests/system/outputs/test_every_event_once.py

campaign-fuzz: .venv/.dev .venv/.installed  ## give each parser malformed input for a minute, or for FUZZ_SECONDS
	$(if $(filter x86_64,$(shell uname -m)),,$(error the fuzzer, atheris, needs an x86-64 machine))
	FOREBAY_REQUIRE_PEERS=1 FUZZ_SECONDS=$(or $(FUZZ_SECONDS),60) $(PYTEST) -s tests/fuzz

campaign-flash: .venv/.dev compile  ## compare the wear of a block device with forebay size; needs root
	FOREBAY_FLASH_S=100 $(PYTEST) -s tests/system/doctor/test_flash.py

campaign-package: .venv/.dev .venv/.installed  ## run the .deb in a clean Debian under systemd; needs root
	FOREBAY_PACKAGE=1 $(PYTEST) -s tests/system/install/test_package.py
