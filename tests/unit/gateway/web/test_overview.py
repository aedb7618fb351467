"""The overview and the lists of sources and destinations, with a scripted broker."""

import asyncio
import base64
import math
import re
from urllib.parse import quote

import pytest

from gateway.broker.report.traffic import row_of
from gateway.common.problems import catalogue
from gateway.common.settings.groups.pause import moment_text
from gateway.common.util.times import utc_ms
from gateway.manage.doctor.health import judge
from gateway.manage.machines.source_directory import NO_FACTS
from gateway.manage.wording.problem_lines import problem_lines
from gateway.web import page_state
from gateway.web.navigation import TABS
from gateway.web.views import advice, problems
from gateway.web.views.rates import STALE_S, Rates
from tests.support.process.waiting import until
from tests.unit.gateway.manage.doctor.problem_rig import STORE
from tests.unit.gateway.web.reports import by_role, judged, session, uplink
from tests.unit.gateway.web.rig import Rig

CONFIG = """
[[collector]]
name = "historian"
topics = ["line/#"]
[[source]]
name = "oven"
topic = "line/oven/#"
"""
READS = [{"filter": "line/#", "qos": 1}]
CLOUD = session("$uplink/cloud", connected=False, inflight=0, oldest_ms=60_000, eta_s=None)
MARKUP = '"><script>alert(1)</script>'


def heard(rig, *topics):
    row = row_of(1, {topic: [(utc_ms() - 9000, utc_ms(), 10, 1000)] for topic in topics})
    rig.answers["traffic"] = {"rows": [[row.key, base64.b64encode(row.pack()).decode()]]}


def facts(client_id, user, refused_user):
    who = {"client_id": client_id, "host": "10.0.0.7"}
    client = who | {"user": user, "connected": True, "since": 0, "messages": 1, "rate": 1.0, "topics": []}
    refusal = who | {"user": refused_user, "why": "unknown user", "count": 1, "last": utc_ms()}
    return NO_FACTS | {"clients": [client], "refusals": [refusal]}


async def words(rig, path):
    rig.site.forget()
    return " ".join(re.sub(r"<[^>]*>", " ", (await rig.get(path)).text).split())


async def test_guide_is_ticked_by_what_the_gateway_observes(tmp_path):
    async def done():
        return re.findall(r"Done: (Add a \w+|See|Test)", await words(rig, "/"))

    async with Rig(tmp_path, config="") as rig:
        rig.answers["report"]["status"]["uplinks"] = []
        assert await done() == []
        rig.site.settings.access_file.write_text('[roles]\nplc = "device"\n')
        assert await done() == ["Add a source"]
        heard(rig, "line/oven/temp")
        rig.answers["sessions_by_role"] = by_role(
            historian := session("historian", subscriptions=READS, acknowledged=0)
        )
        assert await done() == ["Add a destination", "Add a source"]
        historian["acknowledged"] = 1
        assert await done() == ["Add a destination", "Add a source", "See"]
    async with Rig(tmp_path, config="") as rig:  # after a restart, with the collector still offline
        rig.answers["sessions_by_role"] = by_role(historian | {"acknowledged": 0, "connected": False})
        assert await done() == ["Add a destination", "See"]


async def test_first_steps_ask_for_a_name_until_the_header_shows_one(tmp_path):
    async with Rig(tmp_path, config="") as rig:
        assert "Name this gateway" in await words(rig, "/")
    async with Rig(tmp_path, config='name = "lyon/line-4"') as rig:
        text = await words(rig, "/")
    assert "lyon/line-4" in text
    assert "Name this gateway" not in text


async def test_overview_has_the_state_and_backlog_of_each_side(tmp_path):
    async with Rig(tmp_path, config=CONFIG) as rig:
        heard(rig, "line/oven/temp", "line/press/force", "line/press/count")
        rig.answers["source_facts"] = NO_FACTS | {"alarms": [{"alarm": "source_silent", "subject": "oven", "text": ""}]}
        rig.answers["sessions_by_role"] = by_role(
            session("historian", connected=False, subscriptions=READS, eta_s=None),
            session("edge", subscriptions=[{"filter": "spBv1.0/g/NCMD/n", "qos": 1}]),
            CLOUD,
        )
        text = await words(rig, "/")
    assert re.search(r"Coming in.* 1 of 2 sources sending .* Queued .* Going out .* line/press/# oven : silent", text)
    assert "0 of 2 destinations working historian offline 15 queued cloud offline 12 queued" in text
    assert "edge" not in text


