"""After a fault behind Telegraf and at most one resend, InfluxDB has every value once, at its time.

The suite runs a few small cases, mostly with a short flush interval. The campaign runs all, at the defaults.
"""

import os
import time

import pytest

from tests.campaigns.telegraf import recovery
from tests.support.peers.databases import USER
from tests.support.peers.required import require
from tests.system.inputs.plant import InputGateway

IS_FULL = os.environ.get("FOREBAY_RECOVERY") == "full"
VALUES = 5000 if IS_FULL else 500
OUTAGE_S = 600 if IS_FULL else 0
BACKLOG_VALUES = 1_000_000
DEFAULT_BUFFER = 10_000  # Telegraf's metric_buffer_limit

pytestmark = pytest.mark.timeout(3000)  # Telegraf may have to be built
only_full = pytest.mark.skipif(not IS_FULL, reason="make campaign NAME=recovery runs it")


@pytest.fixture
def site(tmp_path, influxdb):
    require(missing=recovery.missing())
    with (
        InputGateway(tmp_path) as plant,
        recovery.TelegrafPipeline(plant, influxdb, "" if IS_FULL else 'flush_interval = "200ms"') as made,
    ):
        yield made
    assert "Traceback" not in plant.broker.log(), plant.broker.log()


def resend_and_verify(site):
    assert site.count() < VALUES, "the fault lost nothing"
    site.end_input()
    assert not site.resend()["error"]
    print(f"{site.verify()} rows")


def verify(site):
    site.end_input()
    print(f"{site.verify()} rows")


@pytest.mark.parametrize("board", ["none", pytest.param("pi-4", marks=only_full)])
def test_wrong_password(site, board):
    if board != "none":
        site.plant.broker.sigterm()
        site.plant.broker.settings |= {"board": board, "store.wear_allowance": 0}
        site.plant.broker.start()
    site.set_up()
    site.publish(VALUES // 2)
    site.start_telegraf(password="old-password")
    site.telegraf_logs("authorization failed")
    site.publish(VALUES // 2)
    site.settle()
    site.start_telegraf()
    resend_and_verify(site)


@only_full
def test_type_conflict(site):
    site.set_up()
    site.database.write(f'{recovery.MEASUREMENT} value="text"')
    site.start_telegraf()
    site.publish(VALUES)
    site.telegraf_logs("field type conflict")
    site.settle()
    site.database.query(f"DROP MEASUREMENT {recovery.MEASUREMENT}")
    resend_and_verify(site)


@only_full
def test_dropped_database(site):
    site.set_up()
    site.start_telegraf()
    site.publish(VALUES)
    site.settle()
    site.database.query("DROP DATABASE plant")
    site.publish(VALUES // 2)
    site.database.query("CREATE DATABASE plant")
    site.database.query(f"GRANT WRITE ON plant TO {USER}")
    resend_and_verify(site)


def test_database_outage_needs_no_resend(site):
    site.set_up()
    site.start_telegraf()
    site.publish(VALUES)
    site.settle()
    site.database.kill()
    site.publish(VALUES)
    site.telegraf_logs("connection refused")
    for _ in range(OUTAGE_S):
        site.publish(100)
        time.sleep(1)
    site.database.start()
    verify(site)


def test_default_telegraf_takes_a_backlog_beyond_its_buffer_while_its_database_is_down(site):
    site.agent = ""
    site.set_up()
    site.database.kill()
    site.publish(3 * DEFAULT_BUFFER)
    site.start_telegraf()
    site.telegraf_logs("connection refused")
    site.database.start()
    verify(site)


@only_full
def test_backlog_needs_no_resend(site):
    site.set_up()
    site.publish(BACKLOG_VALUES)
    site.start_telegraf()
    verify(site)


@only_full
def test_points_that_overflow_a_small_buffer_are_delivered_again(site):
    site.agent = "metric_buffer_limit = 4000"
    site.set_up()
    site.database.kill()
    site.publish(VALUES)
    site.start_telegraf()
    site.telegraf_logs("Metric buffer overflow")
    site.database.start()
    verify(site)
    assert "which are sent again when it reconnects" in site.plant.broker.log()
