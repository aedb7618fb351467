"""The card that an image comes with, after a new user's first edits."""

import shutil

import pytest

from gateway.appliance.provisioning import card_check, card_writing
from tests.support.process.harness import REPO

TEMPLATE = REPO / "images/fat/forebay.toml"


@pytest.mark.needs("mcopy")
def test_flashed_name_replaces_the_example(tmp_path):
    shutil.copy(TEMPLATE, tmp_path)
    written = card_writing.prepare(tmp_path / "forebay.toml", "press-7")["forebay.toml"].decode()
    assert [line for line in written.splitlines() if "hostname =" in line] == ['hostname = "press-7"']


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_card_is_recognised_although_its_only_section_line_is_still_a_comment(tmp_path, encoding):
    card = tmp_path / "forebay.toml"
    card.write_text(TEMPLATE.read_text().replace("# address =", "address =", 1), encoding)
    assert card_check.is_card(card)
    assert "[network] is still a comment" in card_check.problems(card)[-1]
