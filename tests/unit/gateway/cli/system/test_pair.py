"""``forebay pair``."""

import json

import pytest

from gateway.cli.system.pair import SWITCH_S
from gateway.common.errors import NoBrokerError
from gateway.common.installation import pair
from tests.support.appliance.pair_status import pair_status
from tests.unit.gateway.cli.scripted import Scripted, printed

SWITCHED = pair_status(box="b", active="b")
DOWN = NoBrokerError("connection refused")


def switching(*later):
    return Scripted({"pair.status": (pair_status(), *later), "pair.switch": {"switching_to": "b"}})


def test_status_succeeds_for_an_unprotected_pair():
    status = pair_status("unprotected", "box b is absent")
    status["other"] |= {"role": "absent", "hostname": "", "version": ""}
    done = Scripted({"pair.status": status}).run("pair status")
    assert done.code == 0
    assert printed(done) == [
        "state|unprotected: box b is absent",
        "address|192.0.2.10",
        "this|box a (line-a): active, version 1.0",
        "other|box b: absent",
    ]


def test_standby_needs_no_settings_to_answer(forebay, monkeypatch, tmp_path):
    monkeypatch.setattr(pair, "read_status", lambda root: pair_status(box="b"))
    options = "--config", str(tmp_path / "none/forebay.toml")
    assert json.loads(forebay("pair", "status", "--json", *options).out) == pair_status(box="b")
    refused = forebay("pair", "switch", *options)
    assert refused.code == 1 and "box b is the standby" in refused.err


@pytest.mark.parametrize("verb", ["status", "switch"])
def test_single_gateway_says_what_it_is(forebay, tmp_path, verb):
    done = forebay("pair", verb, "--data-dir", str(tmp_path))
    assert done.code == 1 and "this is a single gateway" in done.err


def test_switch_waits_through_the_outage():
    done = switching(pair_status(), *[DOWN] * 9, SWITCHED).run("pair switch")
    assert (done.code, printed(done)) == (0, ["switching to box b (line-b)", "box b (line-b) is active"])


def test_switch_follows_the_floating_address():
    gateway = switching(lambda remote: SWITCHED if remote.host == "192.0.2.10" else DOWN)
    assert json.loads(gateway.run("pair switch --json").out) == {"active": "b"}


@pytest.mark.parametrize(("answer", "why"), [(DOWN, "connection refused"), (pair_status(), "the pair is protected")])
def test_switch_gives_up(answer, why):
    gateway = switching(answer)
    done = gateway.run("pair switch")
    assert (done.code, gateway.waited_s) == (1, SWITCH_S) and why in done.err


def test_switch_fails_at_once_if_the_old_box_serves_again():
    done = switching(pair_status(active=""), pair_status("unprotected", "disk error")).run("pair switch")
    assert done.code == 1 and "box a is active again: the pair is unprotected: disk error" in done.err
