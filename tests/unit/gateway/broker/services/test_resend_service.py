"""When a resend starts, is refused, or continues after a restart."""

import asyncio
import json
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock, call

import pytest

from gateway.broker.features.arrival_port import ArrivalPort
from gateway.broker.features.resend_port import ResendPort
from gateway.broker.features.state_port import StatePort
from gateway.broker.net.control import CommandError
from gateway.broker.services.base import Context
from gateway.broker.services.resend import service
from gateway.broker.services.resend.job import ROW_KEY
from gateway.broker.services.resend.service import RESUME_MS, Resends
from gateway.common.base.destinations import dead_queue_of, output_id, replay_id, uplink_id
from gateway.common.settings.groups.collector import CollectorRule
from gateway.common.settings.table import Settings
from gateway.common.util.log import Log

NOW = 1_760_000_000_000
QUEUES = ["historian", output_id("db"), uplink_id("cloud")]
ANSWERS = {
    "has_history": True,
    "lacks_history": False,
    "users_of": [],
    "sessions_of": [],
    "reads_engine": False,
    "gets_no_times": False,
    "lacked_keys": False,
    "options_changed_at": 0,
}


@pytest.fixture(autouse=True)
async def jobs_that_copy_nothing(monkeypatch):
    async def run(job):
        job.state["done"] = True

    monkeypatch.setattr(service.ResendJob, "run", run)
    monkeypatch.setattr(service, "Access", lambda _: SimpleNamespace(role_of={"press": "device"}.get))


def started(held=False, row=None, **answers):
    """Start the service on a core that gives these answers."""
    turn = Mock()
    turn.router.port(StatePort).utc_ms.return_value = NOW
    turn.router.port(ResendPort).has_queue = lambda name: name in QUEUES
    for name, answer in (ANSWERS | answers).items():
        getattr(turn.router.port(ResendPort), name).return_value = answer
    resends = Resends(Context(turn, Mock(spec=Log), rows={ROW_KEY: row} if row else {}, held=held), Settings())
    resends.configure(Settings())
    return resends


def ask(resends, command="resend", **request):
    return resends.command(command, {"destination": "historian", "since": "1h"} | request)


def unfinished(age_ms):
    return json.dumps(
        [{"id": NOW - age_ms, "queues": ["historian"], "from": 0, "to": 1, "messages": 7}, 7, 20]
    ).encode()


@pytest.mark.parametrize(
    ("core", "given", "reason"),
    [
        ({"has_history": False}, {}, "nothing to resend"),
        ({"lacks_history": True}, {}, "not added as a destination"),
        ({"held": True}, {}, "safe mode"),
        ({"users_of": ["ann", "press"]}, {}, "press has the role device"),
        ({}, {"until": "2h"}, "ends before"),
        ({}, {"destination": "nobody"}, "no destination"),
        ({"reads_engine": True}, {"destination": "reader"}, "rewind it there"),
        ({}, {"destination": dead_queue_of("historian")}, "internal queue"),
    ],
)
async def test_a_refusal_names_its_reason(core, given, reason):
    with pytest.raises(CommandError, match=reason):
        ask(started(**core), **given)


@pytest.mark.parametrize(
    ("name", "queue"), [("db", output_id("db")), ("cloud", uplink_id("cloud")), ("ann", "historian")]
)
async def test_a_destination_is_found_by_its_name_before_a_user_of_that_name(name, queue):
    assert ask(started(sessions_of=["historian"]), destination=name)["queues"] == [queue]


async def test_a_forced_resend_to_a_device_ends_at_the_present():
    state = ask(started(users_of=["press"]), force=True, since=str(NOW), until=str(NOW + 5000))
    assert (state["from"], state["to"]) == (NOW, NOW)


async def test_resends_run_one_at_a_time_and_each_keeps_its_result():
    resends = started()
    first = ask(resends)
    with pytest.raises(CommandError, match="in progress"):
        ask(resends)
    await asyncio.sleep(0)
    second = ask(resends)
    assert ask(resends, "resend_progress") is second
    assert [ask(resends, "resend_progress", id=state["id"]) for state in (first, second)] == [first, second]


async def test_an_unfinished_resend_continues_once_safe_mode_has_ended():
    resends = started(held=True, row=unfinished(RESUME_MS - 1))
    assert ask(resends, "resend_progress") is None
    resends.context.held = False
    resends.configure(Settings())
    assert ask(resends, "resend_progress")["messages"] == 7


@pytest.mark.parametrize("row", [unfinished(RESUME_MS), b"["], ids=["old", "damaged"])
async def test_a_resend_that_cannot_continue_is_deleted_with_a_warning(row):
    resends = started(row=row)
    assert ask(resends, "resend_progress") is None
    resends.context.log.warning.assert_called_once()
    assert resends.context.turn.router.port(StatePort).keep.call_args.args[:2] == (ROW_KEY, None)


