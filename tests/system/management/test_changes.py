"""Changes of a real gateway: a kill during a save, an edit by hand, a rename, and the question at a terminal."""

import itertools
import json
import os
import pty
import signal
import subprocess
import sys

from gateway.common.installation import audit_log
from gateway.manage.operations import changes, config
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker
from tests.support.process.waiting import wait_for
from tests.unit.gateway.manage.prepared import prepared

OVEN = """
[[input]]
name = "oven"
address = "modbus://127.0.0.1:1"
tags = "name,address,type\\nA,40001,int16\\nB,40002,int16"
"""


def killed_at(step, action):
    """Run the action in a child, which is killed before that sync or rename. Tell whether it got so far."""
    if (pid := os.fork()) == 0:
        steps = itertools.count()

        def mortal(function):
            def call(*arguments, **keys):
                if next(steps) == step:
                    os.kill(os.getpid(), signal.SIGKILL)
                return function(*arguments, **keys)

            return call

        try:
            os.fsync, os.replace, os.rename = map(mortal, (os.fsync, os.replace, os.rename))
            action()
        finally:
            os._exit(0)
    return os.WIFSIGNALED(os.waitpid(pid, 0)[1])


def test_kill_at_each_step_of_a_save_leaves_the_old_settings_or_the_new_with_a_record(tmp_path):
    outcomes = set()
    for step in itertools.count():
        (folder := tmp_path / str(step)).mkdir()
        gateway = prepared(folder)
        config.change.run(gateway, {"set": {"mqtt.max_inflight": 5}})
        was_killed = killed_at(step, lambda own=gateway: config.change.run(own, {"set": {"mqtt.max_inflight": 6}}))
        gateway.reread_settings()
        count, records = gateway.settings.mqtt_max_inflight, changes.list_.run(gateway, {})
        later = [(record["author"], *record["lines"]) for record in records[1:]]
        assert later == ([("root", "mqtt.max_inflight: from 5 to 6")] if count == 6 else [])
        changes.undo.run(gateway, {})
        assert gateway.settings.mqtt_max_inflight == (5 if count == 6 else 32)
        if not was_killed:
            break
        outcomes.add(count)
    assert outcomes == {5, 6}


class Site:
    def __init__(self, folder):
        self.file = folder / "forebay.toml"
        self.file.write_text(f'data_dir = "{folder}/data"\n{OVEN}')
        self.broker = Broker(folder / "data", arguments=("-c", str(self.file)))

    def run(self, line, typed=None):
        """With ``typed``, the command runs at a terminal. Return all that it prints."""
        words = [sys.executable, "-m", "gateway", *line.split(), "-c", str(self.file)]
        options = {"env": self.broker.environment(), "check": False, "stdout": subprocess.PIPE, "text": True}
        if typed is None:
            return subprocess.run(words, stdin=subprocess.DEVNULL, stderr=subprocess.STDOUT, **options).stdout
        ours, theirs = pty.openpty()
        try:
            os.write(ours, typed.encode())
            out = subprocess.run(words, stdin=theirs, stderr=theirs, **options).stdout
            os.write(theirs, b"\n")
            return os.read(ours, 65_536).decode() + out
        finally:
            os.close(ours)
            os.close(theirs)


def test_only_a_person_is_asked_and_only_if_the_data_is_affected(tmp_path):
    site = Site(tmp_path)
    (tmp_path / "data").mkdir()
    before = site.file.read_text()
    assert "tag B removed" in site.run("input set oven --remove-tag B --dry-run")
    declined = site.run("input set oven --remove-tag B", typed="n\n")
    assert "no longer read" in declined and "Apply?" in declined and site.file.read_text() == before
    assert "Apply?" not in site.run("source add press --topic a/#", typed="")
    assert "forebay undo 2" in site.run("input remove oven", typed="y\n")
    assert "Apply?" not in site.run("undo") and "oven" in site.file.read_text()
    assert "no longer read" in site.run("input remove oven") and "oven" not in site.file.read_text()


def test_edit_by_hand_is_audited_at_the_reload_and_a_rollback_takes_back_a_rename(tmp_path):
    site = Site(tmp_path)
    with site.broker:
        site.file.write_text(site.file.read_text() + 'word_order = "low-first"\n')
        site.broker.process.send_signal(signal.SIGHUP)
        (entry,) = wait_for(lambda: audit_log.entries(tmp_path / "data", 9), site.broker.log)
        assert entry["changes"] == ["oven: word_order from high-first (default) to low-first"]

        def names():
            return [source["name"] for source in json.loads(site.run("source list --json"))["all"]]

        site.run("source rename oven ovne")
        assert "ovne: source renamed to oven" in site.run("config rollback --dry-run") and names() == ["ovne"]
        site.run("config rollback")
        assert names() == ["oven"] and "low-first" in site.file.read_text()
        assert "(undone by 3)" in site.run("changes")


def test_undo_of_an_uplinks_rename_takes_its_queue_along(tmp_path):
    site = Site(tmp_path)
    with site.broker:
        site.run("uplink add hq mqtt://127.0.0.1:1 --out a/#")
        with Wire.connect(site.broker.port, "press") as press:
            press.publish_done("a/1", b"1", qos=1)
        assert "hq: uplink renamed to central" in site.run("uplink rename hq central")
        assert "Change 2 is undone" in site.run("undo")
        assert [(row["name"], row["queue_messages"]) for row in json.loads(site.run("uplink list --json"))] == [
            ("hq", 1)
        ]
        assert "has 1 queued messages" in site.run("undo")
