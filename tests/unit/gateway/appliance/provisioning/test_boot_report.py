import contextlib
import os
import subprocess
import threading
from pathlib import Path

import pytest

from gateway.appliance import systemd
from gateway.appliance.provisioning import boot_report
from gateway.appliance.provisioning.applying import note_start_error
from gateway.appliance.provisioning.boot_report import APPLYING, RUNNING, STANDBY, STARTING, CardCopy, Report
from gateway.appliance.provisioning.effects import Places
from gateway.broker.net.control_path import NOT_STARTED
from gateway.common.installation import broker_state, pair
from gateway.common.system.addresses import Address
from gateway.common.system.sd_daemon import EXIT_RESTART
from gateway.common.util.files import folder_lock
from tests.unit.gateway.appliance.provisioning.booting import start

NOTE_BROKER = Path(__file__).parents[5] / "images/overlay/usr/lib/forebay/note-broker"
FIREWALL = {"run/forebay-firewall.json": "[]"}
GOOD = Report(RUNNING, [], "line-4.local", "0.7.0", "PC", ["eth0, connected, 192.0.2.5"])


def put(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def test_report_has_the_stage_the_board_and_each_port(tmp_path, monkeypatch):
    monkeypatch.setattr(boot_report, "addresses", lambda: [Address("169.254.7.7", "eth0")])
    files = {
        "usr/lib/forebay/image.json": '{"board": "rpi", "version": "0.7.0"}',
        "sys/firmware/devicetree/base/model": "Raspberry Pi 4 Model B\0",
        "etc/hostname": "line-4\n",
        "sys/class/net/eth0/address": "02:00:00:00:00:01\n",
        "sys/class/net/eth0/carrier": "1\n",
        "sys/class/net/eth1/address": "02:00:00:00:00:02\n",
        "sys/class/net/eth1/carrier": "0\n",
    }
    put(tmp_path, files)
    assert boot_report.observe(tmp_path, RUNNING, []).text().split("\r\n") == [
        "stage:   running",
        "error:   none",
        "name:    line-4.local",
        "version: 0.7.0",
        "board:   Raspberry Pi 4 Model B (image rpi)",
        "port:    eth0, MAC 02:00:00:00:00:01, connected, 169.254.7.7",
        "port:    eth1, MAC 02:00:00:00:00:02, not connected, no address",
        "",
    ]


@pytest.mark.parametrize(
    ("files", "stage", "error"),
    [
        ({"settings/forebay-errors.txt": "of the last boot"}, APPLYING, ""),
        (FIREWALL, STARTING, ""),
        ({**FIREWALL, broker_state.FILE: "ready"}, RUNNING, ""),
        ({**FIREWALL, broker_state.FILE: "stopped"}, STARTING, ""),
        ({**FIREWALL, broker_state.FILE: "watchdog"}, STARTING, "the broker has failed (watchdog)"),
        ({**FIREWALL, broker_state.FILE: "management only"}, STARTING, "the broker cannot start"),
        ({broker_state.FILE: "ready"}, RUNNING, "the network is off"),
        ({**FIREWALL, broker_state.FILE: "watchdog", pair.STATUS: "{}"}, STANDBY, ""),
    ],
)
def test_stage_and_error_follow_the_machine(tmp_path, files, stage, error):
    put(tmp_path, files)
    errors = boot_report.errors_of(tmp_path, stage)
    assert boot_report.stage_of(tmp_path) == stage
    assert len(errors) == bool(error) and "".join(errors).startswith(error)


def test_card_errors_come_without_headings_or_secrets_and_are_limited(places: Places):
    start(places, '[[uplink]]\nname = "a"\naddresses = ["nonsense://me:url-secret@host"]\npassword = "own-secret"')
    note_start_error(places.fat, contextlib.nullcontext, "no port")
    first, second = boot_report.card_errors(places.fat)
    assert first.startswith("uplink a: ") and "secret" not in first and second == "no port"
    start(places, "".join(f"key{number} = 1\n" for number in range(9)))
    assert boot_report.card_errors(places.fat)[boot_report.ERRORS_MAX :] == ["and 4 more in forebay-errors.txt"]


def written(on_card, *periods):
    """Return the texts that reach the card, from reports that each last for some seconds."""
    texts, now = [], 0
    card = CardCopy(on_card, texts.append)
    for report, seconds in periods:
        for _ in range(seconds):
            now += 1
            card.update(report, now)
    return texts


def test_a_boot_like_the_last_writes_nothing():
    boot = [(GOOD._replace(stage=APPLYING), 60), (GOOD._replace(stage=STARTING), 60), (GOOD._replace(ports=[]), 5)]
    assert written(GOOD.text(), *boot, (GOOD, 600)) == []


def test_a_first_boot_and_a_boot_that_hangs_are_written():
    starting = GOOD._replace(stage=STARTING)
    assert written("", (starting, 20), (GOOD, 600)) == [starting.text(), GOOD.text()]
    assert written(GOOD.text(), (starting, 600)) == [starting.text()]


def test_a_loose_cable_is_written_once_an_hour_in_the_end():
    unplugged = GOOD._replace(ports=["eth0, not connected"])
    texts = written("", *[(unplugged, 30), (GOOD, 30)] * 150, (unplugged, 3600))
    assert len(texts) <= boot_report.PROMPT_WRITES + 3 and texts[-1] == unplugged.text()


@pytest.mark.parametrize(
    ("report", "trigger", "delay"),
    [
        (GOOD, "heartbeat", ""),
        (GOOD._replace(stage=STARTING), "timer", "1000"),
        (GOOD._replace(errors=["a"]), "timer", "100"),
    ],
)
def test_led_tells_three_states_apart(tmp_path, report, trigger, delay):
    boot_report.show_on_led(tmp_path, report)  # a PC has none
    put(tmp_path, {"sys/class/leds/ACT/delay_on": ""})
    boot_report.show_on_led(tmp_path, report)
    assert [(tmp_path / "sys/class/leds/ACT" / name).read_text() for name in ("trigger", "delay_on")] == [
        trigger,
        delay,
    ]


def test_card_is_not_remounted_while_an_update_writes_to_it(tmp_path, monkeypatch):
    remounts = []
    monkeypatch.setattr(systemd, "run", lambda *command: remounts.append(command[2]))
    reporter = threading.Thread(target=boot_report.write_to_card, args=(tmp_path, "text"))
    with folder_lock(tmp_path, alone=False), folder_lock(tmp_path, alone=False):  # the updater, and its backend
        reporter.start()
        reporter.join(0.1)
        assert remounts == []
    reporter.join()
    assert remounts == ["remount,rw", "remount,ro"] and (tmp_path / boot_report.FILE).read_text() == "text"


@pytest.mark.parametrize(
    ("event", "variables", "state"),
    [
        ("started", {"TEXT": "listening on 0.0.0.0:1883"}, broker_state.READY),
        ("started", {"TEXT": f"{NOT_STARTED}: no port"}, broker_state.MANAGEMENT_ONLY),
        ("ended", {"SERVICE_RESULT": "success", "EXIT_STATUS": "0"}, broker_state.STOPPED),
        ("ended", {"SERVICE_RESULT": "exit-code", "EXIT_STATUS": str(EXIT_RESTART)}, broker_state.STOPPED),
        ("ended", {"SERVICE_RESULT": "watchdog", "EXIT_STATUS": "ABRT"}, "watchdog"),
    ],
)
def test_the_images_script_records_the_brokers_state(tmp_path, event, variables, state):
    put(tmp_path, {"run/systemctl": '#!/bin/sh\necho "$TEXT"\n'})
    (tmp_path / "run/systemctl").chmod(0o755)
    env = {"PATH": f"{tmp_path}/run:{os.defpath}", **variables}
    subprocess.run([NOTE_BROKER, event, tmp_path / broker_state.FILE], env=env, check=True)
    assert broker_state.read(tmp_path) == state
