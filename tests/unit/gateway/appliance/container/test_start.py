"""What a container's start writes to its volume, across containers that differ in name, address and variables."""

import tomllib

import pytest

from gateway.appliance.container import paths, start
from gateway.appliance.provisioning.effects import Places
from gateway.common.auth.ca import Authority
from gateway.common.system.addresses import Address
from gateway.common.system.clock import read_clocks

pytestmark = pytest.mark.slow


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Return a function that prepares the volume as a new container does, and returns the certificate's hosts."""
    own, config, data = tmp_path / "etc/container", tmp_path / "etc/forebay.toml", tmp_path / "lib"
    for name, path in {"OWN": own, "CONFIG": config, "DATA": data}.items():
        monkeypatch.setattr(paths, name, path)
    monkeypatch.setattr(start, "PLACES", Places(own, own, config, data))
    monkeypatch.setattr(start, "_TEMPORARY", own / "tmp")

    def run(number, **environment):
        monkeypatch.setattr(start.socket, "gethostname", lambda: f"container-{number}")
        monkeypatch.setattr(start, "addresses", lambda: [Address(f"172.18.0.{number}", "eth0")])
        start._prepare(environment)
        return set(Authority(data / "ca", read_clocks().wall_ms).issued()[-1].hosts)

    return run


def test_certificate_keeps_its_hosts_until_others_are_given(run):
    run(1, FOREBAY_HOSTS="ipc-4.example.com,192.0.2.10,[2001:db8::4]")
    for number in range(2, 13):  # more addresses than the renewal keeps
        hosts = run(number, FOREBAY_HOSTS="")
    assert {"ipc-4.example.com", "192.0.2.10", "2001:db8::4"} <= hosts and "container-1" not in hosts
    hosts = run(13, FOREBAY_HOSTS="ipc-5.example.com")
    assert "ipc-5.example.com" in hosts and "ipc-4.example.com" not in hosts


def test_volume_without_a_record_of_its_hosts_keeps_the_names_of_its_certificate(run):
    run(1, FOREBAY_HOSTS="ipc-4.example.com")
    (paths.OWN / "hosts").unlink()
    run(2)
    hosts = run(3)
    assert "ipc-4.example.com" in hosts and not hosts & {"container-1", "container-2"}


@pytest.mark.parametrize("word", ["${FOREBAY_HOSTS:-}", "https://ipc-4", "ipc-4:8443"])
def test_word_that_is_no_host_is_reported_and_left_out(run, capsys, word):
    assert word not in run(1, FOREBAY_HOSTS=word)
    assert f"FOREBAY_HOSTS: {word} is ignored" in capsys.readouterr().err


def test_international_name_is_certified_as_clients_verify_it(run):
    assert "xn--mnchen-3ya.example" in run(1, FOREBAY_HOSTS="münchen.example") & run(2)


def test_first_start_listens_on_both_families_and_prints_the_published_address(run, capsys):
    run(1, FOREBAY_HOSTS="ipc-4.example.com", FOREBAY_PORTS="18443:8443")
    assert "Open https://ipc-4.example.com:18443/ in a browser" in capsys.readouterr().out
    settings = tomllib.loads(paths.CONFIG.read_text())
    found = [settings["listen"], settings["listeners"]["tls"], settings["http"]["listen_tls"]]
    assert found == [[f"0.0.0.0:{port}", f"[::]:{port}"] for port in (1883, 8883, 8443)]
