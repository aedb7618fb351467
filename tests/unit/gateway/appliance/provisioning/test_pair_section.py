"""The card's [pair], and how much of a card applies on a box of a pair."""

import contextlib
import dataclasses
from pathlib import Path

import pytest

from gateway.appliance.provisioning.applying import ERRORS, Scope, apply, skip_gateway
from gateway.appliance.provisioning.card import parse
from gateway.appliance.provisioning.effects import hostname, set_keys
from gateway.appliance.provisioning.pair_section import FOLDER, PairSection, is_on_card, stored
from gateway.common.settings.table import SettingsError
from tests.unit.gateway.appliance.provisioning.booting import NOW_MS, STAMP, card

PAIR = '[pair]\nbox = "a"\naddress = "192.0.2.10/24"\ninterface = "eth0"\nlink = "eth1"\npassword = "pair-secret"\n'
SECTION = PairSection("a", ("192.0.2.10/24",), ("eth0",), "eth1", "pair-secret")
USER = '[[user]]\nname = "boss"\nrole = "admin"\npassword = "boss-secret"\n'


@pytest.fixture
def box(places):
    (places.own / FOLDER).mkdir()
    return dataclasses.replace(places, links=lambda _: ["eth0", "eth1"])


def applied(places, scope, text=None):
    if text is not None:
        (places.fat / "forebay.toml").write_text(text)
    return apply(places, contextlib.nullcontext, NOW_MS, STAMP, scope=scope).errors


def on_volume(box):
    volume = box.data.with_name("volume")
    (volume / "data").mkdir(parents=True, exist_ok=True)
    return dataclasses.replace(box, data=volume / "data", settings=volume / "settings/forebay.toml")


def users(places):
    return places.users.read_text() if places.users.exists() else ""


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize(("old", "new"), [("\n", "\r\n"), ("\n", " \n\t"), ('"a"', '"A "'), ("/24", " / 24")])
def test_card_is_read_as_editors_save_it(tmp_path, encoding, old, new):
    data = PAIR.replace(old, new).encode(encoding)
    (tmp_path / "forebay.toml").write_bytes(data)
    assert parse(data).pair == SECTION
    assert is_on_card(tmp_path)


@pytest.mark.parametrize(("old", "new"), [("[pair]", "[Pair]"), ("[pair]", "#[pair]"), ("]", ""), ('"', "\u201d")])
def test_mistyped_and_misnamed_card_still_asks_for_a_pair(tmp_path, old, new):
    (tmp_path / "forebay.toml.txt").write_text(PAIR.replace(old, new))
    assert is_on_card(tmp_path)


def test_shipped_card_asks_for_no_pair():
    fat = Path(__file__).parents[5] / "images/fat"
    assert "[pair]" in (fat / "forebay.toml").read_text()
    assert not is_on_card(fat)


@pytest.mark.parametrize(
    ("old", "new", "error"),
    [
        ('box = "a"', "", "pair.box is missing"),
        ('"a"', '"c"', "pair.box"),
        ('"a"', "1", "pair.box"),
        ("/24", "", "prefix length"),
        (".10/", ".255/", "pair.address"),
        ("192.0.2.10/24", "2001:db8::1/64", "IPv4"),
        ('"eth0"', '["eth0", "eth2"]', "pair.interface"),
        ("eth1", "eth0", "a port of its own"),
        ("eth1", "eth7", "no such port"),
        ("pair-secret", "secret", "at least 8"),
        ("pair-secret", "", "type the password"),
        ("[pair]", '[network]\ninterface = "eth1"\n[pair]', "the link needs its own"),
        ("[pair]", '[network]\ninterface = "eth0"\naddress = "192.0.2.10/24"\n[pair]', "this is pair.address"),
    ],
)
def test_wrong_section_is_reported_and_stays_on_the_card(box, old, new, error):
    applied(box, Scope.NEW_BOX, PAIR.replace(old, new))
    report = (box.fat / ERRORS).read_text()
    assert error in report
    assert "secret" not in report
    assert stored(box.own) is None
    assert card(box) == PAIR.replace(old, new)


def test_single_gateway_cannot_join_later(places):
    assert "stays a single gateway" in applied(places, Scope.ALL, PAIR)[0]


def test_password_is_wiped_and_outlasts_an_edit(box):
    assert applied(box, Scope.NEW_BOX, PAIR) == []
    assert "pair-secret" not in card(box)
    assert applied(box, Scope.HOST, card(box).replace(".10/", ".20/")) == []
    assert stored(box.own) == dataclasses.replace(SECTION, address=("192.0.2.20/24",))


def test_card_of_a_spare_does_not_change_the_gateway(box):
    assert applied(box, Scope.NEW_BOX, PAIR + USER + '[settings]\nallow_anonymous = "true"\n') == []
    assert "boss" in users(box)
    assert not (box.fat / "ca.crt").exists()
    active = on_volume(box)
    assert applied(active, Scope.ALL) == []
    assert applied(box, Scope.HOST, 'hostname = "renamed"\n' + card(box)) == []
    assert applied(active, Scope.ALL) == []
    assert "boss" not in users(active)
    assert "allow_anonymous" not in active.settings.read_text()
    assert (box.fat / "ca.crt").exists()


def test_spare_with_a_copy_of_a_wiped_card_has_no_errors(box):
    assert applied(box, Scope.NEW_BOX, PAIR + USER.replace("boss-secret", "")) != []
    skip_gateway(box)
    active = on_volume(box)
    assert applied(active, Scope.ALL) == []
    assert not (box.fat / "forebay-errors.txt").exists()
    assert applied(active, Scope.ALL, 'hostname = "renamed"\n' + card(box)) == []


def test_later_edit_keeps_its_secret_until_the_takeover(box):
    applied(box, Scope.NEW_BOX, PAIR)
    assert applied(box, Scope.HOST, 'hostname = "renamed"\n' + card(box) + USER) == []
    assert applied(box, Scope.HOST) == []
    assert hostname(box) == "renamed"
    assert "boss-secret" in card(box)
    assert applied(on_volume(box), Scope.ALL) == []
    assert "boss" in users(on_volume(box))
    assert "boss-secret" not in card(box)


def test_management_listens_on_the_floating_address_but_not_on_that_of_a_box(box):
    assert applied(box, Scope.ALL, f'{PAIR}[network]\ninterface = "eth0"\naddress = "192.0.2.11/24"\n') == []
    set_keys(box, {"http.listen_tls": ["192.0.2.10:8443"]}, STAMP)
    with pytest.raises(SettingsError, match=r"an address from \[pair\]"):
        set_keys(box, {"http.listen_tls": ["192.0.2.11:8443"]}, STAMP)
