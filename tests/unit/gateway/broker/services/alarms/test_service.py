"""Each notice reaches the webhook once and in order, across its outages and the gateway's restarts."""

import asyncio
import dataclasses
import json
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from gateway.broker.features.conversion.port import ConversionPort
from gateway.broker.net.control import CommandError
from gateway.broker.services.alarms import service, value_marks
from gateway.broker.services.alarms.service import Alarms
from gateway.broker.services.alarms.webhook import Webhook
from gateway.broker.services.base import Context
from gateway.common.base.value_options import DEFAULTS
from gateway.common.problems import catalogue
from gateway.common.settings.table import Settings
from gateway.common.status.history import HistoryStatus
from tests.support.core.core_rig import broker
from tests.support.records import whole

EMPTY = {
    "history": whole(HistoryStatus, {}),
    "used_bytes": 0,
    "kept_bytes": 0,
    "max_bytes": 1000,
    "full": False,
    "evicting": False,
    "error": None,
}
FULL = EMPTY | {"full": True}


class Rig:
    """The service, with a status that the test writes and a webhook that fails while ``outage`` is set."""

    def __init__(self, folder):
        self.b, self.log, self.posted, self.outage, self.alarms = broker(), Mock(), [], "", None
        self.settings = dataclasses.replace(Settings(), data_dir=folder, alarms_webhook="http://127.0.0.1/hook")
        self.status = dict.fromkeys(("uplinks", "replays", "inputs", "outputs", "certificates", "read_only"), ())
        self.status |= {"drops": {}, "store": EMPTY}

    def post(self, settings, notice):
        if not self.outage:
            self.posted.append(json.loads(notice))
        return self.outage

    async def stop(self):
        if self.alarms is not None:
            self.alarms.stop()
            await self.alarms.finish()

    async def restart(self):
        await self.stop()
        context = Context(SimpleNamespace(router=self.b.router, now=lambda: self.b.now, touch=self.b.pump), self.log)
        context.broker_status = lambda: self.status
        self.alarms = Alarms(context, self.settings)
        return await self.check()

    async def check(self, **status):
        """Run a check and an attempt at delivery. Return the states of all notices that the webhook has got."""
        self.status |= status
        self.alarms.configure(self.settings)
        self.alarms.check()
        for _ in range(20):
            await asyncio.sleep(0)
        return [notice["state"] for notice in self.posted]


@pytest.fixture
async def rig(monkeypatch, tmp_path):
    async def without_a_thread(work):
        await asyncio.sleep(0)
        return work()

    rig = Rig(tmp_path)
    monkeypatch.setattr(service, "in_thread", without_a_thread)
    monkeypatch.setattr(Webhook, "post", rig.post)
    await rig.restart()
    yield rig
    await rig.stop()
    rig.log.defect.assert_not_called()


async def test_a_restart_repeats_no_notice_and_omits_no_recovery(rig):
    assert await rig.check(store=FULL) == ["alarm"]
    assert await rig.restart() == ["alarm"]
    rig.status["store"] = EMPTY
    assert await rig.restart() == ["alarm", "recovered"]
    assert [len(notice["active"]) for notice in rig.posted] == [1, 0]


async def test_notices_wait_for_the_webhook_also_across_a_restart(rig):
    rig.outage = "HTTP status 503"
    await rig.check(store=FULL)
    await rig.check(store=EMPTY)
    await rig.restart()
    assert rig.alarms.status()["webhook"] == {"pending": 2, "dropped": 0, "error": "HTTP status 503"}
    rig.outage = ""
    assert await rig.check() == ["alarm", "recovered"]
    assert rig.alarms.status()["webhook"] == {"pending": 0, "dropped": 0, "error": None}
    assert await rig.restart() == ["alarm", "recovered"]


@pytest.mark.parametrize("limit", ["PENDING_MAX", "PENDING_BYTES_MAX"])
async def test_beyond_a_limit_the_oldest_notice_is_dropped_and_counted(rig, monkeypatch, limit):
    monkeypatch.setattr(service, limit, 1)
    rig.outage = "HTTP status 503"
    await rig.check(store=FULL)
    await rig.check(store=EMPTY)
    rig.outage = ""
    assert await rig.check() == ["recovered"]
    assert rig.alarms.status()["webhook"]["dropped"] == 1


async def test_a_notice_that_is_dropped_while_it_is_posted_does_not_take_the_next_with_it(rig, monkeypatch):
    def post(_, settings, notice):
        if not rig.posted:
            rig.alarms.command("alarm_test", {})
        return rig.post(settings, notice)

    monkeypatch.setattr(service, "PENDING_MAX", 1)
    monkeypatch.setattr(Webhook, "post", post)
    assert await rig.check(store=FULL) == ["alarm", "test"]


async def test_drops_just_before_a_restart_are_announced_once(rig):
    rig.status["drops"] = {"evicted": 3}
    await rig.restart()
    assert await rig.restart() == ["alarm"]
    assert "3 evicted" in rig.alarms.status()["active"][0]["text"]


@pytest.mark.parametrize("content", ["", "[]", '{"active": [1]}'])
async def test_a_damaged_file_raises_the_active_alarms_again(rig, tmp_path, content):
    await rig.check(store=FULL)
    (tmp_path / service.FILE).write_text(content)
    assert await rig.restart() == ["alarm", "alarm"]


