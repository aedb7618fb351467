"""A change of an input keeps what it does not name."""

import tomllib
from types import SimpleNamespace

import pytest

from gateway.common.errors import UsageError
from gateway.manage import trial_process
from gateway.manage.machines import input_probe
from gateway.manage.operations import inputs
from tests.unit.gateway.manage.prepared import prepared


def table(name):
    keys = 'address = "opc.tcp://127.0.0.1:1"\nuser = "u"\npassword = "secret"\ntags = "name,address\\nt,i=1"'
    return f'[[input]]\nname = "{name}"\n{keys}\n'


def test_masked_password_and_the_other_inputs_stay(tmp_path):
    gateway = prepared(tmp_path, table("a") + table("b"))
    inputs.set_.function(gateway, "b", {"password": "***", "user": "v"})
    assert [(row.user, row.password) for row in gateway.settings.input] == [("u", "secret"), ("v", "secret")]


@pytest.mark.parametrize(
    ("operation", "change", "reader"),
    [
        (inputs.try_, {}, "running"),
        (inputs.try_, {"tags": "name,address\nt,i=2"}, "own"),
        (inputs.browse, {"tags": "name,address\nt,i=2"}, "running"),
        (inputs.browse, {"user": "v"}, "own"),
    ],
)
def test_running_input_answers_only_for_its_own_connection_and_tags(tmp_path, monkeypatch, operation, change, reader):
    gateway = prepared(tmp_path, table("a"), status={})
    done = SimpleNamespace(returncode=0, stdout='"own"')
    monkeypatch.setattr(input_probe, "control", SimpleNamespace(ask=lambda *_: "running"))
    monkeypatch.setattr(trial_process, "subprocess", SimpleNamespace(run=lambda *_, **options: done))
    assert operation.function(gateway, "a", change) == reader


def test_only_the_named_input_is_shown_and_removed(tmp_path):
    gateway = prepared(tmp_path, table("a") + table("b"))
    assert inputs.show.function(gateway, "b")["name"] == "b"
    inputs.remove.function(gateway, "b")
    assert [row.name for row in gateway.settings.input] == ["a"]


@pytest.mark.parametrize(
    ("change", "reason"),
    [({"name": "a"}, "already exists"), ({"password": "***"}, "has none for this"), ({"tags": ""}, "at least one tag")],
)
def test_new_input_needs_its_own_name_password_and_tags(tmp_path, change, reason):
    with pytest.raises(UsageError, match=reason):
        inputs.add.function(prepared(tmp_path, table("a")), tomllib.loads(table("b"))["input"][0] | change)
