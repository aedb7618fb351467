"""The console as a process, on a pseudo-terminal that stands for the serial port."""

import os
import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow
CONSOLE = """
import sys
from pathlib import Path
from gateway.appliance.provisioning import serial_console
from gateway.appliance.provisioning.effects import Places
from gateway.cli import appliance
from gateway.common.installation.facts import Facts

top, port = map(Path, sys.argv[1:])
appliance.PLACES, appliance.FAT = Places(top, top, top / "settings.toml", top), top
appliance.read = lambda: Facts(*["none"] * 7, "ok", "")
serial_console.wanted_ports = lambda *_: [str(port)]
appliance.console(serial=True)
"""


def start(top, port):
    (top / "settings.toml").write_text(f'data_dir = "{top}"\n')
    command = [sys.executable, "-c", CONSOLE, top, port]
    return subprocess.Popen(
        command, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, start_new_session=True, text=True
    )


def read_until(descriptor, text):
    heard = b""
    while text not in heard:
        heard += os.read(descriptor, 4096)
    return heard


def test_a_missing_port_is_no_failure_that_systemd_would_restart(tmp_path):
    with start(tmp_path, os.devnull) as console:
        assert "the port is missing" in console.stderr.read()
    assert console.returncode == 0


def test_the_console_leaves_its_port_to_an_input_even_during_a_question(tmp_path):
    far, near = os.openpty()
    port = os.ttyname(near)
    with start(tmp_path, port) as console:
        try:
            assert b"Enter: refresh" in read_until(far, b"\n> ")
            for typed, question in ((b"u\r", b"user: "), (b"anna\r", b"password: ")):
                os.write(far, typed)
                read_until(far, question)
            os.write(far, b"long-secret\r")
            assert b"secret" not in read_until(far, b"password again: ")
            (tmp_path / "settings.toml").write_text(f'[[input]]\naddress = "modbus-rtu://{port}"\n')
            assert f"the console leaves {port} to an input" in console.stderr.read()
            assert console.wait() == 0
        finally:
            console.kill()
            os.close(far)
            os.close(near)
