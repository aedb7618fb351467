"""Run the commands of the appliance tutorial and the commissioning list, as printed, on a gateway in a folder."""

import asyncio
import json
import os
import re
import shlex
import subprocess
import sys
import threading
from pathlib import Path

import pytest
import trustme

from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay
from tests.support.process.harness import REPO, free_port, gateway_root
from tests.support.process.managed_gateway import PASSWORD, Managed, managed
from tests.support.process.waiting import until

# These need a disk to flash, a reboot or a second unit. tests/image/test_journey.py runs them in QEMU.
NEED_HARDWARE = ("image flash", "update install", "--name spare", "--gateway spare")


def commands_of(page: str) -> list[str]:
    text = (REPO / "docs" / page).read_text().replace("\\\n", "")
    found = re.findall(r"(?m)(?:^ {4,}|`)forebay ([^`\n]+)", text)
    return [line for line in found if not any(words in line for words in NEED_HARDWARE)]


def follow_tutorial(forebay: Forebay, gateway: Managed) -> None:
    authority = trustme.CA()
    authority.cert_pem.write_to_path("cloud-ca.crt")
    certificate = authority.issue_cert("line-4")
    certificate.cert_chain_pems[0].write_to_path("line-4.crt")
    certificate.private_key_pem.write_to_path("line-4.key")
    own = {
        "line-4.local": f"127.0.0.1:{gateway.https} --name line-4 --fingerprint {gateway.fingerprint}",
        "ABCD-EFGH-JKMN": gateway.code,
        "broker.example.com:8883": f"127.0.0.1:{free_port()}",
    }
    collectors, out = [], ""
    try:
        for line in commands_of("install/first-gateway.md"):
            words = shlex.split(re.sub("|".join(map(re.escape, own)), lambda found: own[found[0]], line))
            if "collect" in words:  # it stays running, with the password that the step before has printed
                password = re.findall(r"(?i)password\W+(\w{24})\b", out)[0]
                env = {**os.environ, "PYTHONPATH": str(gateway_root()), "FOREBAY_PASSWORD": password}
                collectors.append(subprocess.Popen([sys.executable, "-P", "-m", "gateway", *words], env=env))
                continue
            code, out, err = forebay(*words)
            assert code == 0, (line, out, err)
        collected = Path("line4.jsonl")
        asyncio.run(until(lambda: collected.exists() and collected.read_text().endswith("\n")))
    finally:
        for process in collectors:
            process.terminate()
            process.wait()
    assert json.loads(json.loads(collected.read_text())["payload"])["metrics"][0]["value"] == 21.5


def follow_commissioning_list(forebay: Forebay, gateway: Managed) -> None:
    stop = threading.Event()

    def publish() -> None:
        with Wire.connect(gateway.broker.port, "press", username="plc", password=PASSWORD.encode()) as wire:
            while not stop.wait(0.05):
                wire.publish_done("line4/temperature", b"21.5")

    lines = commands_of("go-live/checklist.md")
    assert {line.split()[0] for line in lines} >= {"time", "user", "size", "doctor", "status", "report"}
    device = threading.Thread(target=publish)
    device.start()
    try:
        for line in lines:
            code, out, err = forebay("--gateway", "line-4", *shlex.split(line.replace("--measure 60s", "--measure 2s")))
            is_check = line.startswith(("doctor", "report"))  # they find the stopped collector and the absent cloud
            assert out and code in ((0, 1, 4) if is_check else (0,)), (line, out, err)
    finally:
        stop.set()
        device.join()


def test_tutorial_and_commissioning_list_work_as_printed(forebay: Forebay, monkeypatch: pytest.MonkeyPatch) -> None:
    with managed() as gateway:
        monkeypatch.setenv("FOREBAY_PASSWORD", PASSWORD)
        follow_tutorial(forebay, gateway)
        follow_commissioning_list(forebay, gateway)
