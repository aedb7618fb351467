from pathlib import Path

import pytest

from gateway.appliance.network_check import Link, problem

UP, SPARE = Link("eth0", "aa", True, "192.0.2.5"), Link("eth1", "bb", True, "")
VLAN = UP._replace(name="eth0.5")


@pytest.mark.parametrize(
    ("before", "now", "said"),
    [
        ([UP, SPARE], [UP._replace(ip="192.0.2.77")], ""),
        ([UP], [UP._replace(name="end0")], ""),
        ([SPARE], [SPARE], ""),
        ([UP], [], "eth0 had 192.0.2.5, and now is missing"),
        ([UP], [UP._replace(ip=""), SPARE._replace(ip="10.0.0.2")], "now has no address"),
        ([UP], [UP._replace(ip="2001:db8::5")], "now has no address"),
        ([UP, VLAN], [UP], "eth0.5 had"),
        (None, [UP, SPARE], ""),
        (None, [SPARE._replace(has_carrier=False)], ""),
        (None, [SPARE], "no port has an address"),
        (None, [], "no port was found"),
    ],
)
def test_problem(before: list[Link] | None, now: list[Link], said: str) -> None:
    found = problem(before, now)
    assert said in found and bool(found) == bool(said)


@pytest.mark.parametrize(
    "unit",
    [
        "images/overlay/usr/lib/systemd/system/forebay-usb-update.service",
        "systemd/forebay-root.service",
        "systemd/forebay-confirm.service",
    ],
)
def test_units_that_install_or_confirm_may_read_addresses(unit: str) -> None:
    assert "\nRestrictAddressFamilies=AF_INET " in (Path(__file__).parents[4] / unit).read_text()
