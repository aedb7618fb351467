"""A network change stays only if it is confirmed."""

import contextlib

import pytest

from gateway.appliance import privileged
from gateway.appliance.privileged import PrivilegedError, socket_path
from gateway.provisioning.applying import apply
from gateway.provisioning.host import read_files, read_host
from gateway.root_service.call import System
from gateway.system.clock import read_clocks
from tests.root_service import commands, root_service, wait_for

CHANGES = {
    "hostname": "line-5",
    "network": {"address": "192.0.2.5/24", "interface": "enp1s0", "dns": ["192.0.2.1"]},
    "wifi": {"ssid": "plant", "password": 'radio "secret"'},
}


def confirmed(changes: dict[str, object]) -> None:
    trial = privileged.network_set(changes)["id"]
    wait_for(lambda: privileged.network_get()["trial"]["in_effect"])
    privileged.network_confirm(trial)


def test_a_confirmed_change_stays(service: System) -> None:
    confirmed(CHANGES)
    found = privileged.network_get()
    assert (found["hostname"], found["network"]["address"], found["trial"]) == ("line-5", "192.0.2.5/24", None)
    assert "secret" not in str(found)
    assert commands(service) == ["networkctl reload"]
    assert (service.root / "proc/sys/kernel/hostname").read_text() == "line-5"
    confirmed({"wifi": {**found["wifi"], "ssid": "hall"}, "network": None})
    machine = privileged.machine_backup()
    assert machine is not None and machine["network"] is None
    assert (machine["wifi"]["ssid"], machine["wifi"]["password"]) == ("hall", 'radio "secret"')


def test_an_unconfirmed_change_is_reverted(service: System) -> None:
    before = read_files(service.own)
    trial = privileged.network_set(CHANGES, revert_after_s=1)["id"]
    wait_for(lambda: commands(service) == ["networkctl reload"] * 2)
    assert read_files(service.own) == before
    assert (service.root / "proc/sys/kernel/hostname").read_text() == "line-4"
    with pytest.raises(PrivilegedError, match="confirmed or reverted"):
        privileged.network_confirm(trial)


@pytest.mark.parametrize("power_cut", [True, False], ids=["power cut", "service killed"])
def test_an_interrupted_trial_is_reverted(system: System, power_cut: bool) -> None:
    before = read_files(system.own)
    with root_service(system, socket_path()):
        privileged.network_set(CHANGES)
        with pytest.raises(PrivilegedError, match="earlier network change"):
            privileged.network_set({"hostname": "line-6"})
    assert read_host(system.own).hostname == "line-5"
    if power_cut:
        assert apply(system.places, contextlib.nullcontext, read_clocks().wall_ms, "second").errors == []
    else:
        with root_service(system, socket_path()):
            assert privileged.network_get()["trial"] is None
    assert read_files(system.own) == before


def test_invalid_changes_change_nothing(service: System) -> None:
    before = read_files(service.own)
    for changes in (
        {"hostname": "a\nb"},
        {"hostname": "fine", "network": {"address": "10.0.0.1/24\nDNS=192.0.2.9"}},
        {"network": {"dns": ["fe80::1%a\nDHCP=yes"]}},
        {"wifi": {"ssid": "plant"}},
        {"ssh_keys": []},
    ):
        with pytest.raises(PrivilegedError):
            privileged.network_set(changes)
    assert read_files(service.own) == before and privileged.network_get()["trial"] is None
