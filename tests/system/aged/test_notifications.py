"""Alarms reach a person once, as few messages, also after an outage of the mail server and a restart."""

import time
from unittest import mock

import pytest

from gateway.broker.services.alarms import channels, webhook
from tests.support.aged import life
from tests.support.aged.fixtures import only_new
from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.peers.mail_server import PASSWORD, USER, MailServer

SECRET = "k3Zq8"


def wait(gateway, minutes):
    for _ in range(minutes):
        gateway.machine.skip(50)
        time.sleep(10)
        gateway.ask("surveyed", problems=[])


@pytest.fixture
def calls():
    with mock.patch.object(webhook, "_request", return_value="") as request:
        yield request.call_args_list


def test_an_outage_is_mailed_once_although_the_server_is_down_and_the_gateway_restarts(gateway_folder, monkeypatch):
    monkeypatch.setenv("FOREBAY_PASSWORD", PASSWORD)
    with MailServer(gateway_folder) as server:
        with VirtualGateway(gateway_folder) as gateway:
            options = f"--smtp {server.address} --smtp-user {USER} --tls-ca {server.ca}"
            assert "email: all notices were accepted" in gateway.run(f"notify email lead@plant.example {options}").out
            assert "test notice" in server.received.pop().get_content()
            assert PASSWORD not in gateway.run("config show").out + gateway.run("audit --json").out
            server.is_busy = True
            wait(gateway, 22)
            assert "notification_fails: the email notification fails" in gateway.run("alarms", 1).out
            stopped_at = gateway.machine.utc_ms
        server.is_busy = False
        with VirtualGateway(gateway_folder, stopped_at + 10_000) as gateway:
            wait(gateway, 3)
    text = "".join(message.get_content() for message in server.received)
    assert text.count(f"alarm: {life.ARCHIVE} has been offline") == 1
    assert "Next step: start the program" in text


@only_new
def test_a_greylisted_recipient_gets_the_alarm_after_a_restart_and_delays_nobody(gateway_folder, monkeypatch):
    monkeypatch.setenv("FOREBAY_PASSWORD", PASSWORD)
    lead, shift = "lead@plant.example", "shift@plant.example"
    with MailServer(gateway_folder) as server:
        with VirtualGateway(gateway_folder) as gateway:
            gateway.run(f"notify email {lead} {shift} --smtp {server.address} --smtp-user {USER} --tls-ca {server.ca}")
            server.greylisted = {shift}
            wait(gateway, 18)
            assert "450 greylisted" in gateway.ask("alarms")["channels"]["email"]["error"]
            stopped_at = gateway.machine.utc_ms
        server.greylisted = set()
        with VirtualGateway(gateway_folder, stopped_at + 10_000) as gateway:
            wait(gateway, 2)
            assert gateway.ask("alarms")["channels"]["email"]["error"] is None
    alarm = f"alarm: {life.ARCHIVE} has been offline"
    told = [
        to for to, message in zip(server.recipients, server.received, strict=True) if alarm in message.get_content()
    ]
    assert told == [[lead], [shift]]


@only_new
def test_a_silent_group_is_one_line_under_peoples_names(gateway_folder, calls):
    rows = (f'name = "m{n}"\ntopic = "works/{n}"\nlabel = "Press {n}"\ngroup = "Line 2"\n' for n in range(250))
    sources = "".join(f'[[source]]\n{row}silence = "1m"\n' for row in rows)
    life.write_settings(gateway_folder, f'alarms.slack_url = "http://127.0.0.1/hook"\n{sources}')
    with VirtualGateway(gateway_folder) as gateway:
        gateway.collector(life.ARCHIVE, *life.TOPICS)
        wait(gateway, 6)
        assert len(gateway.ask("alarms")["active"]) == 250
    (call,) = calls
    assert b"UTC, alarm: Line 2 is silent: all 250 machines (Press 0, Press 1, " in call.args[2]
    assert call.args[2].count(b"UTC, alarm:") == 1


@only_new
def test_a_storm_beyond_the_limit_is_one_message(gateway_folder, calls, monkeypatch):
    monkeypatch.setattr(channels, "CASES_MAX", 200)
    count = channels.CASES_MAX + 50
    sources = "".join(f'[[source]]\nname = "m{n}"\ntopic = "works/{n}"\nsilence = "1m"\n' for n in range(count))
    life.write_settings(gateway_folder, f'alarms.slack_url = "http://127.0.0.1/hook"\n{sources}')
    with VirtualGateway(gateway_folder) as gateway:
        gateway.collector(life.ARCHIVE, *life.TOPICS)
        wait(gateway, 6)
        assert gateway.ask("alarms")["channels"] == {"slack": {"pending": 0, "dropped": 0, "error": None}}
    (call,) = calls
    assert b"200 machines are silent (m0, " in call.args[2] and b"(and 50 more)" in call.args[2]
    assert call.args[2].count(b"Still active: the source m") == channels.STILL_ACTIVE_MAX


@only_new
def test_a_new_channel_learns_of_an_earlier_alarm(virtual_gateway, calls):
    wait(virtual_gateway, 16)
    virtual_gateway.run("notify slack http://127.0.0.1/hook")
    assert f"Still active: {life.ARCHIVE} has been offline" in calls[0].args[2].decode()


@only_new
def test_the_heartbeat_comes_each_minute_until_it_is_turned_off(virtual_gateway, calls):
    virtual_gateway.run("notify heartbeat http://127.0.0.1/ping")
    calls.clear()
    time.sleep(125)
    virtual_gateway.run("notify off heartbeat")
    time.sleep(65)
    assert [(call.args[0].path, call.args[2]) for call in calls] == [("/ping", None)] * 2


@only_new
@pytest.mark.parametrize("key", ["webhook", "teams_url", "slack_url", "heartbeat_url"])
def test_the_path_of_a_webhook_is_shown_nowhere_and_survives_its_mask(virtual_gateway, calls, key):
    lines = [f"config set alarms.{key}={scheme}://127.0.0.1/hooks/{SECRET}" for scheme in ("htp", "http")]
    lines += [f"config set alarms.{key}=http://127.0.0.1/***", "config show", "config export", "audit --json"]
    results = [virtual_gateway.run(line, None) for line in lines]
    assert [result.code != 0 for result in results] == [True] + [False] * 5
    assert SECRET not in f"{results} {virtual_gateway.log.getvalue()}"
    virtual_gateway.run("alarms --test")
    assert calls[-1].args[0].path == f"/hooks/{SECRET}"
