"""The EtherNet/IP input against cpppo, with PostgreSQL as its destination."""

import json
import os
import signal
from collections import defaultdict
from itertools import groupby

import pytest

from gateway.cli.common.target import gateway_at
from gateway.common.util.times import utc_ms
from gateway.manage.operations import trend
from tests.support.mqtt import wire_format as mqtt
from tests.support.peers.plc import Cpppo
from tests.support.peers.required import require
from tests.system.outputs.site import OutputGateway
from tests.system.relay import Relay

TAGS = 1000
ROUND = 10_000  # a tag's value is its number plus a multiple of this


@pytest.fixture
def site(tmp_path):
    require(missing=Cpppo.missing())
    with OutputGateway(tmp_path) as made:
        yield made
    assert "Traceback" not in made.broker.log(), made.broker.log()


def rows(database, where="true"):
    if not database.has_table():
        return []
    columns = "source, name, (extract(epoch FROM time) * 1000)::bigint, coalesce(value, value_integer), quality"
    return database.query(f"SELECT {columns} FROM forebay_values WHERE {where} ORDER BY time")


def test_every_row_is_right_and_each_outage_is_bad(site, postgresql):
    def fill(round):
        plc.write("Zones[0]", [round * ROUND + at for at in range(TAGS)])

    def newest_is(value):
        def arrived():
            return [row[3] for row in rows(postgresql, f"name = 'z{TAGS - 1}'")[-1:]] == [value]

        site.until(arrived, f"the newest row has {value}")

    def recovers(round):
        fill(round)
        relay.freeze(False)
        newest_is(round * ROUND + TAGS - 1)

    plc = site.enter_context(Cpppo(site.folder / "cpppo", f"Zones=DINT[{TAGS}]"))
    relay = site.enter_context(Relay("127.0.0.1", plc.port))
    (site.folder / "tags.csv").write_text("name,address\n" + "".join(f"z{at},Zones[{at}]\n" for at in range(TAGS)))
    fill(1)
    site.add_output(postgresql)
    site.run(f"input add press enip://127.0.0.1:{relay.port} --tags tags.csv --topic plant/press")
    newest_is(ROUND + TAGS - 1)

    relay.freeze(True)  # a pulled cable
    newest_is(None)
    recovers(2)

    relay.freeze(True)
    relay.cut()
    newest_is(None)
    recovers(3)

    plc.kill9()
    newest_is(None)
    relay.freeze(True)
    plc.start()
    recovers(4)

    relay.freeze(True)
    os.kill(site.ask("status")["inputs"][0]["pid"], signal.SIGKILL)
    newest_is(None)
    recovers(5)

    site.run("source pause press --until 1d --stop-polling")
    newest_is(None)
    site.run("source resume press")
    recovers(6)

    site.run("input remove press")
    newest_is(None)  # the end of each series
    site.drains()
    series = defaultdict(list)
    for _, name, _, value, quality in rows(postgresql):
        assert (value is None) == (quality == 0)
        series[name].append(value)
    assert len(series) == TAGS and len(set(map(len, series.values()))) == 1
    for at in range(TAGS):
        expected = [value for round in range(1, 7) for value in (round * ROUND + at, None)]
        assert [value for value, _ in groupby(series[f"z{at}"])] == expected


def test_a_destination_stores_each_value_once_with_a_deadband_and_tag_topics(site, postgresql):
    def stored(source):
        return [(name, value) for _, name, _, value, _ in rows(postgresql, f"source LIKE '{source}'")]

    def polls_again():
        ordered = site.ask("status")["inputs"][0]["delivery"]["ordered"]
        site.until(lambda: site.ask("status")["inputs"][0]["delivery"]["ordered"] > ordered + 9, "further polls")

    plc = site.enter_context(Cpppo(site.folder / "cpppo", "Level=INT", "Word=DINT", "Recipe=STRING"))
    plc.write("Level", 200)
    site.add_output(postgresql)
    site.until(lambda: site.status()["state"] == "connected", "the output connects")
    level = "--tag Level=Level,scale=0.1,unit=m,deadband=0.5 --interval 200ms"
    site.run(f"input add both {plc.address} {level} --topic plant/both --tag-topics plant/both")
    site.run(f"input add single {plc.address} {level} --tag 'Bit #3=Word.3' --deadband 5 --tag-topics plant/single")
    site.until(lambda: len(stored("plant/single%")) == 2, "the first values")
    for value in (204, 208):
        polls_again()
        plc.write("Level", value)
    site.until(lambda: len(stored("plant/single%")) == 3 and len(stored("plant/both%")) >= 2, "the change")
    site.drains()
    assert stored("plant/both%") == stored("plant/both") == [("Level", 20), ("Level", 20.8)]
    assert [value for _, value in stored("plant/single/Level")] == [20, 20.8]
    assert {reason["code"] for reason in site.json("status")["health"]["reasons"]}.isdisjoint(
        {"input_uncollected", "input_silent", "input_shortfall", "nothing_collected"}
    )

    def drawn():
        *_, result = gateway_at(site.config, None).call(trend.points, "both", "1h", "", "Level").chunks
        return json.loads(result)

    site.until(lambda: {value for _, value, _ in drawn()["points"]} == {20, 20.8}, "the trend has both values")
    chart = drawn()
    assert all(is_good for _, _, is_good in chart["points"])
    assert all(end <= chart["points"][0][0] for _, end, _ in chart["holes"])

    def retained(client_id):
        dashboard = site.wire(client_id)
        dashboard.subscribe("plant/#")
        dashboard.subscribe("$SYS/broker/version")
        found = {}
        while (packet := dashboard.expect(mqtt.PUBLISH))["topic"].startswith("plant/"):
            found[packet["topic"]] = json.loads(packet["payload"])
        return found

    values = retained("first")
    assert values.keys() == {"plant/both/Level", "plant/single/Level", "plant/single/Bit %233"}
    assert values["plant/both/Level"].pop("timestamp") <= utc_ms()
    assert values["plant/both/Level"] == {"name": "Level", "value": 20.8, "quality": 192, "unit": "m"}
    site.run("input remove single")
    assert retained("second").keys() == {"plant/both/Level"}
