"""Keys and gateways of 0.6.0, which knew only the CA of its image."""

import shutil

import pytest

from gateway.appliance.image.keys import find_signing
from gateway.appliance.updates.update_history import Version
from gateway.appliance.updates.updater import UpdateError, Updater
from gateway.broker.store.db.migrations import MIN_READER, SCHEMA
from tests.compat.appliance import run
from tests.support.appliance.machine_root import machine_root
from tests.support.appliance.signed_bundles import bundle, needs_rauc

MAKE_KEYS = """
import pathlib
from gateway.appliance.image.signing import open_signing
for name in ("images/signing", "theirs"):
    open_signing(pathlib.Path(name))
"""
CHECK = """
import pathlib, sys
from gateway.appliance.updates.updater import UpdateError, Updater
updater = Updater(pathlib.Path("root").absolute(), data_dir="data")
updater.status()
for file in sys.argv[1:]:
    try:
        print(updater.check(file, lambda *_: None)["version"])
    except UpdateError:
        print("refused")
"""


@needs_rauc
@pytest.mark.parametrize("version", ["0.6.0"])
def test_old_keys_sign_updates_and_a_second_ca_survives_a_rollback(released, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "home"))
    monkeypatch.delenv("FOREBAY_SIGNING", raising=False)
    run(released, tmp_path, "-c", MAKE_KEYS)  # two CAs with the same name
    root = machine_root(tmp_path / "root")
    shutil.copy(tmp_path / "images/signing/ca.crt", root / "etc/rauc/keyring.pem")
    find_signing(None, tmp_path / "images", print)
    shutil.rmtree(tmp_path / "images")
    new = Version("1.3.0", SCHEMA, MIN_READER)
    own = str(bundle(tmp_path / "own.raucb", find_signing(None, tmp_path / "images", print).folder, new))
    theirs = str(bundle(tmp_path / "theirs.raucb", tmp_path / "theirs", new))
    assert run(released, tmp_path, "-c", CHECK, own, theirs).split() == ["1.3.0", "refused"]

    updater = Updater(root, data_dir=str(tmp_path / "data"))
    with pytest.raises(UpdateError, match="does not trust the CA"):
        updater.check(theirs, lambda *_: None)
    updater.trust((tmp_path / "theirs/ca.crt").read_bytes())

    assert run(released, tmp_path, "-c", CHECK, own, theirs).split() == ["1.3.0", "refused"]
    assert [updater.check(file, lambda *_: None)["version"] for file in (own, theirs)] == ["1.3.0", "1.3.0"]
