"""Alarms of a running gateway, counted at a webhook on loopback and at an MQTT subscriber."""

import base64
import json
import os
import ssl
from pathlib import Path

import pytest
import trustme

from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay
from tests.support.process.harness import Broker, free_port, running_first
from tests.support.process.waiting import wait_for
from tests.support.process.webhook import webhook
from tests.support.sparkplug.replay_rig import control
from tests.unit.gateway.cli.conftest import forebay as forebay

TOPIC = "$SYS/forebay/alarms"
DIRECT = {"no_proxy": "127.0.0.1"}
PATIENCE_S = 90.0
FIRST_IMPORT_FAILS = """
import sys
class Once:
    def find_spec(self, name, *_):
        if name == "gateway.broker.services.alarms.webhook":
            sys.meta_path.remove(self)
            raise OSError(24, "Too many open files")
sys.meta_path.insert(0, Once())
"""
QUICK_SURVEYS = """
import sys
if "gateway.broker.server.broker" in sys.orig_argv:
    from gateway.broker.services.alarms import survey
    from gateway.common.problems.catalogue import COLLECTOR_MISSING
    survey.PERIOD_MS = 1
    object.__setattr__(COLLECTOR_MISSING, "delay_s", 0)
"""


def fail_reads(path: Path) -> None:
    """From now on, reading that path fails with EIO."""
    path.unlink(missing_ok=True)
    path.symlink_to("/proc/self/mem")


def test_a_filling_buffer_gives_one_alarm_and_one_recovery(tmp_path: Path, forebay: Forebay) -> None:
    """The webhook is unreachable at first, also across a crash of the gateway, and then fails once."""
    port, count = free_port(), 40
    settings = {
        "store.max_bytes": "16MiB",
        "alarms.buffer_percent": 20,
        "alarms.webhook": f"http://127.0.0.1:{port}/in",
    }
    with Broker(tmp_path / "data", settings, env=DIRECT) as broker:
        with Wire.connect(broker.port, "historian", clean=False) as reader:
            reader.subscribe("line/#", qos=1)
        with Wire.connect(broker.port, "watcher", timeout=PATIENCE_S, keepalive=0) as watcher:
            watcher.subscribe(TOPIC, qos=0)
            with Wire.connect(broker.port, "plc", timeout=PATIENCE_S) as plc:
                for _ in range(count):
                    plc.publish_done("line/a", os.urandom(100_000))
            raised = json.loads(watcher.expect(mqtt.PUBLISH)["payload"])
        wait_for(lambda: "the alarm webhook fails" in broker.log(), "no attempt", PATIENCE_S)
        wait_for(lambda: raised["id"] in (broker.data_dir / "alarms.json").read_text(), "not saved", PATIENCE_S)
        listed = forebay("alarms", "--data-dir", str(broker.data_dir))
        assert (listed.code, "buffer_filling" in listed.out, "1 undelivered" in listed.out) == (1, True, True)
        assert "webhook_fails" in forebay("doctor", "--data-dir", str(broker.data_dir)).out
        broker.kill9()
        broker.start()
        with webhook(port, 302) as notices:
            wait_for(lambda: notices, "the alarm does not arrive", PATIENCE_S)
            with Wire.connect(broker.port, "historian", clean=False, timeout=PATIENCE_S) as reader:
                reader.take(count)
                wait_for(lambda: len(notices) > 1, "the recovery does not arrive", PATIENCE_S)
            forebay("alarms", "--test", "--data-dir", str(broker.data_dir))
            wait_for(lambda: notices[-1]["state"] == "test", "the test notice does not arrive", PATIENCE_S)
        with Wire.connect(broker.port, "late") as late:
            late.subscribe(TOPIC, qos=0)
            assert json.loads(late.expect(mqtt.PUBLISH, retain=True)["payload"])["active"] == []
    assert [(one["alarm"], one["state"], len(one["active"])) for one in notices] == [
        ("buffer_filling", "alarm", 1),
        ("buffer_filling", "recovered", 0),
        ("test", "test", 0),
    ]
    assert notices[0]["id"] == raised["id"]


