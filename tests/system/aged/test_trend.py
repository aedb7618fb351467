"""A tag's trend has its values under their own times and names, with peaks, bad quality and holes."""

import csv
import io
import json
import random
import time

from gateway.manage.trend.samples import TrendSample
from gateway.manage.trend.thinning import COLUMNS, Thinning
from tests.support.aged import life
from tests.support.aged.fixtures import only_new
from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.sparkplug import spb_bytes as spb


def table(gateway, words):
    return list(csv.DictReader(io.StringIO(gateway.run(f"history values {words}").out)))


def test_a_period_has_late_values_and_else_the_value_before_it(virtual_gateway):
    gateway = virtual_gateway
    gateway.collector(life.ARCHIVE, *life.TOPICS)
    plc, night = gateway.wire("plc"), gateway.moment()
    for number in range(3):
        plc.publish_done("works/press", json.dumps({"force": number, "speed": 9, "timestamp": night + number}).encode())
        gateway.machine.skip(60)
    assert [row["value"] for row in table(gateway, f"works/press force --since {night + 1} --until {night + 9}")] == [
        "1",
        "2",
    ]
    (before,) = table(gateway, "works/press force --since 10s")
    assert (before["value"], before["note"]) == ("2", "the last value before the period")
    assert "the source has force, speed" in table(gateway, "works/press forse --since 10s")[0]["note"]
    assert "hole" in table(gateway, "works/press force --since 200d")[-1]["note"]


@only_new
def test_a_downtime_is_a_hole_and_an_earlier_unreadable_message_does_not_count(gateway_folder):
    with VirtualGateway(gateway_folder) as gateway:
        gateway.wire("plc").publish_done("works/press", b'{"force": ')
        since = gateway.moment()
    with VirtualGateway(gateway_folder, since + 3_600_000) as gateway:
        no_values, hole = table(gateway, f"works/press force --since {since}")
    assert "no values" in no_values["note"] and "the gateway was not running" in hole["note"]


def test_a_metric_is_followed_through_a_change_of_aliases_to_its_death(virtual_gateway):
    gateway = virtual_gateway
    gateway.collector(life.ARCHIVE, *life.TOPICS)
    node, since = gateway.wire("node"), gateway.moment()
    for alias, first in ((1, 10), (2, 20)):
        now, metrics = gateway.machine.utc_ms, [spb.metric("force", first, alias), spb.metric("heat", 0, 3 - alias)]
        node.publish("spBv1.0/works/NBIRTH/press", spb.nbirth(0, 0, now, *metrics))
        node.publish("spBv1.0/works/NDATA/press", spb.data(1, first + 1, now + 1))
        time.sleep(1)
    node.publish("spBv1.0/works/NDEATH/press", spb.ndeath(0))
    time.sleep(2)
    rows = table(gateway, f"works/press force --since {since}")
    assert [(row["value"], row["quality"]) for row in rows] == [("10", "192"), ("11", "192"), ("20", "192"), ("", "0")]


def test_thinning_keeps_each_peak_and_a_single_bad_value():
    samples = [TrendSample(at, at % 7, 192, "", "") for at in range(50_000)]
    samples += [TrendSample(100, 99, 192, "", ""), TrendSample(101, -99, 192, "", ""), TrendSample(102, 500, 0, "", "")]
    random.Random(1).shuffle(samples)
    thinning = Thinning(0, 49_999)
    for sample in samples:
        thinning.add(sample)
    points = [(point.time, point.value, point.is_good) for point in thinning.points()]
    assert len(points) <= 4 * COLUMNS and thinning.last.time == points[-1][0] == 49_999
    assert {(100, 99, True), (101, -99, True), (102, 500, False)} < set(points)
