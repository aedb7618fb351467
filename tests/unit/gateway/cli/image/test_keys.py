"""Signing keys are made only on request, and survive the cleaning of the output folder."""

import json
import os
import shutil
import stat
from pathlib import Path

import pytest

from gateway.appliance.image.keys import create_signing, fingerprint
from gateway.appliance.image.signing import check, open_signing, sign

TREE = str(Path(__file__).parents[5])


@pytest.fixture
def keys(forebay, tmp_path, lasting_keys):
    return lambda *words: forebay("image", "keys", *map(str, words), "--out", str(tmp_path / "out"))


def names(folder):
    return sorted(path.name for path in folder.iterdir())


def test_build_without_keys_names_the_command_and_makes_none(forebay, tmp_path, lasting_keys):
    (tmp_path / "f.deb").touch()
    folders = ("--deb", str(tmp_path / "f.deb"), "--tree", TREE, "--out", str(tmp_path / "out"))
    code, _, err = forebay("image", "build", "--board", "rpi", *folders)
    assert code == 1 and f"no signing keys in {lasting_keys}" in err and "make keys" in err
    assert not list(tmp_path.rglob("*.key"))


def test_keys_are_private_and_never_replaced(keys, lasting_keys):
    assert fingerprint_of(keys("create", "--json")) == fingerprint(lasting_keys / "ca.crt")
    assert names(lasting_keys) == ["ca.crt", "ca.key", "signer.crt", "signer.key"]
    for path in (lasting_keys, lasting_keys / "ca.key", lasting_keys / "signer.key"):
        assert stat.S_IMODE(path.stat().st_mode) & 0o077 == 0
    before = (lasting_keys / "ca.crt").read_bytes()
    (lasting_keys / "signer.crt").unlink()
    assert "signer.crt: not found" in keys("show").err
    assert "never replaced" in keys("create").err
    assert (lasting_keys / "ca.crt").read_bytes() == before


def fingerprint_of(result):
    assert result.code == 0, result.err
    return json.loads(result.out)["fingerprint"]


@pytest.mark.parametrize("command", ["show", "create"])
def test_old_keys_are_carried_over(keys, tmp_path, lasting_keys, command):
    old = create_signing(tmp_path / "out/signing")
    old.authority_key.unlink()  # no build reads it, so the system deletes it first
    expected = fingerprint(old.authority)
    assert f"were copied to {lasting_keys}" in keys(command).err
    assert keys("show").err == ""
    shutil.rmtree(tmp_path / "out")
    assert fingerprint_of(keys("show", "--json")) == expected
    assert stat.S_IMODE((lasting_keys / "signer.key").stat().st_mode) == 0o600


def test_old_keys_of_another_ca_stay_in_use_and_are_saved_too(keys, tmp_path, lasting_keys, monkeypatch):
    own = fingerprint(create_signing(lasting_keys).authority)
    old = fingerprint(create_signing(tmp_path / "out/signing").authority)
    shown = keys("show", "--json")
    saved = json.loads(shown.out)["folder"]
    assert fingerprint_of(shown) == old and f"FOREBAY_SIGNING={saved}" in shown.err
    shutil.rmtree(tmp_path / "out")
    assert fingerprint_of(keys("show", "--json")) == own
    monkeypatch.setenv("FOREBAY_SIGNING", saved)
    assert fingerprint_of(keys("show", "--json")) == old


@pytest.mark.skipif(os.geteuid() != 0, reason="changes a folder's owner")
def test_old_folder_of_another_user_is_refused(keys, tmp_path, lasting_keys):
    os.chown(create_signing(tmp_path / "out/signing").folder, 1234, 1234)
    assert "belong to another user" in keys("show").err and not lasting_keys.exists()


def test_offline_ca_key_issues_a_signer_for_another_machine(keys, tmp_path, lasting_keys):
    offline, workflow = tmp_path / "stick.key", tmp_path / "workflow"
    assert keys("create", "--ca-key", offline).code == 0
    assert names(lasting_keys) == ["ca.crt", "signer.crt", "signer.key"]
    assert "--ca-key" in keys("signer", workflow).err
    assert keys("signer", workflow, "--ca-key", create_signing(tmp_path / "other").authority_key).code == 1
    assert not workflow.exists()
    assert keys("signer", workflow, "--ca-key", offline).code == 0
    assert names(workflow) == ["ca.crt", "signer.crt", "signer.key"]
    data = tmp_path / "data"
    data.write_text("content")
    sign(open_signing(workflow), data, tmp_path / "signature")
    check(data, tmp_path / "signature", lasting_keys / "ca.crt")
    before = offline.read_bytes()
    assert "never replaced" in keys("create", "--signing", tmp_path / "second", "--ca-key", offline).err
    assert offline.read_bytes() == before
