"""Editing the SD card's provisioning file changes only the edited settings, and never loses or leaks a secret."""

import base64
import os
import shutil
import ssl
import tomllib
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import trustme

from gateway.appliance.provisioning import applying, card_files, effects
from gateway.appliance.provisioning.applying import ERRORS
from gateway.appliance.provisioning.card import parse
from gateway.appliance.provisioning.card_changes import Changes
from gateway.appliance.provisioning.effects import Places, add_uplink, add_user, give, set_keys
from gateway.appliance.provisioning.host import WIFI, read_host
from gateway.appliance.provisioning.topology import FIRST as NETWORK
from gateway.common.auth.certificates import read_chain
from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access
from gateway.common.util.fingerprint import fingerprint
from tests.unit.gateway.appliance.provisioning.booting import STAMP, card, start

pytestmark = pytest.mark.slow

UPLINK = '[[uplink]]\nname = "cloud"\naddresses = ["mqtts://a:8883"]\nrules = [{ direction = "out", filter = "a/#" }]\n'
FULL = f"""hostname = "line-4"
[network]
address = "192.0.2.5/255.255.255.0"
[wifi]
ssid = "plant"
password = "radio-secret"
[[user]]
name = "boss"
role = "admin"
password = "boss-secret"
[[user]]
name = "plc"
role = "device"
password = "plc-secret"
{UPLINK}user = "gw"
password = "uplink-secret"
[settings]
store.max_bytes = "64MiB"
"""


def edit(places: Places, old: str, new: str) -> list[str]:
    assert old in card(places)
    return start(places, card(places).replace(old, new, 1)).errors


def stored(places: Places) -> dict[str, Any]:
    return tomllib.loads(places.settings.read_text())


@pytest.mark.parametrize("first_release", [False, True], ids=["", "applied by the first release"])
def test_editing_the_card_keeps_stored_secrets_and_changes_made_on_the_gateway(
    places: Places, first_release: bool
) -> None:
    assert start(places, FULL).errors == []
    assert Access(places.access).admins == {"boss"} and Access(places.access).roles["plc"] == "device"
    assert "secret" not in card(places) + (places.own / "card.json").read_text()
    set_keys(places, {"store.max_bytes": "2GiB"}, STAMP)
    add_uplink(places, {**stored(places)["uplink"][0], "client_id": "later"}, STAMP)
    add_user(places, "plc", "", "application")
    if first_release:
        (places.own / "card.json").unlink()
        assert not start(places).applied
    assert edit(places, "mqtts://a", "mqtts://b") == edit(places, '"plant"', '"hall"') == []
    assert edit(places, 'role = "device"\npassword = ""', 'role = "device"\npassword = "new-secret"') == []
    (uplink,) = stored(places)["uplink"]
    assert (uplink["addresses"], uplink["password"]) == (["mqtts://b:8883"], "uplink-secret")
    assert (uplink["client_id"], stored(places)["store"]["max_bytes"]) == ("later", "2GiB")
    wifi = read_host(places.own).wifi
    assert wifi is not None and (wifi.ssid, wifi.password) == ("hall", "radio-secret")
    assert Passwords(places.users).verify("plc", b"new-secret") and Access(places.access).roles["plc"] == "application"
    assert edit(places, 'role = "admin"', 'role = "operator"') == [] and start(places).code


def test_card_with_wiped_passwords_reports_them_as_missing_on_a_fresh_gateway(places: Places) -> None:
    start(places, FULL)
    for path in (places.data, places.settings.parent, places.own / "wifi"):
        shutil.rmtree(path)
    places.data.mkdir()
    places.applied.unlink()
    (places.own / "card.json").unlink()
    errors = start(places).errors
    assert [line.partition(":")[0] for line in errors] == ["wifi.password", "uplink cloud", "user boss", "user plc"]
    assert not (places.own / WIFI).exists() and "uplink" not in stored(places)
    assert start(places).errors == [] and "user boss" in (places.fat / ERRORS).read_text(), "the report stays"


def test_open_wifi_network_must_be_enabled_explicitly(places: Places) -> None:
    assert "open = true" in start(places, '[wifi]\nssid = "guest"\n').errors[0]
    assert edit(places, "\n", "\nopen = true\n") == []
    assert "key_mgmt=NONE" in (places.own / WIFI).read_text()


def test_static_address_binds_one_port_and_stays_until_its_section_is_removed(places: Places) -> None:
    start(places, FULL)
    assert {"Name=enp2s0", "Address=192.0.2.5/24"} <= set((places.own / NETWORK).read_text().splitlines())
    assert edit(places, "[network]", "[Network]") and (places.own / NETWORK).exists()
    assert edit(places, '[Network]\naddress = "192.0.2.5/255.255.255.0"\n', "") == []
    assert not (places.own / NETWORK).exists()


def test_only_applied_passwords_are_wiped_and_their_bytes_overwritten(places: Places) -> None:
    text = FULL.replace("[wifi]", "[WiFi]").replace('"device"', '"devise"').replace("\n", "\r\n")
    (places.fat / "forebay.toml").write_bytes(text.encode("utf-16"))
    with (places.fat / "forebay.toml").open("rb", buffering=0) as old:
        assert len(start(places).errors) == 2
        assert not any(old.read())
    left = (places.fat / "forebay.toml").read_bytes().decode("utf-16")
    assert left == text.replace("boss-secret", "").replace("uplink-secret", "")
    assert "plc" not in Passwords(places.users).names()


