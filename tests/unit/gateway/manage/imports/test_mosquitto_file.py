"""Parsing of mosquitto.conf, acl_file and password_file lines."""

from pathlib import Path

import pytest

from gateway.broker.imports.table import ImportFileError
from gateway.manage.imports.mosquitto_file import AclLine, read, read_acl


def test_comments_and_blank_lines_are_skipped(tmp_path: Path) -> None:
    found = read("# why\n\n  port 1883  \nlog_dest file /a b\npersistence\n", tmp_path)
    assert [(line.where, line.key, line.value) for line in found] == [
        ("line 3", "port", "1883"),
        ("line 4", "log_dest", "file /a b"),
        ("line 5", "persistence", ""),
    ]
    assert found[0].source == "port 1883 (line 3)"


def test_include_dir_in_an_included_file_is_refused(tmp_path: Path) -> None:
    (tmp_path / "d").mkdir()
    (tmp_path / "d" / "a.conf").write_text("include_dir d\n")
    with pytest.raises(ImportFileError, match=r"a\.conf line 1: include_dir: expected in the first file only"):
        read("include_dir d\n", tmp_path)
    (tmp_path / "d" / "a.conf").write_bytes(b"\xff")
    with pytest.raises(ImportFileError, match="line 1 is not UTF-8"):
        read("include_dir d\n", tmp_path)


def test_acl_file_rules_are_parsed() -> None:
    text = "topic a/#\nuser Jane Doe\ntopic read b c\ntopic deny\npattern write d/%c\n"
    assert read_acl(text, "acl") == [
        AclLine("acl line 1", None, False, "readwrite", "a/#"),
        AclLine("acl line 3", "Jane Doe", False, "read", "b c"),
        AclLine("acl line 4", "Jane Doe", False, "readwrite", "deny"),
        AclLine("acl line 5", None, True, "write", "d/%c"),
    ]
    for wrong in ("user", "topic", "allow a"):
        with pytest.raises(ImportFileError, match=r"acl line 1: .*expected user NAME, topic or pattern"):
            read_acl(wrong, "acl")


def test_only_conf_files_are_included_in_alphabetical_order(tmp_path):
    for name in ("B.conf", "a.conf", "c.conf.old"):
        (tmp_path / name).write_text(f"user {name}")
    assert [line.value for line in read("include_dir .", tmp_path)] == ["a.conf", "B.conf"]


def test_pattern_does_not_end_the_rules_of_a_user():
    assert [rule.user for rule in read_acl("user a\npattern x\ntopic y", "acl")] == [None, "a"]
