"""The update decisions, on a real folder of loader entries. The command's tests cover the installation."""

from pathlib import Path

import pytest

from gateway.appliance.updates.bundle import Bundle, BundleError
from gateway.appliance.updates.systemd_boot import FOLDER, LoaderError
from gateway.appliance.updates.update_history import CONFIRMED, FAILED, KEPT_UNHEALTHY, ROLLED_BACK, Pending
from gateway.appliance.updates.update_steps import (
    DONE,
    LAST_WORDS,
    LEAVE,
    NOTHING,
    UNHEALTHY,
    download_path,
    forget_download,
    loader_of,
)
from gateway.common.installation.slots import TRIAL, NoApplianceError, appliance
from tests.support.appliance.machine_root import machine_root
from tests.unit.gateway.appliance.updates.two_slots import NEW, OLD, boot_next, healthy, installed, updates


@pytest.fixture
def root(tmp_path: Path) -> Path:
    return machine_root(tmp_path)


def entries(root: Path) -> list[str]:
    return sorted(path.name for path in (root / "boot" / FOLDER).iterdir())


def never() -> str:
    raise AssertionError("nobody asks for the health")


def test_confirm_does_nothing_before_an_update_has_booted(root: Path) -> None:
    assert updates(root).confirm(never).result == NOTHING
    installed(root)
    assert updates(root).confirm(never).result == NOTHING  # it was not booted yet
    assert updates(root).journal.pending is not None


def test_cancelled_update_does_not_boot(root: Path) -> None:
    installed(root)
    updates(root).cancel_pending()
    assert boot_next(root, "second") == "a"
    assert updates(root).confirm(never).result == NOTHING


def test_healthy_update_is_kept(root: Path) -> None:
    installed(root)
    assert boot_next(root, "second") == "b"
    with pytest.raises(NoApplianceError, match="on trial"):
        updates(root).require_ready()
    assert updates(root).status()["on_trial"]
    assert updates(root).confirm(healthy).result == DONE
    found = updates(root)
    found.require_ready()
    assert entries(root) == ["a.conf", "b.conf"]
    assert (found.journal.pending, found.journal.ended[-1].outcome) == (None, CONFIRMED)
    assert found.status()["other"] == {"slot": "a", "version": "1.2.0", "can_boot": True}
    assert boot_next(root, "third") == "b"
    assert updates(root).confirm(never).result == NOTHING


def test_unhealthy_update_is_rolled_back_with_the_reason(root: Path) -> None:
    installed(root)
    boot_next(root, "second")
    found = updates(root).confirm(lambda: "the broker does not answer")
    assert (found.result, found.reason) == (LEAVE, "the broker does not answer")
    assert boot_next(root, "third") == "a"
    back = updates(root)
    assert back.confirm(never).result == NOTHING
    last = back.journal.ended[-1]
    assert (last.version, last.outcome, last.reason) == ("1.3.0", ROLLED_BACK, "the broker does not answer")
    back.require_ready()


def test_update_that_never_booted_is_recorded(root: Path) -> None:
    installed(root)
    assert [boot_next(root, str(number)) for number in range(4)] == ["b", "b", "b", "a"]
    assert updates(root).confirm(never).result == DONE
    last = updates(root).journal.ended[-1]
    assert (last.version, last.outcome) == ("1.3.0", ROLLED_BACK)
    assert "every boot attempt failed" in last.reason
    assert entries(root) == ["a.conf"]
    assert not updates(root).status()["other"]["can_boot"]
    assert updates(root).confirm(never).result == NOTHING