async def test_an_active_alarm_has_its_released_fields(rig):
    await rig.check(store=FULL)
    (row,) = rig.alarms.status()["active"]
    assert [type(row[field]) for field in ("alarm", "subject", "text")] == [str] * 3


async def test_a_retry_of_the_webhook_is_quick_again_in_its_next_outage(rig, monkeypatch):
    backoff = Mock(return_value=60)
    monkeypatch.setattr(service, "backoff", backoff)
    for store in (FULL, EMPTY):
        for outage in ("503", "503", ""):
            rig.outage = outage
            await rig.check(store=store)
    assert [retry.args[2] for retry in backoff.mock_calls] == [0, 1, 0, 1]


async def test_no_notices_pile_up_without_a_webhook(rig):
    hook, rig.settings.alarms_webhook = rig.settings.alarms_webhook, ""
    await rig.check(store=FULL)
    rig.settings.alarms_webhook = hook
    assert await rig.check(store=EMPTY) == ["recovered"]


async def test_a_request_for_the_health_checks_anew_except_during_the_shutdown(rig):
    rig.status |= {"store": FULL, "restart_pending": []}
    assert len((await rig.alarms.command("health", {}))["alarms"]) == 1
    rig.alarms.stop()
    rig.status["store"] = EMPTY
    assert len((await rig.alarms.command("health", {}))["alarms"]) == 1


async def test_what_is_known_of_the_values_is_saved_hourly_and_at_a_stop(rig, tmp_path):
    def saved():
        return len(value_marks.decode(json.loads((tmp_path / service.FILE).read_text())["marks"]))

    counts = []
    for topic, after_ms in (("a", 0), ("a", service.MARKS_SAVE_MS), ("b", 1000), ("b", 1000)):
        rig.b.now += after_ms
        rig.b.router.port(ConversionPort).value_samples.offer(topic, b"1", 5, True, DEFAULTS, rig.b.now)
        await rig.check()
        counts.append(saved())
    await rig.restart()
    assert [*counts, saved()] == [0, 2, 2, 2, 4]


async def test_an_alarm_of_the_delivery_lasts_until_the_first_periodic_check(rig, tmp_path):
    stalled = catalogue.COLLECTOR_STALLED.found("historian", duration="1 h", cause="")
    (tmp_path / service.FILE).write_text(json.dumps({"active": [stalled.as_row()], "dropped": {}, "pending": []}))
    alarms, counts = Alarms(rig.alarms.context, rig.settings), []
    for periodic in (False, True):
        rig.b.now += 3_600_000
        alarms.check(periodic)
        counts.append(len(alarms.status()["active"]))
    assert counts == [1, 0]


async def test_delivery_and_saving_resume_after_a_lack_of_threads(rig, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(service, "in_thread", Mock(side_effect=RuntimeError("no thread")))
        assert await rig.check(store=FULL) == []
    assert rig.alarms.status()["webhook"]["error"] == "RuntimeError: no thread"
    assert [await rig.check(), await rig.restart()] == [["alarm"], ["alarm"]]


async def test_a_missing_webhook_file_shows_before_any_notice(rig, tmp_path):
    rig.settings.alarms_webhook, rig.settings.alarms_webhook_file = "", tmp_path / "missing"
    await rig.check()
    assert "alarms.webhook_file" in rig.alarms.status()["webhook"]["error"]


async def test_a_stored_alarm_of_a_later_release_does_not_cost_the_others(rig, tmp_path):
    await rig.check(store=FULL)
    state = json.loads((tmp_path / service.FILE).read_text())
    state["active"].append({"alarm": "future", "subject": "", "text": "new"})
    (tmp_path / service.FILE).write_text(json.dumps(state))
    assert await rig.restart() == ["alarm"]


async def test_a_survey_raises_only_the_alarms_that_are_its_own(rig):
    rig.alarms.command("surveyed", {"problems": [catalogue.STORE_FAILS.found(cause="old").as_row()]})
    rig.b.now += 600_000
    assert await rig.check() == []
    with pytest.raises(CommandError, match="a list of problems"):
        rig.alarms.command("surveyed", {})


async def test_a_refused_notice_is_given_up_once_a_later_one_is_accepted(rig, monkeypatch):
    def refuse_alarms(_webhook, settings, notice):
        return "HTTP status 400: no" if json.loads(notice)["state"] == "alarm" else rig.post(settings, notice)

    monkeypatch.setattr(Webhook, "post", refuse_alarms)
    assert await rig.check(read_only="broken") == []
    assert rig.alarms.status()["webhook"] == {"pending": 1, "dropped": 0, "error": "HTTP status 400: no"}
    rig.alarms.command("alarm_test", {})
    assert await rig.check() == ["test"]
    assert rig.alarms.status()["webhook"] == {"pending": 0, "dropped": 1, "error": None}


async def test_a_long_notice_is_shortened_only_for_a_webhook_that_refuses_it(rig, monkeypatch):
    def take_4096_bytes(_webhook, settings, notice):
        return "HTTP status 413" if len(notice) > 4096 else rig.post(settings, notice)

    monkeypatch.setattr(Webhook, "post", take_4096_bytes)
    ended = [{"name": f"tls.cert{n}", "file": "f", "renews": False, "expires_in_s": -1} for n in range(60)]
    await rig.check(certificates=ended)
    assert rig.posted and all(len(notice["active"]) + notice["omitted"] == 60 for notice in rig.posted)
