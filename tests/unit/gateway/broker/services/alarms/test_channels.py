"""When a channel sends, and what it keeps meanwhile."""

import asyncio
import json
from smtplib import SMTPDataError, SMTPSenderRefused
from unittest.mock import Mock, create_autospec

import pytest

from gateway.broker.services.alarms import channels as module
from gateway.broker.services.alarms import mail
from gateway.broker.services.alarms.channels import ENTRIES_MAX, Channels
from gateway.broker.services.alarms.conditions import ENDED_BY_PAUSE, OR_REMOVED
from gateway.broker.services.alarms.digest import STILL_ACTIVE_MAX
from gateway.broker.services.alarms.notices import News
from gateway.common.problems import catalogue
from gateway.common.problems.lines import Machine
from gateway.common.problems.problem import Key
from gateway.common.settings.table import Settings
from gateway.common.util.log import Log


class Chat:
    """A Slack channel whose pauses last until ``proceed``."""

    def __init__(self):
        self.sent, self.pauses, self.error, self.on_change = [], [], "", Mock()
        self._pause_ends = asyncio.Event()
        self.channels = Channels(Mock(spec=Log), list, self.on_change)
        self.while_sending = Mock()

    async def pause(self, seconds):
        self.pauses.append(seconds)
        self._pause_ends.clear()
        await self._pause_ends.wait()

    def post(self, url, body, ca):
        self.while_sending()
        self.sent.append(json.loads(body)["text"])
        return self.error

    def tell(self, *texts, state="alarm"):
        self.channels.tell([News(Key("a", text), state, text) for text in texts])

    async def proceed(self, *texts):
        if texts:
            self.tell(*texts)
        self._pause_ends.set()
        await asyncio.sleep(0)


@pytest.fixture
async def chat(monkeypatch):
    chat = Chat()
    monkeypatch.setattr(module._Channel, "pause", chat.pause)
    monkeypatch.setattr(module, "in_thread", create_autospec(module.in_thread, side_effect=lambda work: work()))
    monkeypatch.setattr("gateway.broker.services.alarms.channels.call", chat.post)
    chat.channels.configure(Settings(alarms_slack_url="http://127.0.0.1/hook"))
    await asyncio.sleep(0)
    yield chat
    chat.channels.stop()


async def test_the_quiet_time_doubles_in_a_storm_and_is_short_again_afterwards(chat):
    for _ in range(2):
        for _ in range(7):
            await chat.proceed("news")
        await chat.proceed()
    assert chat.pauses == [7, 60, 120, 240, 480, 900, 900] * 2


async def test_each_outage_begins_with_quick_retries(chat):
    for error in ("", "503", "503", "503", "", "503"):
        chat.error = error
        await chat.proceed("news")
    assert chat.pauses == [7, 2, 4, 8, 60, 2]
    assert chat.channels.status() == {"slack": {"pending": 1, "dropped": 0, "error": "503"}}
    chat.on_change.assert_called_once()


async def test_a_test_message_delays_no_alarm(chat):
    chat.tell("hello", state="test")
    await chat.proceed()
    await chat.proceed()
    assert (len(chat.sent), chat.pauses) == (1, [7])


@pytest.mark.parametrize(
    ("count", "text", "omitted"), [(1, "later", 0), (ENTRIES_MAX + 5, "more has changed than a message holds", 1)]
)
async def test_news_that_comes_during_a_delivery_stays_and_is_saved(chat, count, text, omitted):
    chat.while_sending = lambda: chat.tell("later")
    await chat.proceed(*["first"] * count)
    await chat.proceed()
    restarted = Channels(Mock(spec=Log), list, Mock())
    restarted.restore(json.loads(json.dumps(chat.channels.to_save())))
    [entry], left_out = restarted.to_save()["slack"]
    assert (entry[2], left_out) == (text, omitted)


async def test_a_removed_channel_sends_nothing_more(chat):
    await chat.proceed("news")
    chat.channels.configure(Settings())
    await chat.proceed()
    assert (chat.sent, chat.channels.status()) == ([], {})


