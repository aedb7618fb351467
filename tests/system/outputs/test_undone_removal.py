"""An output whose removal is undone lacks values, also if an uplink has taken them."""

import json
import re
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.peers.databases import Postgres
from tests.support.process.harness import Mosquitto
from tests.system.outputs.site import OutputGateway


def test_without_auto_resend_missed_values_count_in_the_health_until_the_offered_resend(tmp_path, shared_databases):
    database = shared_databases.as_new(Postgres)
    with Mosquitto(tmp_path / "central") as central, OutputGateway(tmp_path) as site:

        def steps():
            reasons = site.json("status")["health"]["reasons"]
            return [reason["next_step"] for reason in reasons if reason["problem"].startswith("gap")]

        site.run(f"uplink add central mqtt://127.0.0.1:{central.port} --out 'plant/#'")
        site.add_output(database, "--no-auto-resend")
        site.publish([("plant/press", {"parts": 0})])
        site.until(lambda: len(database.rows()) == 1, "the first value is stored")
        site.run("output remove history --yes")
        site.publish(("plant/press", {"parts": parts}) for parts in range(1, 11))
        assert steps() == []
        (resend,) = re.findall(r"forebay (resend --since \S+ --until \S+ history)", site.run("undo --yes").out)
        site.until(steps, "the health has the gap")
        assert f"forebay {resend.removesuffix('history')}" in steps()[0]
        site.run(resend)
        site.until(lambda: len(database.rows()) == 11, "the resend has stored the values")
        site.until(lambda: not steps(), "the gap is closed")
        assert_filled(site)


def assert_filled(site):
    site.until(lambda: site.run("report --destination history", code=None).code == 0, "the report is complete")
    report = site.json("report --destination history")
    assert (report["verdict"], report["gaps"]) == ("complete", [])
    assert [row["cause"] for row in report["filled"]] == ["removed"]


@pytest.mark.parametrize("option", ["", "--discard"])
def test_what_arrives_during_the_removal_is_no_loss_but_returns_by_itself(tmp_path, shared_databases, option):
    database = shared_databases.as_new(Postgres)
    stop, sent = threading.Event(), []
    with OutputGateway(tmp_path) as site, ThreadPoolExecutor() as pool:

        def send():
            while not stop.wait(0.002):
                site.publish([("plant/press", {"parts": len(sent)})])
                sent.append(len(sent))

        site.add_output(database)
        site.run("collector add telegraf other --topic 'plant/#'")  # so that the source keeps a destination
        sending = pool.submit(send)
        try:
            site.until(lambda: database.rows() and site.queued() < 100, "values are stored")
            site.run(f"output remove history --yes {option}")
        finally:
            stop.set()
        sending.result()
        report = json.loads(site.run("report --json", code=None).out)
        assert report["gaps"] == [] and not any(row["dropped"] for row in report["destinations"])
        assert "forebay resend" not in site.run("undo --yes").out
        site.until(lambda: {int(row.value) for row in database.rows()} == set(sent), "all values are stored")
        assert_filled(site)
