"""Renaming or retiring a source spares the others."""

import pytest

from gateway.common.auth.policy import Access
from gateway.common.errors import RefusedError, UsageError
from gateway.manage.operations import certificates, users
from gateway.manage.operations.source_changes import rename, retire, retired_parts
from tests.unit.gateway.manage.prepared import prepared

NESTED = 'source = [{name = "hall", topic = "a/#"}, {name = "line", topic = "a/b/#"}, {name = "saw", topic = "a/b/c"}]'


def test_narrower_source_keeps_its_topics_and_a_dry_run_changes_nothing(tmp_path):
    gateway = prepared(tmp_path, NESTED, source_retire={"waiting": []})
    retire.function(gateway, "line", dry_run=True)
    (request,) = gateway.asked["source_retire"]
    assert (request["dry_run"], request["topics"], request["shared"]) == (True, ["a/b/#"], ["a/b/c"])
    assert len(gateway.settings.source) == 3


def test_nothing_is_removed_while_a_queue_needs_the_births(tmp_path):
    gateway = prepared(tmp_path, NESTED, source_retire={"waiting": ["mes"], "nodes": ["g/n"]})
    with pytest.raises(RefusedError, match="queue of mes may need the births of g/n"):
        retire.function(gateway, "line")
    assert len(gateway.settings.source) == 3


def test_name_of_another_source_is_refused(tmp_path):
    with pytest.raises(UsageError, match="already exists"):
        rename.function(prepared(tmp_path, NESTED), "line", "saw")


def test_retired_certificate_user_is_shut_out_and_other_certificates_stay(tmp_path):
    gateway = prepared(tmp_path, source_retire={"waiting": []})
    certificates.create_ca.function(gateway)
    for name in ("saw", "press"):
        certificates.issue.function(gateway, name)
    assert retire.function(gateway, "saw")["certificates"] == 1
    assert [row["name"] for row in certificates.list_.function(gateway) if row["revoked"]] == ["saw"]
    assert Access(gateway.settings.access_file).removed == {"saw"}


def test_device_is_renamed_in_its_declaration_and_in_the_broker(tmp_path):
    gateway = prepared(tmp_path, NESTED, alarms={}, source_rename=4, is_saved=True)
    users.set_role.function(gateway, "saw", "device")
    assert rename.function(gateway, "saw", "cutter") == {"name": "cutter", "former": "saw"}
    assert [rule.name for rule in gateway.settings.source] == ["hall", "line", "cutter"]
    assert (gateway.asked["source_rename"], gateway.asked["is_saved"]) == (
        [{"user": "saw", "name": "cutter"}],
        [{"id": 4}],
    )


def test_retirement_names_what_goes_in_the_owners_words():
    retired = dict.fromkeys(("login", "input", "certificates", "sessions", "queued", "retained"))
    parts = retired_parts(retired | {"declaration": "robot", "nodes": ["Plant/robot"]})
    assert parts == ["source settings: robot", "Sparkplug tag lists (births): Plant/robot"]