def test_certificate_files_are_copied_and_private_keys_erased(places: Places) -> None:
    plant = trustme.CA()
    client = plant.issue_cert("gateway")
    (places.fat / "ca.crt").write_bytes(ssl.PEM_cert_to_DER_cert(plant.cert_pem.bytes().decode()))
    client.cert_chain_pems[0].write_to_path(places.fat / "me.crt")
    text = f'{UPLINK}ca = "/settings/ca.crt"\ncert = "me.crt"\nkey = "me.key"\n'
    assert start(places, text).errors == ["uplink cloud: key: me.key: there is no such file beside the setup file"]
    plant.private_key_pem.write_to_path(places.fat / "me.key")
    assert "mismatch" in start(places).errors[0] and (places.fat / "me.key").exists()
    (places.fat / "me.key").write_bytes(client.private_key_pem.bytes().decode().encode("utf-16"))
    assert start(places).errors == [] and not (places.fat / "me.key").exists()
    assert not start(places).applied and edit(places, "mqtts://a", "mqtts://b") == []
    (uplink,) = stored(places)["uplink"]
    assert Path(uplink["key"]).read_bytes() == client.private_key_pem.bytes()
    assert Path(uplink["ca"]).read_bytes() == plant.cert_pem.bytes()
    assert (places.fat / "forebay-ca.crt").read_bytes() == (places.data / "ca/ca.crt").read_bytes()


def test_ca_certificate_and_its_fingerprint_are_written_to_the_sd_card(places: Places) -> None:
    start(places, '[settings]\nhttp.listen_tls = []\nlisteners.tls = ["192.0.2.5:8883"]\n')
    assert (stored(places)["http"]["listen_tls"], stored(places)["listeners"]["tls"]) == ([], ["192.0.2.5:8883"])
    (authority,) = read_chain(places.fat / "ca.crt")
    assert read_chain(Path(stored(places)["tls"]["cert"]))[1:] == [authority] == read_chain(places.data / "ca/ca.crt")
    assert fingerprint(authority.der) in (places.fat / "forebay-fingerprint.txt").read_text()


def test_ssh_is_enabled_only_while_the_sd_card_has_a_key(places: Places) -> None:
    key = "ssh-ed25519 " + base64.b64encode(b"\0\0\0\x0bssh-ed25519\0\0\0\x20" + bytes(32)).decode()
    assert start(places, "").ssh_keys == ()
    assert start(places, f'ssh_keys = ["{key} me@laptop"]\n').ssh_keys == start(places).ssh_keys == (key,)
    (places.fat / "authorized_keys").write_bytes(f"# mine\r\n{key}\r\n".encode("utf-16"))
    assert start(places, "").ssh_keys == (key,)
    (places.fat / "authorized_keys").write_bytes(trustme.CA().private_key_pem.bytes())
    found = start(places)
    assert found.ssh_keys == () and "private key" in (places.fat / ERRORS).read_text()
    (places.fat / "authorized_keys").unlink()
    assert start(places).ssh_keys == () and not (places.fat / ERRORS).exists()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as other users")
def test_root_does_not_follow_symlinks_in_the_folders_of_the_gateway(
    places: Places, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(places.own.parent)  # the folders above are closed to other users
    places = Places(Path("fat"), Path("own"), Path("etc/forebay.toml"), Path("data"))
    Path().chmod(0o755)
    start(places, "")
    Path("own/private").write_text("of root")
    Path("own/private").chmod(0o600)
    places.users.unlink()
    places.users.symlink_to("../own/private")
    give(places.data, 5883, 5883)
    give(places.settings.parent, 5883, 5883)
    errors = start(places, '[user]\nname = "plc"\npassword = "12345678"\n').errors
    assert "user plc: data/passwd: cannot be read: Permission denied" in errors
    assert places.users.is_symlink() and Path("own/private").read_text() == "of root"


def applied(places, record, text):
    """Apply a card without the other steps of a boot."""
    parsed = parse(text.encode())
    effects.first_settings(places, STAMP)
    changes = Changes(
        places, parsed, card_files.read_files(places.fat, parsed), record, partial(applying._step, []), STAMP
    )
    changes.apply_gateway()
    return changes


@pytest.mark.parametrize(
    ("lines", "keys"), [("", set()), ('user = "gw"\npassword = ""\npassword_file = "word"', {"user", "password_file"})]
)
def test_stored_password_of_an_uplink_goes_when_it_has_no_use(places, lines, keys):
    record = {}
    (places.fat / "word").write_text("secret")
    applied(places, record, UPLINK + 'user = "gw"\npassword = "first"')
    applied(places, record, UPLINK + lines)
    assert stored(places)["uplink"][0].keys() & {"user", "password", "password_file"} == keys


def test_secret_file_stays_on_the_card_while_a_failed_item_needs_it(places):
    (places.fat / "word").write_text("secret")
    good = UPLINK + 'user = "gw"\npassword_file = "word"\n'
    changes = applied(places, {}, good + good.replace("cloud", "bad").replace("mqtts", "typo"))
    assert (changes.applied, changes.secret_files) == ({"uplink cloud"}, set())


@pytest.mark.parametrize(("text", "kept"), [("", {"network"}), ("[usr]", {"network", "user ann"})])
def test_removed_item_is_forgotten_unless_it_may_be_a_typing_error(places, text, kept):
    assert applied(places, {"network": {}, "user ann": {}}, text).record.keys() == kept
