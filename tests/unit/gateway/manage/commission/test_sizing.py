"""The sizing model's rows, pages and totals. tests/system/doctor/test_size.py compares it with a real broker."""

import dataclasses
import itertools

import pytest

from gateway.broker.core.log import segments
from gateway.broker.core.model.ack_hold import HOLD_MS_MAX
from gateway.common.base.limits import Limits
from gateway.common.settings.table import TABLE
from gateway.common.system.boards import board
from gateway.common.system.commit_pacer import earned_per_s
from gateway.manage.commission import sizing as model
from gateway.manage.commission.sizing import (
    FRAME,
    JOURNAL,
    LOCAL_MAX,
    PAGE,
    Load,
    ids_bytes_s,
    pages_of,
    ram_bytes,
    row_bytes,
    size,
    typical_compression,
    written_bytes,
)

LOAD = Load(rate=100, payload=100, waiting=True)
BOARD = board("x86")


def test_large_row_spills_into_overflow_pages_as_in_sqlite() -> None:
    assert pages_of(LOCAL_MAX)[1] == 0
    assert pages_of(LOCAL_MAX + 1)[1] == 1
    assert pages_of(100_000)[1] in (24, 25)
    small, _ = pages_of(100)
    assert 100 < small < 120, "small rows share a leaf"


# bytes that a commit of so many messages of so many bytes was seen to write, and to take; a topic of 12 bytes
@pytest.mark.parametrize(
    ("together", "payload", "written", "used"),
    [
        (1, 64, 4612, 152),
        (1, 200, 4799, 287),
        (1, 1000, 6993, 1337),
        (1, 5000, 18_963, 5123),
        (1, 20_000, 62_738, 19_661),
        (4, 200, 6287, 969),
        (20, 64, 8684, 1955),
        (20, 200, 18_026, 4555),
        (20, 1000, 68_011, 19_882),
        (100, 200, 75_269, 21_651),
        (400, 200, 284_411, 85_524),
    ],
)
def test_sizing_model_matches_measured_disk_usage_and_writes(
    together: int, payload: int, written: int, used: int
) -> None:
    row = row_bytes(Load(rate=1, payload=payload, topic=12), together)
    leaf, pages = pages_of(row)
    assert leaf + pages * PAGE == pytest.approx(used, rel=0.1)
    assert written_bytes(row) == pytest.approx(written, rel=0.12)


def test_each_commit_writes_at_least_one_page() -> None:
    assert written_bytes(100) > FRAME


def test_larger_commits_write_less_per_message() -> None:
    one, many = size(LOAD, BOARD), size(dataclasses.replace(LOAD, burst=20), BOARD)
    assert many.written_per_message < one.written_per_message / 3
    assert many.per_commit == 20


def test_collector_that_acknowledges_promptly_causes_almost_no_writes() -> None:
    prompt = size(dataclasses.replace(LOAD, waiting=False), BOARD)
    late = size(dataclasses.replace(LOAD, prompt=False), BOARD)
    assert prompt.written_s_online < 3000
    assert 10 * prompt.written_s_online < late.written_s_online < late.written_s_away, "most rows stay in the journal"
    assert prompt.years > 10 * late.years


def test_packet_id_write_cost_per_message_falls_at_higher_rates() -> None:
    def a_message(rate: float) -> float:
        return ids_bytes_s(Load(rate=rate, payload=100)) / rate

    assert a_message(10) == a_message(300) == pytest.approx((FRAME + JOURNAL) / 1024)
    assert a_message(1000) == pytest.approx((FRAME + JOURNAL) / 4096)
    assert a_message(100_000) == pytest.approx((FRAME + JOURNAL) / 8192)


def test_only_a_gateway_without_shared_commits_paces_its_publishers() -> None:
    load, pi = Load(rate=1000, payload=200, outage_s=86_400), board("pi-4")
    shared, paced = size(load, pi), size(dataclasses.replace(load, shared=False), pi)
    assert (shared.per_commit, paced.per_commit) == pytest.approx((451, 100))
    assert paced.unpaced_s < shared.unpaced_s == load.outage_s


def test_sd_card_lasts_ten_years_unless_publishers_wait_for_a_late_collector() -> None:
    load, pi = Load(rate=50, payload=200, compression=3), board("pi-4")
    assert size(load, pi).years_with_history > 10
    assert size(dataclasses.replace(load, prompt=False, waiting=True), pi).years < 1


def test_plain_qos0_with_a_late_collector_stays_within_the_wear_allowance() -> None:
    pi, load = board("pi-4"), Load(rate=100, payload=130, compression=3, prompt=False, qos0=True)
    assert size(load, pi).written_s_online < earned_per_s(pi)


@pytest.mark.parametrize("measured_s", [1000, 100_000])
def test_measured_writes_replace_the_estimate(measured_s: int) -> None:
    sized = size(LOAD, BOARD, measured_s)
    assert sized.written_s_online > 0
    assert sized.written_s_online + sized.history_written_s == pytest.approx(measured_s)


def test_model_matches_the_sparkplug_measurements() -> None:
    load = Load(rate=500, payload=1259, outage_s=86_400, sparkplug=True, compression=typical_compression(1259))
    sized = size(load, board("pi-4"))
    assert sized.disk_per_message == pytest.approx(235, rel=0.1)
    assert 734 < size(dataclasses.replace(load, shared=False), board("pi-4")).written_per_message < 1.35 * 734
    assert sized.written_s_online < 100 * load.rate
    assert sized.fits and sized.ram < 100e6
    assert size(dataclasses.replace(load, collectors=2), board("pi-4")).written_s_online < 100 * load.rate


