"""A stored time is the device's time plus its measured offset. tests/property/test_clocks.py has long runs."""

import pytest

from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.conversion.state import conversion_of
from gateway.broker.services.alarms.values import ValueWatch
from gateway.common.base.clock_steps import corrected
from gateway.common.base.value_options import Options, SourceOptions
from gateway.common.settings.table import Settings
from gateway.values.samples import STALE_MS, Samples
from tests.support.core.clock_plant import HOUR, ClockPlant, Node, PlainDevice
from tests.support.core.core_rig import connect, core_of
from tests.support.sparkplug import spb_bytes

MINUTE = 60_000
KINDS = pytest.mark.parametrize("kind", [PlainDevice, Node])


def play(plant, device, time_at, count=12, pause=1000, first=1):
    """Return each new reading's row, with the true time of its message."""
    sent = {}
    for reading in range(first, first + count):
        plant.b.advance(pause)
        sent[reading] = plant.now
        device.send(reading, time_at(plant.now))
    return [(row, sent[row.reading]) for row in sorted(plant.rows()) if row.reading in sent]


def connected(plant, kind, ahead_ms):
    device = kind(plant)
    device.connect(plant.now + ahead_ms)
    return device


def errors(played):
    return {(row.time - sent, row.quality) for row, sent in played}


def watch_of(plant):
    clocks = conversion_of(core_of(plant.b)).watch.wrong_clocks
    return ValueWatch(Samples(), plant.b.router.port(BridgePort), Settings(), {}, 0, wrong_clocks=lambda: clocks)


@pytest.mark.parametrize("ahead_ms", [-4 * MINUTE, -HOUR, HOUR, 45_000, -27 * 365 * 24 * HOUR])
def test_node_is_right_from_its_birth(ahead_ms):
    plant = ClockPlant()
    born = plant.now
    played = play(plant, connected(plant, Node, ahead_ms), lambda now: now + ahead_ms)
    assert errors(played) == {(0, 192)}
    assert plant.rows()[0] == (0, born, 192)


@KINDS
@pytest.mark.parametrize("ahead_ms", [-3000, 0, 3000])
def test_offset_of_a_few_seconds_is_left_alone(kind, ahead_ms):
    plant = ClockPlant()
    assert errors(play(plant, connected(plant, kind, ahead_ms), lambda now: now + ahead_ms)) == {(ahead_ms, 192)}


@KINDS
def test_unconfirmed_gateway_corrects_nobody_and_says_so_until_it_is_confirmed(kind):
    plant = ClockPlant(is_confirmed=False)
    device = connected(plant, kind, -HOUR)
    assert errors(play(plant, device, lambda now: now - HOUR)[1:]) == {(-HOUR, 64)}
    (found,) = watch_of(plant).found(plant.b.now)
    assert found.problem.name == "device_clock" and "1 h 0 min behind the gateway's" in found.text
    assert watch_of(plant).found(plant.b.now + STALE_MS + 1) == []
    assert watch_of(plant).clock_error(["#"]) == {"ahead_ms": -HOUR, "is_corrected": False}

    plant.confirm()
    assert errors(play(plant, device, lambda now: now - HOUR, first=20)) == {(0, 192)}
    assert watch_of(plant).found(plant.b.now) == []
    assert watch_of(plant).clock_error(["#"]) == {"ahead_ms": -HOUR, "is_corrected": True}
    assert watch_of(plant).clock_error(["other/#"]) is None


@KINDS
@pytest.mark.parametrize(("witness_error_ms", "error"), [(30_000, (0, 192)), (HOUR, (-HOUR, 64))])
def test_database_whose_clock_is_far_nearer_to_the_gateways_puts_the_device_at_fault(kind, witness_error_ms, error):
    plant = ClockPlant(is_confirmed=False)
    core_of(plant.b).arrivals.witness_error_ms = witness_error_ms
    assert errors(play(plant, connected(plant, kind, -HOUR), lambda now: now - HOUR)[3:]) == {error}


def test_gateway_that_is_an_hour_from_its_database_corrects_nobody():
    plant = ClockPlant(is_confirmed=False)
    core_of(plant.b).arrivals.witness_error_ms = HOUR
    assert errors(play(plant, connected(plant, Node, -200 * HOUR), lambda now: now - 200 * HOUR)) == {(-200 * HOUR, 64)}


