"""``make container TASK=core`` runs this inside the container, before the conformance tests and those of the plans.

``FOREBAY_ARCH`` names the container's architecture, and ``FOREBAY_MOVED_FOLDER`` a data folder of the machine outside.
"""

import importlib
import json
import os
import platform
import subprocess
import sys
from pathlib import Path

import pytest

from gateway.appliance.image.plan import ARCHITECTURES
from tests.compat.aged import open_with, what_it_holds
from tests.image.conftest import BUILD
from tests.image.moved_folder import LAST_PAYLOADS, PANEL, RECORD, RETAINED_PAYLOAD, RETAINED_TOPIC
from tests.support.aged import life
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import gateway_root, modules_to_compile

pytestmark = pytest.mark.timeout(1800)
ANSWER_S = 120


def test_the_core_is_the_installed_build_for_this_architecture():
    machine = ARCHITECTURES[os.environ["FOREBAY_ARCH"]]
    assert platform.machine() == machine
    assert gateway_root().is_relative_to("/opt/forebay")
    names = modules_to_compile()
    files = [importlib.import_module(name).__file__ for name in names]
    assert files and {Path(file).suffix for file in files} == {".so" if BUILD == "compiled" else ".py"}
    if BUILD == "compiled":
        # mypyc gives __file__ the suffix of the machine that has compiled, so look for the real files.
        ending = f".{sys.implementation.cache_tag}-{machine}-linux-gnu.so"
        missing = [name for name in names if not (gateway_root() / (name.replace(".", "/") + ending)).exists()]
        assert not missing


def test_the_demo_passes():
    done = subprocess.run([sys.executable, "-m", "gateway", "demo", "--json"], capture_output=True, text=True)
    assert done.returncode == 0 and json.loads(done.stdout)["passed"], done


def test_a_data_folder_of_another_architecture_opens_whole(tmp_path):
    original = Path(os.environ["FOREBAY_MOVED_FOLDER"])
    record = json.loads((original / RECORD).read_text())
    if record["machine"] == platform.machine():
        pytest.skip("the machine outside has the same architecture")
    assert len(record["holds"]["values"]) > life.NODES * life.TAGS
    life.copy(original, tmp_path)
    with open_with(gateway_root(), tmp_path) as gateway:
        holds = what_it_holds(gateway)
        *holds["holes"], of_the_kill = holds["holes"]
        assert holds == record["holds"] and of_the_kill["cause"] == "crash"
        with Wire.connect(gateway.broker.port, PANEL, clean=False, present=1, timeout=ANSWER_S) as panel:
            for payload in LAST_PAYLOADS:
                packet = panel.wait_for(mqtt.PUBLISH, ANSWER_S)
                panel.puback(packet["pid"])
                assert packet["payload"] == payload
            panel.subscribe(RETAINED_TOPIC)
            assert panel.wait_for(mqtt.PUBLISH, ANSWER_S)["payload"] == RETAINED_PAYLOAD
        assert gateway.broker.sigterm() == 0