def test_systemd_unit_rolls_back_a_version_that_cannot_run(root: Path) -> None:
    """The failed boot leaves its reason in a file."""
    installed(root)
    assert [boot_next(root, str(number)) for number in range(4)] == ["b", "b", "b", "a"]
    words = appliance(root).state_dir / LAST_WORDS
    words.write_text("ModuleNotFoundError: No module named 'gateway'\n")
    updates(root).confirm(never)
    last = updates(root).journal.ended[-1]
    assert last.outcome == ROLLED_BACK
    assert last.reason == "it could not be confirmed: ModuleNotFoundError: No module named 'gateway'"
    assert not words.exists()
    overlay = Path(__file__).parents[5] / "images/overlay/usr/lib/systemd/system"
    unit = (overlay / "forebay-trial.service").read_text()
    assert f">/{words.relative_to(root)}'" in unit and f"ConditionPathExists=/{TRIAL}\n" in unit
    assert f": >/{TRIAL}\n" in (Path(__file__).parents[5] / "images/initramfs/init").read_text()


def test_invalid_kernel_is_not_made_bootable(root: Path) -> None:
    bundle = root / "run/rauc/bundle/boot"
    bundle.mkdir(parents=True)
    (bundle / "vmlinuz").write_bytes(b"\x7fELF")
    made = updates(root)
    made.where.state_dir.mkdir(parents=True)
    with pytest.raises(OSError, match="vmlinuz: not a kernel for"):
        made.place("b")
    assert "not a kernel for" in (made.where.state_dir / LAST_WORDS).read_text()
    assert entries(root) == ["a.conf"]


def test_interrupted_installation_is_recorded_as_failed(root: Path) -> None:
    made = updates(root)
    made.journal.pending = Pending("b", "1.3.0", made.where.boot_id)
    made.journal.slots = {"a": OLD, "b": NEW}
    made.journal.write()
    assert boot_next(root, "second") == "a"
    assert "interrupted" in updates(root).confirm(never).reason
    last = updates(root).journal.ended[-1]
    assert (last.outcome, last.reason) == (FAILED, "the installation was interrupted")
    assert "b" not in updates(root).journal.slots