def test_device_with_a_right_clock_is_a_witness_of_the_gateways():
    plant = ClockPlant(is_confirmed=False)
    device, dating = connected(plant, PlainDevice, 0), conversion_of(core_of(plant.b)).watch.dating
    play(plant, device, lambda now: now - HOUR)
    assert not dating.take_witness()
    play(plant, device, lambda now: now, first=20)
    assert dating.take_witness()


@KINDS
def test_correction_goes_on_after_a_restart_that_leaves_the_gateway_unconfirmed(kind):
    plant = ClockPlant()
    play(plant, connected(plant, kind, -HOUR), lambda now: now - HOUR)
    plant.confirm(False)
    plant.restart()
    assert errors(play(plant, connected(plant, kind, -HOUR), lambda now: now - HOUR, first=20)) == {(0, 192)}


@pytest.mark.parametrize(
    ("time_at", "pause"),
    [
        pytest.param(lambda now: now - 15 * MINUTE - 2000, 15 * MINUTE, id="the beginning of its period"),
        pytest.param(lambda now: now // MINUTE * MINUTE - MINUTE, MINUTE, id="the last whole minute"),
        pytest.param(lambda now: now - 20_000 - now // 1000 * 7919 % 30_000, MINUTE, id="the start of a cycle"),
    ],
)
def test_delay_is_no_clock_error(time_at, pause):
    plant = ClockPlant()
    played = play(plant, connected(plant, PlainDevice, 0), time_at, count=10, pause=pause)
    assert [(row.time, row.quality) for row, _ in played] == [(time_at(sent), 192) for _, sent in played]


def test_meter_that_stamps_its_period_keeps_its_times_after_a_lost_message():
    plant, period = ClockPlant(), 45_000
    meter = connected(plant, PlainDevice, 0)
    play(plant, meter, lambda now: now - period, pause=period)
    plant.b.advance(period)
    assert errors(play(plant, meter, lambda now: now - period, pause=period, first=20)) == {(-period, 192)}


def test_topic_that_begins_with_a_slow_backlog_keeps_its_times():
    plant = ClockPlant()
    began = plant.now

    def time_at(now):
        return began - 50_000 + (now - began) * 10 // 9

    played = play(plant, connected(plant, PlainDevice, 0), time_at, count=200, pause=1800)[2:]
    assert [(row.time, row.quality) for row, _ in played] == [(time_at(sent), 192) for _, sent in played]


def test_clock_that_runs_on_after_it_has_stood_still_is_corrected_at_once():
    plant = ClockPlant()
    device = connected(plant, PlainDevice, 0)
    stopped = play(plant, device, lambda now: now)[-1][1]
    lost_ms = play(plant, device, lambda now: stopped, count=40, first=20)[-1][1] - stopped
    played = play(plant, device, lambda now: now - lost_ms, first=70)
    assert all(row.quality == 192 and abs(row.time - sent) < 1000 for row, sent in played[2:])


def test_devices_of_one_scan_keep_its_time():
    plant = ClockPlant()
    node, names = connect(plant.b, "node", clean=True, expiry=0), [f"d{number}" for number in range(10)]
    node.put("spBv1.0/g/NBIRTH/n", spb_bytes.nbirth(0, 0, plant.now), 0)
    scanned = plant.now + 10
    for seq, name in enumerate(names, 1):
        plant.b.advance(1000)
        node.put(f"spBv1.0/g/DDATA/n/{name}", spb_bytes.payload(spb_bytes.metric("level", 5), time=scanned, seq=seq), 0)
    assert {row[1:] for row in plant.rows()} == {(scanned, 192)}


@KINDS
def test_right_clock_behind_a_growing_queue_keeps_its_times(kind):
    plant = ClockPlant()
    device = connected(plant, kind, 0)
    play(plant, device, lambda now: now)
    began = plant.now

    def time_at(now):
        return now - min((now - began) // 2, 20_000)

    played = play(plant, device, time_at, count=400, first=20)
    assert [(row.time, row.quality) for row, _ in played] == [(time_at(sent), 192) for _, sent in played]


def test_clock_that_has_stood_still_during_an_outage_is_doubted_and_then_corrected():
    """Until then, it may be a backlog that the link is too slow for."""
    plant = ClockPlant()
    device = connected(plant, PlainDevice, 0)
    play(plant, device, lambda now: now, pause=10_000)
    plant.b.advance(HOUR)
    played = play(plant, device, lambda now: now - HOUR, count=40, pause=10_000, first=20)
    assert (errors(played[2:29]), errors(played[31:])) == ({(-HOUR, 64)}, {(0, 192)})


@KINDS
def test_time_that_stands_still_while_the_values_change_is_not_believed(kind):
    plant = ClockPlant()
    frozen = plant.now + 1000
    played = play(plant, connected(plant, kind, 0), lambda now: frozen, count=20)
    assert all(abs(row.time - sent) <= 5000 for row, sent in played if row.quality == 192)
    assert len(played) == 20 and errors(played[7:]) == {(0, 192)}


def test_heartbeat_that_repeats_a_reading_keeps_its_one_row():
    plant = ClockPlant()
    client, taken = connect(plant.b, "poller", clean=True, expiry=0), plant.now
    for number in range(20):
        plant.b.advance(5000)
        client.put("press", b'{"level":7,"seq":%d,"timestamp":%d}' % (number, taken), 0)
    assert {row[1:] for row in plant.rows()} == {(taken, 192)}


def test_buffer_from_before_the_clock_was_set_right_gets_the_former_offset():
    plant = ClockPlant()
    node = connected(plant, Node, HOUR)
    play(plant, node, lambda now: now + HOUR)
    node.leave()
    taken = plant.now + 10_000
    plant.b.advance(MINUTE)
    node.connect(plant.now)
    node.send(50, taken + HOUR, is_buffered=True)
    assert errors(play(plant, node, lambda now: now, first=60)) == {(0, 192)}
    assert (50, taken, 192) in plant.rows()


@pytest.mark.parametrize(("kind", "topic"), [(PlainDevice, "press"), (Node, "spBv1.0/g/+/n/#")])
def test_option_keeps_the_devices_times(kind, topic):
    plant = ClockPlant(source_options=SourceOptions([(topic, Options(own_times=True))]))
    assert errors(play(plant, connected(plant, kind, -HOUR), lambda now: now - HOUR)) == {(-HOUR, 192)}


def test_buffer_with_times_from_before_and_after_a_setting_is_uncertain():
    plant = ClockPlant()
    node = connected(plant, Node, HOUR)
    play(plant, node, lambda now: now + HOUR)
    node.leave()
    taken = plant.now + 10_000
    plant.b.advance(MINUTE)
    node.connect(plant.now)
    metrics = [
        spb_bytes.metric("", reading, alias=1, historical=True) + spb_bytes.number(3, time)
        for reading, time in ((50, taken + HOUR), (51, taken + 20_000))
    ]
    node.client.put("spBv1.0/g/NDATA/n", spb_bytes.payload(*metrics, time=plant.now, seq=1), 0)
    assert {row.reading: row.quality for row in plant.rows() if row.reading >= 50} == {50: 64, 51: 64}


def test_node_that_was_set_right_is_not_corrected_while_its_data_counts_as_late():
    """Without a new birth, its data passes for a backlog."""
    plant = ClockPlant()
    node = connected(plant, Node, HOUR)
    play(plant, node, lambda now: now + HOUR)
    node.leave()
    plant.b.advance(MINUTE)
    node.client = connect(plant.b, "device", clean=True, expiry=0)
    assert errors(play(plant, node, lambda now: now, first=20)) == {(0, 192)}


def test_end_of_summer_time_dates_no_row_an_hour_early():
    plant = ClockPlant()
    device = connected(plant, PlainDevice, 0)
    play(plant, device, lambda now: now + 2 * HOUR)
    played = play(plant, device, lambda now: now + HOUR, first=20)
    assert {row.time - sent for row, sent in played} == {0}


def test_drift_keeps_the_order_of_the_samples():
    steps = ((0, 0), (100_000, -4000))
    times = [corrected(time, steps) for time in range(90_000, 200_000, 100)]
    assert times == sorted(set(times)) and times[-1] == 199_900 - 4000


def test_subscriber_gets_the_original_message():
    plant = ClockPlant()
    host = connect(plant.b, "host", expiry=1000)
    host.subscribe("spBv1.0/#", qos=1)
    ((_, sent),) = play(plant, connected(plant, Node, -HOUR), lambda now: now - HOUR, count=1)
    data = host.take_all()[-1]
    assert data.payload == spb_bytes.data(1, 1, sent - HOUR) and b"hints" not in data.props