async def test_input_is_listed_once_with_the_state_of_its_connection(tmp_path):
    config = '[[input]]\nname = "kiln"\naddress = "opc.tcp://127.0.0.1"\ntags = "name,address\\nTemp,ns=2;s=Temp"\n'
    async with Rig(tmp_path, config=config) as rig:
        (row,) = rig.site.settings.input
        heard(rig, row.topic)
        running = {"name": "kiln", "topic": row.topic, "tags": 1, "cover": None, "failed_tags": 0, "error": None}
        rig.answers["sessions_by_role"] = by_role(senders=[session(row.user_name, user=row.user_name)])
        down = catalogue.INPUT_OFFLINE.found("kiln", state="disconnected", cause="connection refused").as_row()
        for state, error in (("sending", None), ("offline", "connection refused")):
            rig.answers["source_facts"] = NO_FACTS | {"alarms": [down] if error else []}
            rig.answers["report"]["status"]["inputs"] = [running | {"state": state, "error": error}]
            await rig.site.poll.ask()
            text = await words(rig, "/sources")
            assert f"All machines 1 {state} " in text and f"kiln {state} PLC" in text and row.user_name not in text
            assert re.search(rf"{error or ''}.* address opc.tcp://127.0.0.1", await words(rig, "/source?name=kiln"))
        rig.config.write_text("")
        assert f"{row.topic} quiet MQTT" in await words(rig, "/sources")


async def test_device_has_its_name_for_every_role_but_only_an_admin_sees_unused_accounts(tmp_path):
    async with Rig(tmp_path, config="") as rig:
        rig.site.settings.access_file.write_text('[roles]\npress = "device"\nspare = "device"\n')
        rig.answers["source_facts"] = facts("random-id", "press", "typed-password")
        text = await words(rig, "/sources")
    assert "press connected MQTT device" in text and "spare" not in text
    assert "Unknown user client random-id, from 10.0.0.7" in text and "typed-password" not in text


async def test_declarations_are_listed_without_a_broker_and_offer_only_the_roles_actions(tmp_path):
    async with Rig(tmp_path, config=CONFIG, broker=False) as rig:
        for view, subject, form in (
            ("source", "oven", "/sources/edit?name=oven"),
            ("destinations", "", "/collectors/edit?name=historian"),
        ):
            assert form in (await rig.site.view(view, subject, is_admin=True)).view
            for_operator = (await rig.site.view(view, subject)).view
            assert form.partition("=")[2] in for_operator
            assert set(re.findall(r'href="(/\w+)/(?:add|edit|remove|retire)', for_operator)) <= {"/uplinks"}
        for is_admin in (True, False):
            table = (await rig.site.view("sources", "", is_admin)).view
            assert "oven" in table and ("checkbox" in table) == is_admin


@pytest.mark.parametrize(
    "path",
    [
        "/",
        "/sources",
        "/traffic",
        f"/source?name={quote(MARKUP)}2",
        "/destinations",
        "/sources?find=%22%3E%3Cscript%3E",
        "/values?filter=%22%3E%3Cscript%3E",
    ],
)
async def test_markup_stays_text(tmp_path, path):
    async with Rig(tmp_path) as rig:
        heard(rig, MARKUP)
        rig.answers["source_facts"] = facts(MARKUP + "2", MARKUP, MARKUP)
        reader = session(MARKUP, subscriptions=[{"filter": MARKUP, "qos": 1}])
        rig.answers["sessions_by_role"] = by_role(reader, senders=[session(MARKUP + "2")])
        rig.answers["report"]["status"]["uplinks"] = [uplink(name=MARKUP, error=MARKUP)]
        text = (await rig.get(path)).text
    assert "&lt;script&gt;" in text
    assert "<script>" not in text


async def test_large_gateway_does_not_wait_for_its_health_and_shows_no_outdated_one(tmp_path, monkeypatch):
    monkeypatch.setattr(page_state, "_reused_until", lambda began: math.inf)
    async with Rig(tmp_path) as rig:
        rig.answers["report"]["status"]["sessions"]["total"] = page_state.LARGE + 1
        rig.answers |= judged()
        for checks in (1, 2):
            async with rig.site._judging:  # the check takes its time
                assert "Checking the queues" in (await rig.get("/flows")).text
                assert (await rig.get("/")).text.count(">Checking the health<") == 2
            await until(lambda: rig.site._judged is not None, "the page has started no check")
            assert "No data is coming in yet" in (await rig.get("/")).text
            assert "No source sends to a destination yet" in (await rig.get("/flows")).text
            assert [request["cmd"] for request in rig.asked].count("doctor") == checks
            rig.site._health_until = 0
            rig.site._made.clear()


async def test_verdict_that_a_form_has_overtaken_is_not_reused(tmp_path, monkeypatch):
    monkeypatch.setattr(page_state, "_reused_until", lambda began: math.inf)
    async with Rig(tmp_path) as rig:
        rig.answers |= judged()
        check = asyncio.create_task(rig.site.judged())
        await asyncio.sleep(0)  # it has begun
        rig.site.forget()
        await check
        await rig.site.judged()
        await rig.site.judged()
        assert [request["cmd"] for request in rig.asked].count("doctor") == 2