@pytest.mark.parametrize("rate", [1, 50, 200, 2000])
@pytest.mark.parametrize(("sparkplug", "prompt"), [(True, True), (False, True), (False, False)])
def test_a_larger_payload_always_needs_more_disk(rate: int, sparkplug: bool, prompt: bool) -> None:
    pi, load = board("pi-4"), Load(rate=rate, payload=0, outage_s=3 * 86_400, sparkplug=sparkplug, prompt=prompt)
    disks = [
        size(dataclasses.replace(load, payload=payload, compression=typical_compression(payload)), pi).disk
        for payload in (*range(0, 1500, 7), *range(1500, 40_000, 450))
    ]
    assert all(less < more for less, more in itertools.pairwise(disks))


def test_model_constants_match_those_of_the_broker() -> None:
    assert model.HOLD_MS == HOLD_MS_MAX
    assert Limits().qos0_delay_ms == model.QOS0_DELAY_MS
    assert (model.SCALE_SEGMENTS, model.SCALE_MAX) == (segments.SCALE_SEGMENTS, segments.SCALE_MAX)


def test_recommended_disk_quota_covers_the_outage_and_grows_with_it() -> None:
    short, long = size(LOAD, BOARD), size(dataclasses.replace(LOAD, outage_s=10 * LOAD.outage_s), BOARD)
    assert long.disk == pytest.approx(10 * short.disk)
    assert long.quota > long.disk
    assert long.messages == 100 * 10 * 8 * 3600


def test_recommended_settings_are_valid() -> None:
    for name, value in size(LOAD, board("pi-zero-2w")).settings.items():
        assert TABLE[name].kind.parse(value)


def test_collector_slower_than_the_inflow_never_catches_up() -> None:
    assert size(dataclasses.replace(LOAD, drain=100), BOARD).drain_s is None
    assert size(dataclasses.replace(LOAD, drain=200), BOARD).drain_s == pytest.approx(LOAD.outage_s)


def test_load_that_does_not_fit_on_the_board_is_reported() -> None:
    huge = size(Load(rate=1000, payload=10_000, outage_s=7 * 86_400), board("pi-4"))
    assert not huge.fits
    assert huge.longest_s < 7 * 86_400
    assert size(LOAD, BOARD).fits


def test_ram_grows_with_connections_and_outage_length() -> None:
    base = ram_bytes(LOAD, 1)
    assert ram_bytes(dataclasses.replace(LOAD, connections=1020), 1) - base == pytest.approx(6_400_000)
    assert ram_bytes(dataclasses.replace(LOAD, outage_s=7 * 86_400), 1) > base


@pytest.mark.parametrize(
    ("load", "measured_gb"),
    [
        (Load(rate=50, payload=410, mapped=True), 0.70),
        (Load(rate=25, payload=585, sparkplug=True, replayed=True), 2.0),
    ],
)
def test_model_matches_the_daily_writes_with_a_mapping_or_a_sparkplug_host(load: Load, measured_gb: float) -> None:
    sized = size(dataclasses.replace(load, compression=typical_compression(load.payload)), board("pi-4"))
    assert (sized.written_s_online + sized.history_written_s) * 86_400 / 1e9 == pytest.approx(measured_gb, rel=0.3)


@pytest.mark.parametrize(
    ("options", "rate", "measured_gb"),
    [
        ({"collectors": 2}, "written_s_online", 0.40),
        ({"has_output": True}, "written_s_online", 0.61),
        ({}, "written_s_away", 2.76),
    ],
)
def test_model_matches_the_daily_writes_of_a_line(options, rate, measured_gb) -> None:
    sized = size(Load(rate=50, payload=440, compression=typical_compression(440), **options), board("pi-4"))
    assert (getattr(sized, rate) + sized.history_written_s) * 86_400 / 1e9 == pytest.approx(measured_gb, rel=0.3)


def test_figures_of_an_estimate_agree_with_each_other() -> None:
    pi = board("pi-4")
    found = size(Load(rate=100, payload=200, outage_s=3600, drain=400, away_days=73), pi)
    assert (found.messages, found.drain_s) == (360_000, 1200)
    assert found.disk == pytest.approx(found.messages * found.disk_per_message)
    assert found.default_s / 3600 == pytest.approx(found.default_quota / found.disk)
    assert found.longest_s / 3600 == pytest.approx(0.8 * pi.disk_bytes / found.disk)
    assert found.flash_year == pytest.approx(0.2 * found.flash_year_away + 0.8 * found.flash_year_online)
    history_year = found.history_written_s * 365 * 86_400 * pi.amplification
    assert found.years_with_history == pytest.approx(pi.endurance_bytes / (found.flash_year + history_year))


@pytest.mark.parametrize("burst", [1, 20])
def test_compression_is_recovered_from_the_stored_size(burst):
    load = Load(rate=1, payload=500, burst=burst, collectors=3, compression=4)
    assert model.measured_compression(load, BOARD, row_bytes(load, burst) / burst) == pytest.approx(4)


@pytest.mark.parametrize(
    ("traits", "is_written"),
    [
        ({"retained": True}, True),
        ({"waiting": True}, True),
        ({"waiting": True, "sparkplug": True}, False),
        ({"waiting": True, "shared": False}, False),
        ({"mapped": True}, False),
        ({"mapped": True, "shared": False}, True),
        ({"sparkplug": True, "collectors": 2, "shared": False}, True),
    ],
)
def test_some_loads_are_written_although_the_collector_is_prompt(traits, is_written):
    assert model.is_always_written(Load(rate=100, payload=100, **traits)) == is_written


def test_load_must_also_fit_into_the_ram():
    assert not size(dataclasses.replace(LOAD, connections=10**7), BOARD).fits
