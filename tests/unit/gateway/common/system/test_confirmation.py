"""When the gateway's own clock counts as confirmed."""

import pytest

from gateway.common.system import clock
from gateway.common.system.confirmation import AGREES_MS, FILE, RENEW_MS, VALID_MS, is_confirmed, see_witness


@pytest.fixture
def now(monkeypatch):
    now = clock.Reading("boot", 60_000, 1_800_000_000_000, False)
    monkeypatch.setattr(clock, "read_clocks", lambda: now)
    monkeypatch.setattr(clock, "was_set", lambda: False)
    return now


def wait(now, ms):
    now.boottime_ms += ms
    now.wall_ms += ms


def test_synchronised_or_set_clock_needs_no_witness(tmp_path, now, monkeypatch):
    assert not is_confirmed(tmp_path)
    now.synced = True
    assert is_confirmed(tmp_path)
    now.synced = False
    monkeypatch.setattr(clock, "was_set", lambda: True)
    assert is_confirmed(tmp_path)


@pytest.mark.parametrize("ahead", [0, AGREES_MS, -AGREES_MS, AGREES_MS + 1, -AGREES_MS - 1])
def test_witness_that_agrees_confirms_it(tmp_path, now, ahead):
    see_witness(tmp_path, now.wall_ms + ahead)
    assert is_confirmed(tmp_path) == (abs(ahead) <= AGREES_MS)


@pytest.mark.parametrize("end", ["day", "step", "step back", "boot"])
def test_agreement_ends_and_can_be_renewed(tmp_path, now, end):
    see_witness(tmp_path, now.wall_ms)
    wait(now, VALID_MS - 1)
    assert is_confirmed(tmp_path)
    wait(now, end == "day")
    now.wall_ms += {"step": 2000, "step back": -2000}.get(end, 0)
    now.boot_id += "2" * (end == "boot")
    assert not is_confirmed(tmp_path)
    see_witness(tmp_path, now.wall_ms)
    assert is_confirmed(tmp_path)


def test_it_is_written_once_an_hour(tmp_path, now):
    written = set()
    for _ in range(90):
        wait(now, RENEW_MS // 30)
        see_witness(tmp_path, now.wall_ms)
        written.add((tmp_path / FILE).read_bytes())
    assert len(written) == 3


@pytest.mark.parametrize("content", [b"", b"\xff", b"7", b"[1]", b'["boot", "a", null]'])
def test_damaged_file_confirms_nothing_and_is_replaced(tmp_path, now, content):
    (tmp_path / FILE).write_bytes(content)
    assert not is_confirmed(tmp_path)
    see_witness(tmp_path, now.wall_ms)
    assert is_confirmed(tmp_path)


def test_missing_disk_is_no_error(tmp_path, now):
    see_witness(tmp_path / "missing", now.wall_ms)
    assert not is_confirmed(tmp_path / "missing")


@pytest.mark.parametrize("is_device_first", [False, True])
def test_database_outweighs_a_device(tmp_path, now, is_device_first):
    words = [(now.wall_ms + 3_600_000, True), (now.wall_ms, False)]
    for its_time, is_database in reversed(words) if is_device_first else words:
        see_witness(tmp_path, its_time, is_database)
        assert is_confirmed(tmp_path) == (is_device_first and not is_database)