async def test_a_destination_has_the_cause_of_the_health_in_the_list_and_on_its_page(tmp_path):
    async with Rig(tmp_path, config=CONFIG) as rig:
        offline = catalogue.COLLECTOR_OFFLINE.found("historian")
        rig.answers |= judged()
        rig.answers["doctor"]["store"] = STORE
        rig.answers["health"]["alarms"] = [offline.as_row()]
        rig.answers["sessions_by_role"] = by_role(session("historian", connected=False, subscriptions=READS))
        assert "historian MQTT client: line/# offline " in await words(rig, "/destinations")
        assert "The destination historian is offline" in await words(rig, "/")
        for path in ("/destinations", "/destination?name=historian"):
            assert offline.text in await words(rig, path)
        text = await words(rig, "/destination?name=historian")  # this broker has no records of it
        assert "may be missing" in text and "none is lost" not in text
        assert (await rig.get("/destination?name=nobody")).status == 404


async def test_every_tab_and_next_step_leads_to_a_page(tmp_path):
    paths = {path for tab in TABS for path in (tab.path, *dict(tab.within))}
    paths |= {re.split("[?#]", problem.link.href)[0] for problem in catalogue.PROBLEMS.values()}
    async with Rig(tmp_path) as rig:
        assert paths <= {route.path for route in rig.all_routes()}
    assert len(TABS) <= 7


@pytest.mark.parametrize(
    ("found", "is_admin", "href"),
    [
        (catalogue.SOURCE_SILENT.found("a&b", silence="1 s", since="noon"), True, "/source?name=a%26b"),
        (catalogue.INPUT_TAGS_FAILING.found("a&b", tags="speed"), True, "/inputs/edit?name=a%26b"),
        (catalogue.INPUT_TAGS_FAILING.found("a&b", tags="speed"), False, ""),
        (catalogue.STORE_FULL.found(outcome="x", queues="a"), False, "/settings/storage"),
        (catalogue.SESSION_USER_REMOVED.found("a", user="ann"), False, "/destinations"),
        (catalogue.COLLECTOR_CLEAN_START.found("a"), False, "/flows"),
        (catalogue.STORE_BUFFER_FILLING.found("the store", percent=90, limit=1), False, "/settings/storage"),
        (
            catalogue.UPLINK_BUFFER_FILLING.found("$uplink/hq", name="hq", percent=90, limit=1),
            False,
            "/uplinks/edit?name=hq",
        ),
        (
            catalogue.COLLECTOR_BUFFER_FILLING.found("historian", percent=90, limit=1),
            False,
            "/settings#set.application_log.max_bytes",
        ),
        (catalogue.UPLINK_PAUSED.found("far"), False, "/uplinks/resume?name=far"),
    ],
)
def test_next_step_links_to_its_form_and_names_no_command(found, is_admin, href):
    (line,) = problem_lines(judge([found], [])["reasons"], [])
    shown = problems.problem_of(line, is_admin, 0)
    assert shown["href"] == href
    assert "forebay" not in shown["step"]


def test_rate_needs_a_recent_sample_and_ignores_a_counter_that_started_over():
    rates = Rates()
    assert rates.take({"a": 10, "b": 10}, 1) == {}
    assert rates.take({"a": 30, "b": 2, "c": 1}, 3) == {"a": 10, "c": 0.5}
    assert rates.take({"a": 90}, 4 + STALE_S) == {}


def test_a_gateway_without_a_destination_shows_the_next_step_instead_of_errors():
    lacking = [catalogue.NOTHING_COLLECTED.found(example="a"), catalogue.SOURCE_UNCOLLECTED.found("oven", topic="a")]
    assert advice.without_first_steps(judge(lacking, [])["reasons"]) == []
    assert advice.header([], "", is_being_set_up=True)["verdict"] == "setting up"
    health = judge([*lacking, catalogue.STORE_FAILS.found(cause="no room")], [])
    lines = problem_lines(advice.without_first_steps(health["reasons"]), [])
    assert advice.header(lines, "", is_being_set_up=True)["title"].startswith("the gateway cannot write")


async def test_the_tank_holds_the_sum_of_the_rows_and_names_the_rest(tmp_path):
    async with Rig(tmp_path, config=CONFIG) as rig:
        rig.answers["sessions_by_role"] = by_role(
            session("historian", connected=False, subscriptions=READS, eta_s=None),
            session("$dead/cloud", queue_messages=7),
            CLOUD,
        )
        text = await words(rig, "/")
    assert re.search(r"Queued 27 .* offline 15 queued.* offline 12 queued.* 7 more wait in other queues", text)


async def test_pause_of_all_machines_is_shown_only_while_it_lasts(tmp_path):
    oven = '[[source]]\nname = "oven"\nlabel = "Härteofen 1"\ntopic = "line/oven/#"\n'
    for ahead_ms, is_shown in ((3_600_000, True), (-1000, False)):
        async with Rig(tmp_path, config=f'pause.until = "{moment_text(utc_ms() + ahead_ms)}"\n{oven}') as rig:
            for path in ("/", "/sources"):
                text = await words(rig, path)
                assert ("All machines are paused until" in text, "Härteofen 1" in text) == (is_shown, True)