@pytest.mark.parametrize(
    ("core", "risks"),
    [
        ({"options_changed_at": NOW - 3_600_000}, 0),
        ({"options_changed_at": NOW - 3_599_999}, 1),
        ({"gets_no_times": True}, 1),
        ({"lacked_keys": True}, 1),
        ({"gets_no_times": True, "options_changed_at": NOW}, 2),
    ],
)
async def test_each_risk_of_doubled_rows_is_told_beforehand(core, risks):
    assert len(ask(started(**core), "resend_check", until="30m")) == risks


@pytest.mark.parametrize(("product", "risks"), [("factry", 1), ("telegraf", 0)])
async def test_collector_may_store_the_copies_twice(product, risks):
    resends = started(users_of=["historian"])
    resends.configure(
        replace(
            Settings(),
            collector=(CollectorRule(name="historian", client_id="historian", topics=("#",), product=product),),
        )
    )
    assert len(ask(resends, "resend_check")) == risks


@pytest.mark.parametrize("first_offset", [0, 40])
async def test_a_repair_gives_way_to_a_users_resend_and_waits_for_it(monkeypatch, first_offset):
    monkeypatch.setattr(service.ResendJob, "save", Mock())
    resends = started()
    repair = resends.start_repair(output_id("db"), first_offset, 5, 9).state
    own = ask(resends)
    resends.cancel(repair["id"])
    assert (repair["done"], bool(repair["error"]), own["done"]) == (True, True, False)
    assert resends.start_repair(output_id("db"), first_offset, 5, 9) is None
    assert resends.context.turn.router.port(StatePort).keep.call_args.args[:2] == (ROW_KEY, None)


async def test_a_folder_needs_no_history_and_goes_to_all_declared_queues():
    resends = started(has_history=False, lacks_history=True, declared_queues=["gone", *QUEUES])
    state = ask(resends, destination="", folder="card")
    assert (state["queues"], state["folder"], state["original"]) == (QUEUES, "card", True)


async def test_correcting_the_times_applies_to_one_resend():
    resends = started()
    for correct_times in (True, False):
        ask(resends, correct_times=correct_times)
        await asyncio.sleep(0)
    assert resends.context.turn.router.port(ArrivalPort).correct_copies_for.mock_calls == [
        call(["historian"]),
        call([]),
    ]


@pytest.mark.parametrize("is_done", [True, False])
async def test_a_stop_saves_only_an_unfinished_resend(monkeypatch, is_done):
    monkeypatch.setattr(service.ResendJob, "save", Mock())
    resends = started()
    ask(resends)["done"] = is_done
    resends.stop()
    assert service.ResendJob.save.called != is_done


@pytest.mark.parametrize(
    ("given", "reason"), [({"since": "soon"}, "soon"), ({"destination": "", "folder": "card"}, "has no destination")]
)
async def test_an_unusable_request_is_refused(given, reason):
    with pytest.raises(CommandError, match=reason):
        ask(started(declared_queues=["gone"]), **given)


async def test_an_unknown_role_needs_force(monkeypatch):
    monkeypatch.setattr(service, "Access", Mock(side_effect=service.AccessError("unreadable")))
    resends = started(users_of=["press"])
    with pytest.raises(CommandError, match="if the destination is no device"):
        ask(resends)
    assert ask(resends, force=True)["queues"] == ["historian"]


async def test_a_folder_goes_only_to_a_named_destination_and_otherwise_has_the_risks_of_all():
    resends = started(declared_queues=QUEUES, gets_no_times=True)
    assert ask(resends, folder="card")["queues"] == ["historian"]
    assert len(ask(resends, "resend_check", destination="")) == len(QUEUES)


async def test_a_primary_host_is_found_by_its_id_and_the_kept_log_replaces_the_history():
    resends = started(has_history=False)
    resends.configure(Settings(primary_host_id="scada", application_log_keep_bytes=10**6))
    resends.context.turn.router.port(ResendPort).has_queue = lambda name: name == replay_id("")
    assert ask(resends, destination="scada")["queues"] == [replay_id("")]


async def test_a_repair_follows_a_finished_resend_and_its_copies_are_its_own():
    resends = started()
    first = ask(resends)
    await asyncio.sleep(0)
    repair = resends.start_repair(output_id("db"), 1, 5, 9)
    repair.copies["db", "oven"] = 3
    assert [list(ask(resends, "resend_copies", id=state["id"])) for state in (first, repair.state)] == [
        [],
        [["db", "oven", 3]],
    ]
