"""``forebay sparkplug probe``: refusals and confirmation. The system tests cover its verdicts."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from gateway.cli.sparkplug import probe as probe_command
from gateway.cli.sparkplug.probe import _write
from gateway.common.errors import NoBrokerError
from gateway.manage.commission.probe import Findings
from gateway.manage.commission.probe_verdict import draft, judge
from gateway.manage.commission.profiles import read
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload
from sparkplug.payload import encode
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay
from tests.support.process.harness import Broker
from tests.unit.gateway.cli.scripted import Scripted

WILL = mqtt.Will("spBv1.0/plant/NDEATH/press", encode(Payload(1, [Metric("bdSeq", None, None, DataType.Int64, 0)])), 1)


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    with Broker(tmp_path_factory.mktemp("probe") / "data") as made:
        yield made


@pytest.fixture
def data(broker: Broker) -> tuple[str, str]:
    return "--data-dir", str(broker.data_dir)


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (("plant",), "plant: expected GROUP/NODE"),
        (("plant/",), "plant/: expected GROUP/NODE"),
        (("plant/press", "--step", "explode"), "--step explode: expected one of acknowledge, outage"),
        (("plant/press", "--out", "."), ".: already exists; use --force to overwrite"),
        (("plant/press", "--reconnect", "0"), "reconnect"),
        *(
            (("plant/press", option, value), f"'{option}'")
            for option in ("--overflow", "--reconnect", "--settle", "--outage")
            for value in ("nan", "inf", "-1")
        ),
    ],
)
def test_bad_arguments_give_a_one_line_error(
    forebay: Forebay, data: tuple[str, str], arguments: tuple[str, ...], said: str
) -> None:
    code, out, err = forebay("sparkplug", "probe", *arguments, *data)
    assert (code, out) == (2, "")
    assert said in err
    assert err.count("\n") == 1


def test_probe_refuses_to_overwrite_an_existing_profile_file(
    forebay: Forebay, data: tuple[str, str], tmp_path: Path
) -> None:
    (tmp_path / "plant-press.toml").touch()
    code, _, err = forebay("sparkplug", "probe", "plant/press", *data)
    assert (code, err) == (2, "forebay: plant-press.toml: already exists; use --force to overwrite\n")


def test_missing_broker_gives_exit_code_3(forebay: Forebay, tmp_path: Path) -> None:
    assert forebay("sparkplug", "probe", "plant/press", "--data-dir", str(tmp_path)).code == 3


def test_unknown_node_gives_a_one_line_error(forebay: Forebay, data: tuple[str, str]) -> None:
    code, _, err = forebay("sparkplug", "probe", "plant/press", *data)
    assert code == 1
    assert err.startswith("forebay: plant/press: no client with the id or with a will on spBv1.0/plant/NDEATH/press")
    assert err.count("\n") == 1


def test_probe_does_nothing_without_confirmation(
    forebay: Forebay, broker: Broker, data: tuple[str, str], tmp_path: Path
) -> None:
    with Wire.connect(broker.port, "press-1", will=WILL) as press:
        code, out, err = forebay("sparkplug", "probe", "plant/press", *data, stdin=b"n\n")
        assert code == 1
        assert "plant/press: client press-1 from 127.0.0.1:" in err
        assert "at most 10 min. It disconnects the node up to 4 times" in err
        assert out == "plant/press: unknown, confidence none\n  ended early: declined by the user\n"
        press.ping()
    assert list(tmp_path.glob("*.toml")) == []


def test_unanswered_confirmation_prompt_stops_the_probe(
    forebay: Forebay, broker: Broker, data: tuple[str, str]
) -> None:
    with Wire.connect(broker.port, "press-1", will=WILL) as press:
        code, _, err = forebay("sparkplug", "probe", "plant/press", *data)
        assert code == 1
        assert err.endswith("forebay: stopped\n")
        press.ping()


def test_device_that_does_not_reconnect_gets_an_unknown_verdict_and_no_profile(
    forebay: Forebay, broker: Broker, data: tuple[str, str], tmp_path: Path
) -> None:
    with Wire.connect(broker.port, "press-1", will=WILL) as press:
        code, out, _ = forebay("sparkplug", "probe", "plant/press", "--yes", "--reconnect", "1", "--json", *data)
        press.expect_closed()
    answer = json.loads(out)
    assert (code, answer["verdict"]) == (1, "unknown")
    assert answer["findings"]["failed"] == "the node did not reconnect within 1 s"
    assert list(tmp_path.glob("*.toml")) == []
    with Wire.connect(broker.port, "press-1", will=WILL) as press:
        press.ping()


def test_profile_is_written_to_the_requested_path(tmp_path: Path) -> None:
    findings = Findings(qos={"NDATA": 0})
    _write(draft("g/e", findings, judge(findings), {}, False, "2026-11-30"), tmp_path / "g-e.toml")
    assert read(tmp_path / "g-e.toml").evidence.verdict == "qos0_lossy"


def test_plan_is_in_milliseconds_and_overflows_only_on_request():
    plan = probe_command._plan(["outage"], "", overflow=4, reconnect=3, settle=0.1, outage=2)
    assert (plan.overflow_ms, plan.reconnect_ms, plan.settle_ms, plan.margin_ms, plan.outage_ms) == (
        4000,
        3000,
        100,
        100,
        2000,
    )
    assert plan.steps == ("outage", "overflow")
    assert probe_command._plan(None, "", 0, 3, 1, 2).steps == ("acknowledge", "outage", "half_open", "reboot")


def test_probe_is_stopped_after_an_error(tmp_path):
    gateway = Scripted(
        {
            "probes.start": {"id": "p", "client_id": "c", "peer": "", "now": 0},
            "probes.events": NoBrokerError("gone"),
            "probes.stop": None,
        }
    )
    assert gateway.run(f"sparkplug probe G/N -o {tmp_path}/p.toml").code == 3
    assert gateway.sent("probes.stop") == [{"id": "p"}]
