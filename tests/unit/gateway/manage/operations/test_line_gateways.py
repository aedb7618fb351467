"""Admitting another gateway's uplink."""

import pytest

from gateway.common.auth.policy import Access
from gateway.common.base.acl import READ, WRITE
from gateway.common.base.destinations import output_id
from gateway.common.errors import UsageError
from gateway.common.settings.gateway_name import save_taken_names
from gateway.common.settings.sources import SettingsError
from gateway.manage.operations import acl, line_gateways, users
from tests.unit.gateway.manage.prepared import prepared


def test_line_gets_exactly_the_rights_of_its_group_and_the_others_keep_theirs(tmp_path):
    gateway = prepared(tmp_path, 'timestamp.trusted_users = ["first"]')
    for user in ("first", "second"):
        acl.add.function(gateway, "allow", "write", "#", user)
    admitted = line_gateways.admit.function(gateway, "second", ["spBv1.0/g/#"], "::1", 7)
    assert list(gateway.settings.timestamp_trusted_users) == ["first", "second"]
    assert [(rule.username, rule.access, rule.topic) for rule in Access(gateway.settings.access_file).rules] == [
        ("first", WRITE, "#"),
        ("second", WRITE, "spBv1.0/g/#"),
        ("second", READ, "spBv1.0/STATE/#"),
        ("second", READ, "spBv1.0/g/NCMD/#"),
        ("second", READ, "spBv1.0/g/DCMD/#"),
        ("second", READ | WRITE, "forebay/heartbeat/#"),
    ]
    assert "'mqtt://[::1]:7' --user second --out 'spBv1.0/g/#' --in 'spBv1.0/STATE/#'" in admitted["command"]


def test_existing_user_is_trusted_as_it_is(tmp_path):
    users.set_role.function(gateway := prepared(tmp_path), "line", "device")
    with pytest.raises(UsageError, match="exists already"):
        line_gateways.admit.function(gateway, "line", ["a"])
    assert line_gateways.admit.function(gateway, "line")["password"] == ""
    assert list(gateway.settings.timestamp_trusted_users) == ["line"]


@pytest.mark.parametrize("topics", [[], ["$SYS/#"], ["a/#/b"]])
def test_new_line_needs_ordinary_topics(tmp_path, topics):
    with pytest.raises(UsageError, match="topic"):
        line_gateways.admit.function(prepared(tmp_path), "line", topics)


def test_line_that_sends_everything_gets_the_commands_of_every_group(tmp_path):
    assert "--in 'spBv1.0/+/NCMD/#'" in line_gateways.admit.function(prepared(tmp_path), "line", ["#"])["command"]


@pytest.mark.parametrize("name", ["line ", " line"])
def test_name_that_looks_like_another_is_refused(tmp_path, name):
    with pytest.raises(UsageError, match="without a space"):
        line_gateways.admit.function(prepared(tmp_path), name, ["#"])


@pytest.mark.parametrize("name", ["centre", "fixed", "former"])
def test_name_of_the_own_rows_is_refused(tmp_path, name):
    output = '[[output]]\ntype = "postgresql"\nurl = "postgresql://127.0.0.1/plant"\nuser = "u"\ntopics = ["#"]\n'
    gateway = prepared(tmp_path, f'name = "centre"\n{output}name = "a"\ngateway_name = "fixed"\n{output}name = "b"\n')
    gateway.data_dir.mkdir(exist_ok=True)
    save_taken_names(gateway.data_dir, {output_id("b"): "former"})
    with pytest.raises(UsageError, match="own rows"):
        line_gateways.admit.function(gateway, name, ["#"])


def test_gateway_cannot_take_the_name_of_an_admitted_line(tmp_path):
    with pytest.raises(SettingsError, match="admitted line"):
        assert prepared(tmp_path, 'name = "line"\ntimestamp.trusted_users = ["line"]').settings
