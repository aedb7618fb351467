"""The metrics, health and readiness endpoints, requested as a monitoring tool would."""

from pathlib import Path
from typing import Any

import pytest

from gateway.web.health import not_ready
from tests.support.process.status_page import basic
from tests.unit.gateway.web.rig import FAR, Rig


async def test_local_metrics_need_no_login(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        said = await rig.get("/metrics")
    assert said.status == 200
    assert said.headers["content-type"].startswith("text/plain; version=")
    assert 'forebay_messages_received_total{qos="1"} 100.0' in said.text


async def test_remote_metrics_need_a_user(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        rig.passwords.add("monitor", b"right")
        refused = await rig.get("/metrics", **FAR)
        assert refused.status == 401
        assert refused.headers["www-authenticate"].startswith("Basic")
        assert (await rig.get("/metrics", headers=basic("monitor", "wrong"), **FAR)).status == 401
        assert (await rig.get("/metrics", headers=basic("monitor", "right"), **FAR)).status == 200


async def test_repeated_wrong_passwords_are_rate_limited(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        rig.passwords.add("monitor", b"right")
        answers = [await rig.get("/metrics", headers=basic("monitor", "wrong"), **FAR) for _ in range(6)]
    assert [said.status for said in answers] == [401] * 5 + [429]
    assert int(answers[-1].headers["retry-after"]) > 1


async def test_metrics_need_no_login_if_the_metrics_open_setting_is_on(tmp_path: Path) -> None:
    async with Rig(tmp_path, "http.metrics_open=true") as rig:
        assert (await rig.get("/metrics", **FAR)).status == 200


async def test_session_gauges_are_omitted_if_session_metrics_is_0(tmp_path: Path) -> None:
    async with Rig(tmp_path, "http.session_metrics=0") as rig:
        assert 'client_id="' not in (await rig.get("/metrics")).text


async def test_healthz_reports_whether_the_broker_responds(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        assert (await rig.get("/healthz", **FAR)).status == 200
    async with Rig(tmp_path, broker=False) as rig:
        down = await rig.get("/healthz", **FAR)
        assert down.status == 503
        assert "is not responding" in down.text
        assert (await rig.get("/metrics")).status == 503
        assert (await rig.get("/readyz")).status == 503


@pytest.mark.parametrize(
    ("store", "why"),
    [({}, ""), ({"error": "No space left on device"}, "No space left"), ({"full": True}, "disk limit is reached")],
)
async def test_readyz_reports_whether_messages_can_be_persisted(
    tmp_path: Path, store: dict[str, Any], why: str
) -> None:
    async with Rig(tmp_path) as rig:
        rig.answers["report"]["status"]["store"] |= store
        said = await rig.get("/readyz", **FAR)
        assert said.status == (503 if why else 200)
        assert why in said.text
        assert len(not_ready(rig.answers["report"])) == bool(why)
