"""InfluxDB 3, as far as a mock can show it."""

import time

import pytest

from gateway.common.status import failures
from gateway.connectors.outputs.database import Found, Mark, Receipt
from gateway.connectors.outputs.influxdb.client import PERIOD_NS
from tests.support.peers.influxdb3_mock import COLUMNS_MAX, Influx3Mock
from tests.system.outputs.clients import client_of
from tests.system.outputs.site import DEAD_LETTERS

OVEN = ("plant/oven", {f"zone{number}": number for number in range(600)})


@pytest.fixture
def mock(influxdb):
    with Influx3Mock(influxdb) as server:
        yield server


def test_new_marks_follow_a_mark_of_0_7_0_and_overwrite_nothing(influxdb, mock):
    now_ms, base = time.time_ns() // 10**6, time.time_ns() // PERIOD_NS * PERIOD_NS
    series = "forebay_progress,writer=w-history_values"
    influxdb.write(f"{series} number=1i,log_offset=2i,complete_until={now_ms}i {base}\n{series} receipt=2i {base - 3}")
    with client_of(influxdb, url=influxdb.url(mock.server_port)) as client:
        mark = Mark(1, 2, now_ms)
        assert client.inspect("w", mark, {2}) == Found(mark, {2}, no_delete_reason="this server cannot delete points")
        for number in (258, 514, 770):  # of one slot
            mark = Mark(number - 1, number, now_ms)
            client.write_mark("w", mark)
            client.write([], Receipt("w", number))
            assert client.inspect("w", mark, {number}) == Found(mark, {number})
    assert mock.overwrites == 0


def test_a_restore_is_repaired(site, influxdb, mock):
    site.add_output(influxdb, "--json", mock.server_port)
    for speed, then in enumerate([influxdb.back_up, influxdb.restore]):
        site.publish_as_backlog([("plant/press", {"speed": speed})])
        site.drains()
        then()
    site.until(lambda: sorted(row.value for row in influxdb.rows()) == [0, 1], "the lost row is back")
    assert mock.overwrites == 0


def test_tags_beyond_the_limit_of_columns_become_a_dead_letter(site, influxdb, mock):
    influxdb.has_fields = True
    site.add_output(influxdb, "--json", mock.server_port)
    site.publish([OVEN])
    site.until(lambda: site.status()["dead_letters"], "the message is given up")
    assert "limit of 500 columns" in str(site.json(f"queue peek '{DEAD_LETTERS}'"))
    assert len(influxdb.rows()) == COLUMNS_MAX - len(["time", "topic", "gateway"])


def test_the_limit_of_columns_is_also_told_with_an_older_api(site, influxdb, mock):
    site.add_output(influxdb, "--json --layout fields --api 1", mock.server_port)
    site.publish([OVEN] * 20)
    site.until(lambda: site.status().get("error_code") == failures.TOO_MANY_COLUMNS, "the limit is the cause")
