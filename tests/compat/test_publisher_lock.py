"""0.7.0 has no lock on the publishers of updates, but boots with its card key and its state."""

import pytest

from gateway.appliance.updates import publisher_lock
from gateway.appliance.updates.update_history import Version
from gateway.appliance.updates.update_steps import LEAVE
from gateway.appliance.updates.updater import Updater
from gateway.broker.store.db.migrations import MIN_READER, SCHEMA
from gateway.common.installation.slots import ABOUT, appliance
from tests.compat.appliance import boot, flashed, run
from tests.support.appliance.machine_root import boots, machine_root
from tests.support.appliance.rauc_stand_in import put_on_path
from tests.support.appliance.signed_bundles import authority, bundle, needs_rauc
from tests.support.process.harness import gateway_root

pytestmark = pytest.mark.parametrize("version", ["0.7.0"])


def test_updated_gateway_is_unlocked_and_a_lock_outlasts_a_rollback(released, tmp_path):
    own, card = tmp_path / "own", tmp_path / "fat/forebay.toml"
    flashed(released, tmp_path)
    assert boot(gateway_root(), tmp_path)[:2] == [[], False] and not publisher_lock.is_locked(own)

    card.write_text("lock_publishers = true\n" + card.read_text())
    assert boot(gateway_root(), tmp_path)[:2] == [[], True] and publisher_lock.is_locked(own)
    assert boot(released, tmp_path)[:2] == [[], False]

    card.write_text(card.read_text().replace("line-4", "line-5"))
    [error] = boot(released, tmp_path)[0]
    assert error.startswith("lock_publishers: unknown key") and (own / "hostname").read_text() == "line-5\n"
    assert boot(gateway_root(), tmp_path)[0] == [] and publisher_lock.is_locked(own)

    card.write_text(card.read_text().replace("lock_publishers = true", "lock_publishers = false"))
    assert boot(gateway_root(), tmp_path)[0] == [] and not publisher_lock.is_locked(own)
    card.write_text(card.read_text().replace("line-5", "line-6"))
    assert boot(released, tmp_path)[:2] == [[], True]


@needs_rauc
def test_failed_trial_returns_to_the_release_although_the_card_has_locked(released, version, tmp_path, monkeypatch):
    def with_release(*words):
        return run(released, tmp_path, "-m", "gateway", "update", *words, "--root", str(root))

    root, keys = machine_root(tmp_path / "root"), authority(tmp_path / "keys")
    (root / ABOUT).write_text((root / ABOUT).read_text().replace("1.2.0", version))
    (root / "etc/rauc/keyring.pem").write_bytes((keys / "ca.crt").read_bytes())
    update = bundle(tmp_path / "new.raucb", keys, Version("1.3.0", SCHEMA, MIN_READER))
    monkeypatch.setenv("PATH", put_on_path(tmp_path / "bin", root))
    with_release("install", str(update), "--data-dir", "data")

    boots(root, "b", "second")
    publisher_lock.store(appliance(root).own, locked=True)
    updater = Updater(root, data_dir=str(tmp_path / "data"))
    assert updater.confirm(0, "no broker").result == LEAVE and updater.status()["boots_next"] == "a"

    boots(root, "a", "third")
    assert "rolled back: no broker" in with_release("status")
    assert "1.3.0 boots next" in with_release("install", str(update), "--data-dir", "data")