async def test_only_a_deferred_recipient_gets_a_mail_again(chat, monkeypatch):
    refusal = mail.PartlyRefusedError({"late@x.example": (451, b"later"), "gone@x.example": (500, b"unknown")})
    monkeypatch.setattr(mail, "send", create_autospec(mail.send, side_effect=[refusal, "busy", ""]))
    chat.channels.configure(Settings(alarms_email_to=["ok@x.example", "late@x.example", "gone@x.example"]))
    await chat.proceed("news")
    for _ in range(6):
        await chat.proceed()
    sent = [(made.args[2], [entry.text for entry in made.args[1].entries]) for made in mail.send.mock_calls]
    assert sent == [("", ["news"]), ("late@x.example", ["news"]), ("late@x.example", ["news"])]
    error = "the mail server refuses gone@x.example: 500 unknown"
    assert chat.channels.status() == {"email": {"pending": 0, "dropped": 0, "error": error}}
    assert chat.channels.to_save() == {}


async def test_the_heartbeat_is_sent_each_minute_and_carries_no_alarms(chat, monkeypatch):
    get, url = Mock(return_value=""), "http://127.0.0.1/beat"
    monkeypatch.setattr("gateway.broker.services.alarms.channels.call", get)
    for _ in range(2):
        chat.channels.configure(Settings(alarms_heartbeat_url=url))
        await chat.proceed("news")
    assert ([made.args for made in get.mock_calls], chat.pauses) == ([(url, None, None)] * 2, [60, 60])
    chat.on_change.assert_not_called()


async def test_a_chat_that_fails_keeps_its_news_and_delays_no_other(chat, monkeypatch):
    bodies = {}

    def post(url, body, ca):
        bodies[url] = json.loads(body)
        if url == slack:
            raise OSError("no descriptors")
        return ""

    slack, teams = "http://127.0.0.1/slack", "http://127.0.0.1/teams"
    monkeypatch.setattr("gateway.broker.services.alarms.channels.call", post)
    chat.channels.configure(Settings(alarms_slack_url=slack, alarms_teams_url=teams))
    await chat.proceed("news")
    await chat.proceed()
    assert "attachments" in bodies[teams] and "text" in bodies[slack]
    assert chat.channels.status() == {
        "slack": {"pending": 1, "dropped": 0, "error": "OSError: no descriptors"},
        "teams": {"pending": 0, "dropped": 0, "error": None},
    }


async def test_a_test_message_names_the_newest_active_alarms_that_it_does_not_have_already(chat, monkeypatch):
    monkeypatch.setattr(mail, "send", create_autospec(mail.send, return_value=""))
    active = [catalogue.COLLECTOR_OFFLINE.found(f"c{number}") for number in range(STILL_ACTIVE_MAX + 2)]
    chat.channels.stop()
    chat.channels, last = Channels(Mock(spec=Log), lambda: active, Mock()), active[-1]
    chat.channels.configure(Settings(alarms_email_to=["lead@x.example"]))
    chat.channels.tell([News(last.key, "alarm", last.text, last)])
    chat.tell("hello", state="test")
    await chat.proceed()
    digest = mail.send.call_args.args[1]
    assert [entry.text for entry in digest.newest] == [found.text for found in reversed(active[1:-1])]
    assert [entry.step for entry in digest.entries] == [last.step, ""]


@pytest.mark.parametrize("saved", [[], {"slack": 1}, {"slack": [[[1]], 0]}])
def test_damaged_notifications_are_a_warning(saved):
    log = Mock()
    Channels(log, list, Mock()).restore(saved)
    assert "cannot be read" in log.warning.call_args.args[0]


async def test_a_message_whose_content_is_refused_gives_way_to_a_plain_one_and_blocks_nothing(chat, monkeypatch):
    def post(url, body, ca):
        return "HTTP status 400: invalid_payload" if b"poison" in body else chat.post(url, body, ca)

    monkeypatch.setattr("gateway.broker.services.alarms.channels.call", post)
    for text in ("poison", None, "later", None):
        await chat.proceed(*filter(None, [text]))
    assert "refused a message about 1 changes" in chat.sent[0] and "later" in chat.sent[1]
    assert chat.channels.status()["slack"] == {"pending": 0, "dropped": 0, "error": None}


