"""``forebay image flash --card``, and the check of the card file (settings on the SD card) that it shares with ``config
check``.
"""

import subprocess
from pathlib import Path

import pytest
import trustme

from gateway.appliance.provisioning.card import parse
from gateway.appliance.provisioning.card_check import is_card, problems, warnings
from gateway.appliance.provisioning.card_files import CardFile
from tests.support.process.command import Forebay

pytestmark = pytest.mark.slow

SHIPPED = Path(__file__).parents[5] / "images/fat/forebay.toml"
CARD = """hostname = "any"
[[uplink]]
name = "cloud"
addresses = ["mqtts://a:8883"]
ca = "tls/plant.crt"
rules = [{ direction = "out", filter = "a/#" }]
[settings]
listeners.tls = ["0.0.0.0:8884"]
"""
needs_tools = pytest.mark.needs("mcopy", "sfdisk")


def image(path: Path, table: str) -> Path:
    path.write_bytes(bytes(6 << 20))
    layout = f"label: {table}\nstart=2048,size=2048\nstart=4096,size=4096\n"
    subprocess.run(["sfdisk", "-q", path], input=layout, text=True, check=True)
    subprocess.run(["mformat", "-i", f"{path}@@2M", "-T", "4096", "-v", "FOREBAY", "::"], check=True)
    subprocess.run(["mcopy", "-i", f"{path}@@2M", SHIPPED, "::"], check=True)
    return path


def read(disk: Path, name: str) -> bytes:
    return subprocess.run(["mcopy", "-i", f"{disk}@@2M", f"::{name}", "-"], capture_output=True, check=True).stdout


@pytest.fixture
def card(tmp_path: Path) -> Path:
    (tmp_path / "tls").mkdir()
    trustme.CA().cert_pem.write_to_path(tmp_path / "tls/plant.crt")
    (tmp_path / "card.toml").write_text(CARD)
    return tmp_path / "card.toml"


def test_card_file_is_checked_without_being_changed(card: Path) -> None:
    assert is_card(card) and problems(card) == problems(SHIPPED) == []
    text = f'{CARD}log.level = "loud"\n[user]\nname = "a"\nrole = "boss"\npassword = "12345678"\n'
    card.write_text(text)
    assert [line.partition(":")[0] for line in problems(card)] == ["settings log.level", "user a"]
    assert card.read_text() == text
    for text, expected in (('data_dir = "var"', False), ("# hostname = a\nx", False), ("hostname = line-4", True)):
        card.write_text(text)
        assert is_card(card) is expected


def test_config_check_warns_of_a_valid_but_unusable_card_file(forebay: Forebay, card: Path) -> None:
    text = '[network]\ninterface = "eth0"\nallow = ["mqtt"]\n[[collector]]\nname = "t"\nproduct = "telegraf"\n'
    card.write_text(f'{text}password = "12345678"\ntopics = ["spBv1.0/#"]\n')
    code, _, error = forebay("config", "check", "--config", str(card))
    assert code == 0 and 'no entry has "management"' in error and "decoded.enabled" in error
    card.write_text('[network]\ninterface = "eth0"\nallow = ["management"]\n')
    code, _, error = forebay("config", "check", "--config", str(card))
    assert code == 0 and 'no entry has "mqtt"' in error and "management" not in error


def test_config_check_explains_an_erased_password(forebay: Forebay, card: Path) -> None:
    card.write_text('[user]\nname = "admin"\npassword = ""\n')
    code, _, error = forebay("config", "check", "--config", str(card))
    assert code == 2 and "valid only on a gateway that has already read it" in error


def test_card_file_in_the_documentation_is_valid(card: Path) -> None:
    page = (SHIPPED.parents[2] / "docs/install/network.md").read_text()
    card.write_text(page.partition("```toml")[2].partition("```")[0].replace("at least 8 characters", "my own secret"))
    assert problems(card) == warnings(card) == []


def test_webhook_file_on_the_card_is_treated_as_a_secret() -> None:
    file = CardFile("hook.txt", b"https://chat.example/secret")
    assert file.is_secret("alarms.webhook_file") and not file.is_secret("alarms.webhook_ca")


@needs_tools
@pytest.mark.parametrize("table", ["gpt", "dos"])
def test_flash_writes_the_card_file_and_its_companion_files(
    forebay: Forebay, tmp_path: Path, card: Path, table: str
) -> None:
    source, disk = str(image(tmp_path / "image", table)), tmp_path / "disk"
    result = forebay("image", "flash", source, str(disk), "--card", str(card), "--hostname", "line-4")
    assert result.code == 0 and "forebay login line-4.local" in result.out, result.err
    assert read(disk, "forebay.toml").decode() == CARD.replace("any", "line-4")
    assert read(disk, "tls/plant.crt") == (tmp_path / "tls/plant.crt").read_bytes()
    assert forebay("image", "flash", source, str(disk), "--force", "disk", "--hostname", "line-5").code == 0
    without_example_name = SHIPPED.read_text().replace('# hostname = "line-4"\n', "")
    assert read(disk, "forebay.toml").decode() == f'hostname = "line-5"\n{without_example_name}'


@needs_tools
def test_nothing_is_flashed_with_an_invalid_card_file(forebay: Forebay, tmp_path: Path, card: Path) -> None:
    flash = ("image", "flash", str(image(tmp_path / "image", "gpt")), str(tmp_path / "disk"))
    (tmp_path / "tls/plant.crt").unlink()
    for options, cause in (
        (("--card", str(card)), "no such file beside the setup file"),
        (("--hostname", "a b"), "hyphens"),
    ):
        code, _, error = forebay(*flash, *options)
        assert code == 2 and cause in error and not (tmp_path / "disk").exists()


@needs_tools
@pytest.mark.parametrize("options", ["", "--hostname line-4", "--card card.toml"])
@pytest.mark.parametrize(("flag", "lock"), [("", None), ("--lock-publishers", True), ("--no-lock-publishers", False)])
def test_flash_lifts_the_lock_only_on_request(forebay, tmp_path, card, monkeypatch, options, flag, lock):
    source = image(tmp_path / "image", "dos")
    with monkeypatch.context() as patch:
        if not options:
            patch.setenv("PATH", "")  # without mtools
        result = forebay("image", "flash", str(source), "disk", *options.split(), *flag.split())
    written = parse(read(tmp_path / "disk", "forebay.toml"))
    assert (result.code, written.errors) == (0, [])
    assert (written.lock_publishers is False) == (lock is False)


def test_flash_says_if_the_image_has_no_lock(forebay, tmp_path):
    (tmp_path / "image").write_bytes(bytes(4096))
    result = forebay("image", "flash", "image", "disk", "--no-lock-publishers")
    assert result.code == 1 and "has no lock" in result.err
