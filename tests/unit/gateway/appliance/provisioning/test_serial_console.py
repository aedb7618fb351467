import os
from pathlib import Path

import pytest

from gateway.appliance.provisioning import serial_console
from gateway.appliance.provisioning.effects import Places
from tests.unit.gateway.appliance.provisioning.booting import start

ON = "serial_console = true"


def ports(places: Places, command_line: str = "console=tty0") -> list[str]:
    return serial_console.wanted_ports(places.own, ["ttyS0"], command_line)


@pytest.mark.parametrize(
    ("cards", "wanted"),
    [
        ([""], []),
        (["not toml"], []),
        ([ON], ["ttyS0"]),
        (['serial_console = "/dev/ttyUSB1"'], ["ttyUSB1"]),
        ([ON, "serial_console = false"], []),
        ([ON, ""], []),
        ([ON, f"{ON}\nnot toml"], ["ttyS0"]),
    ],
)
def test_a_new_gateway_has_a_serial_console_only_if_its_card_asks(places, cards, wanted):
    for card in cards:
        start(places, card)
    assert ports(places) == wanted


def test_an_updated_gateway_keeps_its_console_until_its_card_refuses(places):
    (places.own / "hostname").write_text("line-4\n")
    start(places, 'hostname = "line-5"')
    assert ports(places) == ["ttyS0"]
    start(places, "serial_console = false")
    assert ports(places) == []


def test_a_kernel_console_gets_the_menu_too(places):
    start(places, "")
    assert ports(places, "console=tty0 console=ttyAMA0,115200") == ["ttyAMA0"]


@pytest.mark.parametrize("value", ['"COM1"', '"true"', '"../sda"', "1"])
def test_an_invalid_port_is_an_error(places, value):
    (error,) = start(places, f"serial_console = {value}").errors
    assert error.endswith('expected true or false without quotes, or a port such as "ttyS1"') and ports(places) == []


@pytest.fixture
def line():
    """The far end of a serial line, and the port."""
    far, near = os.openpty()
    yield far, Path(os.ttyname(near))
    os.close(far)
    os.close(near)


def test_ports_without_hardware_are_passed_over(line, tmp_path):
    far, port = line
    missing = [tmp_path / "ttyS3", Path(os.devnull)]
    assert serial_console.open_first(missing, tmp_path / "settings") is None
    opened, descriptor = serial_console.open_first([*missing, port], tmp_path / "settings")
    os.write(far, b"r\r")
    assert (opened, os.read(descriptor, 10)) == (port, b"r\n")
    os.close(descriptor)


def test_a_port_of_an_input_is_not_opened_under_any_name(line, tmp_path):
    _, port = line
    (tmp_path / "by-id").symlink_to(port)
    rows = ["", "address = 5", 'address = "modbus://10.0.0.6"', f'address = "modbus-rtu://{tmp_path}/by-id"']
    (tmp_path / "settings").write_text("".join(f"[[input]]\n{row}\n" for row in rows))
    assert serial_console.open_first([port], tmp_path / "settings") is None
    assert not serial_console.is_used_by_input(Path("/dev/ttyS0"), tmp_path / "settings")