@pytest.mark.parametrize(("count", "sent"), [(100, 100), (2000, 1)])
def test_each_notice_lists_all_active_alarms_however_many_change(tmp_path: Path, count: int, sent: int) -> None:
    config = tmp_path / "forebay.toml"
    config.write_text("")
    with Broker(tmp_path / "data", arguments=["--config", str(config)]) as broker:
        with Wire.connect(broker.port, "watcher", timeout=PATIENCE_S) as watcher:
            watcher.subscribe(TOPIC, qos=0)
            config.write_text("".join(f'[[source]]\nname = "m{n}"\ntopic = "m{n}/#"\n' for n in range(count)))
            control(broker, "reload")
            control(broker, "health")
            notices = [json.loads(watcher.expect(mqtt.PUBLISH)["payload"]) for _ in range(sent)]
    named = [subject for one in notices for subject in one.get("subjects", [one["subject"]])]
    assert named == [f"m{n}" for n in range(count)]
    assert [[row["subject"] for row in one["active"]] for one in notices] == [named] * sent


def test_offline_collector_and_uplink_alarms_reach_a_webhook_url_kept_secret(tmp_path: Path, forebay: Forebay) -> None:
    port, file = free_port(), tmp_path / "url"
    file.write_text(f"http://ann:s%40cret@127.0.0.1:{port}/hooks/t0ken\r\n", encoding="utf-16")
    rules = [{"direction": "out", "filter": "a"}]
    uplink = json.dumps([{"name": "up", "addresses": [f"mqtt://127.0.0.1:{free_port()}"], "rules": rules}])
    settings = {
        "alarms.webhook_file": file,
        "alarms.offline_after": 1,
        "collector": '[{ name = "h" }]',
        "uplink": uplink,
    }
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "alarms.json").write_text('{"active": 7')
    with webhook(port, 500) as notices, Broker(tmp_path / "data", settings, env=DIRECT) as broker:
        wait_for(lambda: len(notices) == 2, "the alarms do not arrive", PATIENCE_S)
        with Wire.connect(broker.port, "h", keepalive=0):
            wait_for(lambda: len(notices) == 3, "the recovery does not arrive", PATIENCE_S)
        shown = broker.log() + forebay("config", "show", "--data-dir", str(broker.data_dir)).out
    assert [(one["alarm"], one["subject"], one["state"]) for one in notices[:3]] == [
        ("collector_offline", "h", "alarm"),
        ("uplink_offline", "up", "alarm"),
        ("collector_offline", "h", "recovered"),
    ]
    assert base64.b64decode(notices[0]["login"].removeprefix("Basic ")) == b"ann:s@cret"
    assert "HTTP status 500" in shown and "t0ken" not in shown and "cret" not in shown


@pytest.mark.parametrize("reloaded", [False, True])
@pytest.mark.parametrize("failing", ["url", "ca.pem"])
def test_notice_is_sent_even_if_the_disk_with_the_webhook_files_has_failed(
    tmp_path: Path, forebay: Forebay, failing: str, reloaded: bool
) -> None:
    """No notice was sent before the failure. A reload keeps the cached file content, unless the file was removed."""
    port, authority, tls = free_port(), trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("127.0.0.1").configure_cert(tls)
    url, ca, config = tmp_path / "url", tmp_path / "ca.pem", tmp_path / "forebay.toml"
    url.write_text(f"https://127.0.0.1:{port}/in\n")
    os.mkfifo(ca)  # writing to it returns once the gateway has opened it, which it does after the URL
    settings = f'[alarms]\nwebhook_file = "{url}"\nwebhook_ca = "{ca}"\n'
    config.write_text("" if reloaded else settings)
    broker = Broker(tmp_path / "data", env=DIRECT, arguments=["--config", str(config)])
    with webhook(port, tls=tls) as notices, broker:
        if reloaded:
            config.write_text(settings)
            broker.hangup()
        ca.write_bytes(authority.cert_pem.bytes())
        ca.unlink()
        ca.write_bytes(authority.cert_pem.bytes())
        url.write_text(f"https://new:login@127.0.0.1:{port}/in\n")
        fail_reads(tmp_path / failing)
        broker.hangup()
        wait_for(lambda: broker.log().count("INFO reloaded") == 1 + reloaded, "no reload", PATIENCE_S)
        forebay("alarms", "--test", "--data-dir", str(broker.data_dir))
        wait_for(lambda: notices, "the notice does not arrive", PATIENCE_S)
        (tmp_path / failing).unlink()
        forebay("alarms", "--test", "--data-dir", str(broker.data_dir))
        wait_for(lambda: f"{failing}: No such file" in broker.log(), "the removed file is not reported", PATIENCE_S)
        fail_reads(tmp_path / failing)
        wait_for(lambda: f"{failing}: Input/output error" in broker.log(), "the old content is used", PATIENCE_S)
    assert [one["state"] for one in notices] == ["test"]
    assert bool(notices[0]["login"]) == (failing != "url"), "a file that can be read counts as it is now"