def test_overwritten_slot_is_not_bootable(root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """If the slot stayed bootable, a boot after a power cut could mistake it for the new version."""
    installed(root)
    boot_next(root, "second")
    updates(root).confirm(healthy)
    updates(root).roll_back(3)
    boot_next(root, "third")
    updates(root).confirm(healthy)
    assert entries(root) == ["a.conf", "b.conf"]
    monkeypatch.setenv("PATH", str(root))
    with pytest.raises(BundleError, match="rauc cannot be run"):
        updates(root).install(Bundle(root / "x.raucb", "forebay-test", NEW), False, lambda *_: None)
    assert entries(root) == ["a.conf"]
    last = updates(root).journal.ended[-1]
    assert (last.version, last.outcome) == ("1.3.0", FAILED)


def test_unhealthy_update_is_kept_if_there_is_no_rollback_slot(root: Path) -> None:
    installed(root, no_rollback=True)
    boot_next(root, "second")
    assert updates(root).confirm(lambda: "why").result == UNHEALTHY
    last = updates(root).journal.ended[-1]
    assert (last.outcome, last.reason) == (KEPT_UNHEALTHY, "why")
    assert boot_next(root, "third") == "b"


def test_no_rollback_without_another_slot(root: Path) -> None:
    installed(root)
    boot_next(root, "second")
    (root / "boot" / FOLDER / "a.conf").unlink()
    found = updates(root).confirm(lambda: "why")
    assert (found.result, found.reason) == (UNHEALTHY, "why; there is no version to roll back to")
    assert entries(root) == ["b+2-1.conf"]


def test_manual_rollback_switches_slots_and_is_recorded(root: Path) -> None:
    installed(root)
    boot_next(root, "second")
    updates(root).confirm(healthy)
    with pytest.raises(LoaderError, match=r"version 1\.2\.0 cannot read the data any more"):
        updates(root).roll_back(4)
    assert updates(root).roll_back(3) == "1.2.0"
    assert boot_next(root, "third") == "a"
    assert updates(root).confirm(healthy).result == DONE
    assert updates(root).journal.ended[-1].reason == "by request"
    assert updates(root).roll_back(3) == "1.3.0"


@pytest.mark.parametrize(("min_reader", "result", "primary"), [(3, LEAVE, "a"), (4, UNHEALTHY, "b")])
def test_confirmed_version_is_rolled_back_only_if_the_older_one_reads_the_data(
    root: Path, min_reader: int, result: str, primary: str
) -> None:
    installed(root)
    for boot_id in ("second", "third"):
        boot_next(root, boot_id)
        updates(root).confirm(healthy)
        updates(root).roll_back(3)
    assert boot_next(root, "fourth") == "b"
    assert not updates(root).loader.is_on_trial("b")  # so nothing keeps the store from switching its format
    assert updates(root).confirm(lambda: "why", lambda: min_reader).result == result
    assert updates(root).loader.primary() == primary


def test_rollback_to_an_empty_slot_is_refused(root: Path) -> None:
    with pytest.raises(LoaderError, match="no version to roll back to"):
        updates(root).roll_back(0)


def test_system_failure_during_an_update_trial_causes_a_rollback(root: Path) -> None:
    assert updates(root).confirm(lambda: "emergency mode").result == NOTHING  # not on trial
    installed(root)
    boot_next(root, "second")
    assert updates(root).confirm(lambda: "emergency mode").result == LEAVE
    assert updates(root).journal.ended[-1].reason == "emergency mode"


def test_boot_loader_is_detected(root: Path) -> None:
    assert type(loader_of(appliance(root))).__name__ == "SystemdBoot"
    (root / "boot/loader/entries/a.conf").unlink()
    (root / "boot/loader/entries").rmdir()
    with pytest.raises(NoApplianceError, match="neither systemd-boot nor"):
        loader_of(appliance(root))
    (root / "boot/config.txt").write_text("os_prefix=a/\n")
    assert type(loader_of(appliance(root))).__name__ == "PiBoot"


def test_downloaded_bundle_can_be_deleted(root: Path) -> None:
    where = appliance(root)
    forget_download(where)
    where.state_dir.mkdir(parents=True)
    download_path(where).touch()
    forget_download(where)
    assert not download_path(where).exists()


def test_a_failed_trial_cannot_be_rolled_back_to(root):
    installed(root)
    status = updates(root).status()
    assert (status["slot"], status["boots_next"], status["on_trial"]) == ("a", "b", False)
    boot_next(root, "second")
    assert updates(root).confirm(lambda: "why").result == LEAVE
    boot_next(root, "third")
    with pytest.raises(LoaderError, match="no version to roll back to"):
        updates(root).roll_back(0)


def test_an_update_that_is_kept_although_unhealthy_can_be_replaced(root):
    installed(root, no_rollback=True)
    boot_next(root, "second")
    updates(root).confirm(lambda: "why")
    assert not updates(root).status()["on_trial"]


def test_a_failed_installation_does_not_get_the_reason_of_an_earlier_one(root, monkeypatch):
    installed(root)
    (appliance(root).state_dir / LAST_WORDS).write_text("an earlier reason")
    monkeypatch.setenv("PATH", str(root))
    with pytest.raises(BundleError, match="rauc cannot be run"):
        updates(root).install(Bundle(root / "x.raucb", "forebay-test", NEW), False, lambda *_: None)
    assert updates(root).status()["other"] == {"slot": "b", "version": None, "can_boot": False}


def test_a_partial_download_is_deleted_but_not_the_update_history(root):
    installed(root)
    part = download_path(appliance(root)).with_suffix(".raucb.part")
    part.touch()
    forget_download(appliance(root))
    assert not part.exists() and updates(root).journal.pending


@pytest.mark.parametrize(("problem", "next_slot"), [("", "b"), ("no answer", "a")])
def test_trial_is_decided_even_if_the_journal_is_lost(root: Path, problem: str, next_slot: str) -> None:
    installed(root)
    boot_next(root, "second")
    made = updates(root)
    made.journal.pending, made.journal.slots = None, {}
    made.confirm(lambda: problem)
    assert (made.loader.primary(), made.loader.is_on_trial(next_slot)) == (next_slot, False)
