"""The lock on the publishers: the card, versions that would ignore it, and the pair."""

import contextlib
import shutil
from unittest import mock

import pytest

from gateway.appliance.pair import channel, status, updating
from gateway.appliance.pair.updater import PairUpdater
from gateway.appliance.provisioning.applying import apply
from gateway.appliance.updates import authorities, publisher_lock
from gateway.appliance.updates.update_history import Pending, UpdateHistory
from gateway.appliance.updates.updater import UpdateError, Updater
from gateway.common.installation.slots import appliance
from gateway.common.util.times import utc_ms
from tests.support.appliance.machine_root import ENTRY, machine_root
from tests.support.appliance.root_service import system_in
from tests.support.appliance.signed_bundles import authority
from tests.unit.gateway.appliance.pair.samples import ACTIVE, EQUAL, SECTION, STANDBY


@pytest.fixture
def root(tmp_path):
    return machine_root(tmp_path / "root")


def is_locked(root):
    return Updater(root).status()["publishers_locked"]


def boot(root, card=None, encoding="utf-8"):
    places = system_in(root).places
    if card is not None:
        (places.fat / "forebay.toml").write_text(card, encoding)
    return apply(places, contextlib.nullcontext, utc_ms(), "stamp").errors


@pytest.mark.parametrize(
    ("card", "locked"), [(None, True), ('hostname = "a"', True), ("lock_publishers = false", False)]
)
def test_the_first_boot_locks_unless_the_card_says_otherwise_and_a_later_boot_does_not(root, card, locked):
    assert boot(root, card) == [] and is_locked(root) == locked
    Updater(root).unlock_publishers()
    assert boot(root) == [] and not is_locked(root)


def test_only_a_plain_false_on_the_card_lifts_the_lock(root):
    assert boot(root, "lock_publishers = true") == [] and is_locked(root)
    assert boot(root, "") == [] and is_locked(root)
    for wrong in ('lock_publishers = "false"', "lock_publishers = no", "[settings]\nlock_publishers = false"):
        assert "lock_publishers" in boot(root, wrong)[0] and is_locked(root)
    assert boot(root, "lock_publishers = false") == [] and not is_locked(root)


def test_false_on_the_card_counts_once_so_that_a_reboot_cannot_lift_a_later_lock(root):
    card = ' "lock_publishers" = false\r\n[[user]]\r\nname = "plc"\r\npassword = "plc-secret"\r\n'
    assert boot(root, card, "utf-16") == []
    assert "plc-secret" not in (root / "settings/forebay.toml").read_text("utf-16")
    Updater(root).lock_publishers()
    assert boot(root) == [] and is_locked(root)


def test_true_on_the_card_locks_again_after_root_has_unlocked(root):
    boot(root, "lock_publishers = true")
    Updater(root).unlock_publishers()
    assert not is_locked(root)
    assert boot(root) == [] and is_locked(root)


def test_damaged_state_counts_as_locked(root):
    (system_in(root).own / "publishers").write_bytes(bytes(7))
    assert is_locked(root)


def test_rollback_to_an_unknown_version_needs_the_lock_lifted(root):
    (root / "boot/loader/entries/b.conf").write_text(ENTRY.replace("/a/", "/b/"))
    shutil.copytree(root / "boot/a", root / "boot/b")
    updater = Updater(root)
    updater.lock_publishers()
    with pytest.raises(UpdateError, match="signers of updates are locked"):
        updater.rollback(1)
    assert updater.status()["pending"] is None
    updater.unlock_publishers()
    with mock.patch("os.sync", autospec=True):
        updater.rollback(1)
    assert updater.status()["pending"]["slot"] == "b"


def test_lock_waits_for_a_pending_change_of_version(root):
    UpdateHistory(appliance(root).state_dir, pending=Pending("b", "0.7.0", "first")).write()
    with pytest.raises(UpdateError, match="not confirmed yet"):
        Updater(root).lock_publishers()


@contextlib.contextmanager
def paired_with(standby_root, beat):
    """The standby's real handlers answer, without a network."""

    def ask(_ends, verb, **arguments):
        try:
            updating.STANDBY_HANDLERS[verb](mock.Mock(spec=channel.Channel), arguments)
        except publisher_lock.LockedError as error:
            raise OSError(str(error)) from None

    pair = status.describe(SECTION, EQUAL, ACTIVE, beat, "", 0)
    with (
        mock.patch.multiple(updating, ROOT=standby_root, read_status=lambda: pair, own_ends=object),
        mock.patch.object(channel, "ask", ask),
    ):
        yield


def test_pair_locks_both_boxes_and_an_unlocked_box_cannot_add_to_a_locked_one(root, tmp_path):
    standby, active = machine_root(tmp_path / "standby"), PairUpdater(root)
    first, second = ((authority(tmp_path / name) / "ca.crt").read_bytes() for name in ("first", "second"))
    Updater(root).trust(first)  # while the standby was away
    with paired_with(standby, STANDBY):
        active.lock_publishers()
        assert is_locked(root) and is_locked(standby)
        updating.store_authorities_on_standby(authorities.stored_pem(appliance(root)))  # as each update does
        active.unlock_publishers()
        with pytest.raises(UpdateError, match="standby: the signers of updates are locked"):
            active.trust(second)
    assert len(active.trusted()) == 1 and Updater(standby).trusted() == active.trusted()


def test_pair_is_not_locked_by_half(root, tmp_path):
    with paired_with(tmp_path, None), pytest.raises(UpdateError, match="both boxes"):
        PairUpdater(root).lock_publishers()
    assert not is_locked(root)