def test_alarm_delivery_resumes_after_an_exception(tmp_path: Path, forebay: Forebay) -> None:
    port, env = free_port(), DIRECT | running_first(tmp_path, FIRST_IMPORT_FAILS)
    settings = {"alarms.webhook": f"http://127.0.0.1:{port}/in"}
    with webhook(port) as notices, Broker(tmp_path / "data", settings, env=env) as broker:
        forebay("alarms", "--test", "--data-dir", str(broker.data_dir))
        wait_for(lambda: notices, "the notice does not arrive", PATIENCE_S)
    assert "Too many open files" in broker.log()


def test_unusable_webhook_url_file_is_reported_before_any_alarm_is_sent(tmp_path: Path, forebay: Forebay) -> None:
    port, file = free_port(), tmp_path / "url"
    with webhook(port) as notices, Broker(tmp_path / "data", {"alarms.webhook_file": file}, env=DIRECT) as broker:
        wait_for(lambda: "the alarm webhook fails" in broker.log(), "no warning", PATIENCE_S)
        listed = forebay("alarms", "--data-dir", str(broker.data_dir))
        assert (listed.code, f"not usable: alarms.webhook_file {file}: No such file" in listed.out) == (1, True)
        file.write_text(f"http://127.0.0.1:{port}/in")
        wait_for(lambda: "the alarm webhook works again" in broker.log(), "no recovery", PATIENCE_S)
        assert forebay("alarms", "--data-dir", str(broker.data_dir)).code == 0
        fail_reads(file)
        forebay("alarms", "--test", "--data-dir", str(broker.data_dir))
        wait_for(lambda: notices, "the repaired file was not kept", PATIENCE_S)
    assert [one["state"] for one in notices] == ["test"]


def test_buffer_alarm_names_an_offline_collector_matched_by_client_id_pattern(tmp_path: Path) -> None:
    port = free_port()
    settings = {
        "alarms.webhook": f"http://127.0.0.1:{port}/in",
        "collector": '[{ name = "h", client_id = "collector-*" }]',
        "client_type": "collector-*=application;max_bytes=1MiB",
    }
    with webhook(port) as notices, Broker(tmp_path / "data", settings, env=DIRECT) as broker:
        with Wire.connect(broker.port, "collector-7f3a", clean=False) as reader:
            reader.subscribe("line/#", qos=1)
        with Wire.connect(broker.port, "plc", timeout=PATIENCE_S) as plc:
            for _ in range(9):
                plc.publish_done("line/a", os.urandom(100_000))
        wait_for(lambda: notices, "the alarm does not arrive", PATIENCE_S)
    assert [(one["alarm"], one["subject"], one["state"]) for one in notices] == [
        ("buffer_filling", "collector-7f3a", "alarm")
    ]


def test_an_error_of_doctor_reaches_the_webhook_although_nobody_asks_for_the_health(tmp_path: Path) -> None:
    port, env = free_port(), DIRECT | running_first(tmp_path, QUICK_SURVEYS)
    settings = {"alarms.webhook": f"http://127.0.0.1:{port}/in", "collector": '[{ name = "h", client_id = "h-*" }]'}
    with webhook(port) as notices, Broker(tmp_path / "data", settings, env=env) as broker:
        wait_for(lambda: notices, "the alarm does not arrive", PATIENCE_S)
        with Wire.connect(broker.port, "h-1", clean=False, keepalive=0):
            wait_for(lambda: len(notices) > 1, "the recovery does not arrive", PATIENCE_S)
    assert [(notice["alarm"], notice["subject"], notice["state"]) for notice in notices] == [
        ("collector_missing", "h", "alarm"),
        ("collector_missing", "h", "recovered"),
    ]
    assert (notices[0]["level"], notices[0]["next_step"]) == ("failing", "connect it as h-* (on h)")
