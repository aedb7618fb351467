"""A digest reaches a mail server only over verified TLS, and a device's text stays text in every form."""

import dataclasses
import json
import smtplib
import socket
from unittest.mock import Mock, create_autospec

import pytest

from gateway.broker.services.alarms import mail
from gateway.broker.services.alarms.digest import (
    STILL_ACTIVE_MAX,
    Digest,
    DigestEntry,
    one_line,
    slack_body,
    teams_body,
)
from gateway.common.settings.table import Settings
from tests.support.peers.mail_server import PASSWORD, UNKNOWN, USER, MailServer

NAME = "Öfen\r\nBcc: x@y.example =?utf-8?q?=0ACc:_z?= <!channel> ``` [a](http://b)"
DIGEST = Digest("line-4", [DigestEntry(0, "alarm", one_line(NAME), "look")] * 200, 7, 3)


def send(server, **changes):
    keys = {"email_to": ["lead@plant.example"], "smtp_server": server.address, "smtp_ca": server.ca}
    keys |= {"smtp_user": USER, "smtp_password": PASSWORD, **changes}
    return mail.send(dataclasses.replace(Settings(), **{f"alarms_{key}": value for key, value in keys.items()}), DIGEST)


@pytest.mark.parametrize("tls", ["starttls", "implicit"])
def test_a_name_adds_no_header(tmp_path, tls):
    with MailServer(tmp_path, tls) as server:
        assert send(server, smtp_tls=tls) == ""
    (message,) = server.received
    assert (message["From"], message["Bcc"], message["Cc"]) == (USER, None, None)
    assert message["Subject"].startswith("line-4: alarm: Öfen") and message["Subject"].endswith("(and 206 more)")
    assert message.get_content().count("Next step: look") == 200


@pytest.mark.parametrize(
    ("tls", "changes", "error"),
    [
        ("off", {}, "STARTTLS"),
        ("off", {"smtp_tls": "off"}, "only over TLS"),
        ("starttls", {"smtp_ca": None}, "certificate verify failed"),
        ("starttls", {"smtp_password": "wrong"}, "refuses the login: 535 5.7.8 Authentication credentials"),
        ("starttls", {"email_to": [UNKNOWN]}, f"refuses {UNKNOWN}: 550"),
    ],
)
def test_a_failure_names_its_cause(tmp_path, tls, changes, error):
    with MailServer(tmp_path, tls) as server:
        assert error in send(server, **changes)
    assert server.received == []


def test_one_wrong_recipient_does_not_stop_the_others(tmp_path):
    with MailServer(tmp_path) as server, pytest.raises(mail.PartlyRefusedError, match=UNKNOWN):
        send(server, email_to=[UNKNOWN, "lead@plant.example"])
    assert len(server.received) == 1


@pytest.mark.parametrize("name", ["gateway.", "line_4.plant.example"])
def test_a_host_name_that_is_no_domain_is_not_used_in_the_greeting(tmp_path, monkeypatch, name):
    with MailServer(tmp_path) as server:
        monkeypatch.setattr("socket.getfqdn", lambda: name)
        assert send(server) == ""


def test_chat_messages_are_short_and_have_no_markup():
    (text,) = json.loads(slack_body(DIGEST)).values()
    assert text.count("```") == 2 and "<" not in text and "199 more changes" in text
    card = json.loads(teams_body(DIGEST))["attachments"][0]["content"]
    assert {run["type"] for block in card["body"] for run in block["inlines"]} == {"TextRun"}
    longest = [DigestEntry(0, "alarm", "ö" * 600, "x" * 600)]
    assert len(teams_body(DIGEST._replace(entries=longest * 200, newest=longest * STILL_ACTIVE_MAX))) < 28_000


def test_recoveries_do_not_crowd_an_alarm_out_of_a_chat_message():
    entries = [DigestEntry(0, "recovered", "it is back", "")] * 20 + [
        DigestEntry(1, "alarm", "the store is full", "make room")
    ]
    assert b"Next step: make room" in slack_body(DIGEST._replace(entries=entries))


@pytest.fixture
def smtp(monkeypatch):
    """Stands for both clients of smtplib, and for their connection."""
    smtp = Mock(local_hostname="gateway")
    smtp.sock = Mock(family=socket.AF_INET6, getsockname=lambda: ("::1%lo", 1))
    smtp.plain.return_value = smtp.implicit.return_value = smtp
    smtp.send_message.return_value = {}
    monkeypatch.setattr(smtplib, "SMTP", smtp.plain)
    monkeypatch.setattr(smtplib, "SMTP_SSL", smtp.implicit)
    monkeypatch.setattr(mail, "trusting", create_autospec(mail.trusting))
    return smtp


def send_short(only_to="", **changes):
    keys = {"email_to": ["a@x.example", "b@x.example"], "smtp_server": "127.0.0.1:587"} | changes
    settings = Settings(**{f"alarms_{key}": value for key, value in keys.items()})
    return mail.send(settings, DIGEST._replace(entries=DIGEST.entries[:1]), only_to)


@pytest.mark.parametrize(
    ("changes", "steps", "sender"),
    [
        ({"smtp_server": "127.0.0.1:465"}, ["implicit"], "a@x.example"),
        ({"smtp_tls": "off"}, ["plain"], "a@x.example"),
        ({"smtp_user": "apikey"}, ["plain", "starttls", "login"], "a@x.example"),
        ({"smtp_user": USER, "email_from": "g@x.example"}, ["plain", "starttls", "login"], "g@x.example"),
    ],
)
def test_the_settings_choose_the_encryption_the_login_and_the_sender(smtp, changes, steps, sender):
    assert send_short(**changes) == ""
    assert [name for name, *_ in smtp.method_calls] == [*steps, "send_message", "quit", "close"]
    assert (smtp.send_message.call_args.args[0]["From"], smtp.local_hostname) == (sender, "[IPv6:::1]")


def test_a_repeat_goes_to_one_recipient_and_counts_although_the_goodbye_fails(smtp):
    smtp.quit.side_effect = smtplib.SMTPServerDisconnected()
    assert send_short("b@x.example") == ""
    assert smtp.send_message.call_args.kwargs == {"to_addrs": "b@x.example"}


def test_a_refused_message_and_a_missing_server_are_errors(smtp):
    smtp.send_message.side_effect = smtplib.SMTPDataError(552, b"too large")
    with pytest.raises(mail.ContentRefusedError, match="the mail server answers 552 too large"):
        send_short()
    assert send_short(smtp_server="") == "alarms.smtp_server is not set"