async def test_nothing_is_given_up_while_a_server_refuses_every_message(chat):
    chat.error = "HTTP status 400"
    for text in ("first", "second", "third"):
        await chat.proceed(text)
    chat.error = ""
    await chat.proceed()
    assert all(text in chat.sent[-1] for text in ("first", "second", "third"))


def test_a_mail_that_the_server_refuses_after_its_text_is_told_from_other_failures(monkeypatch):
    settings = Settings(alarms_smtp_server="127.0.0.1:25", alarms_email_to=["a@example.com"])
    digest = module.Digest("gateway", [module.DigestEntry(0, "alarm", "text", "")], 0, 1)
    answers = [SMTPDataError(554, b"spam"), SMTPDataError(451, b"later"), SMTPSenderRefused(550, b"who?", "a")]
    monkeypatch.setattr(mail, "_submit", create_autospec(mail._submit, side_effect=answers))
    assert [module._send("email", "", settings, digest).is_content_refused for _ in answers] == [True, False, False]


PLANT = [Machine(f"m{n}", f"Press {n}", f"Line {n // 300 + 1}", frozenset([f"m{n}"])) for n in range(303)]


class Plant:
    """Line 1 has 300 machines, and Line 2 has three."""

    def __init__(self, chat):
        chat.channels.stop()
        self.active = {}
        self.channels = chat.channels = Channels(Mock(spec=Log), lambda: [*self.active.values()], list, lambda: PLANT)
        self.channels.configure(Settings(alarms_slack_url="http://127.0.0.1/hook"))

    def fall_silent(self, numbers):
        for number in numbers:
            found = catalogue.SOURCE_SILENT.found(f"m{number}", silence="5 min", since="2027-01-04T09:04:00Z")
            self.active[number] = found
            self.channels.tell([News(found.key, "alarm", found.text, found)])

    def recover(self, numbers, ending=""):
        ended = [self.active.pop(number) for number in numbers]
        self.channels.tell([News(found.key, "recovered", "it is back", ended=found, ending=ending) for found in ended])

    def waiting(self):
        entries, omitted = self.channels.to_save()["slack"]
        return [text.partition(" (")[0] for _, _, text, _ in entries], omitted


async def test_a_silent_group_is_one_entry_also_beyond_the_limit_of_entries(chat):
    plant = Plant(chat)
    plant.fall_silent(range(301))
    assert plant.waiting() == (["Line 1 is silent: all 300 machines", plant.active[300].text], 0)
    await chat.proceed()
    await chat.proceed()
    assert "alarm: Line 1 is silent: all 300 machines (Press 0, Press 1, " in chat.sent[0]
    assert plant.channels.to_save() == {}

    plant.fall_silent([301, 302])
    assert plant.waiting() == (["Line 2 is silent: all 3 machines"], 0)


async def test_shared_entries_keep_an_alarm_before_its_recovery(chat):
    plant, line = Plant(chat), range(300, 303)
    plant.fall_silent(line)
    plant.recover(line, OR_REMOVED)
    plant.fall_silent(line)
    plant.recover(line, ENDED_BY_PAUSE)
    assert plant.waiting()[0] == [
        "Line 2 is silent: all 3 machines",
        "Line 2 is no longer silent, or no longer expected: all 3 machines",
        "Line 2 is silent: all 3 machines",
        "ended by a planned pause: Line 2 is silent: all 3 machines",
    ]


async def test_the_entries_of_a_flapping_machine_are_limited(chat, monkeypatch):
    monkeypatch.setattr(module, "CASES_MAX", 250)
    plant = Plant(chat)
    for _ in range(150):
        plant.fall_silent([0])
        plant.recover([0])
    texts, omitted = plant.waiting()
    assert (len(texts), omitted, plant.channels.status()["slack"]["pending"]) == (ENTRIES_MAX, 100, 250)
