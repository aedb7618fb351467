"""Files as the shells and editors of Windows save them."""

import json

import pytest

from gateway.cli.common.remote import at_url
from gateway.common.settings.sources import read_secret
from gateway.common.util.text import read_lines
from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.tag_import import import_tags


def imported(data):
    result = import_tags(data, Answers())
    return [tag.name for tag in result.tags], "\n".join(result.report()) + result.error


@pytest.mark.parametrize("name", ["Ciśnienie", "ток", "├─ Kühlung", "温度"])
def test_sound_utf16_is_read_without_a_note(name):
    assert imported(f"name,address\r\n{name},40001\r\n".encode("utf-16")) == ([name], "")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_tokens_secrets_hex_and_exported_messages_load(forebay, tmp_path, encoding):
    def saved(text):
        file = tmp_path / "file"
        file.write_text(text + "\r\n", encoding)
        file.chmod(0o600)
        return file

    assert at_url("https://127.0.0.1:1", saved("forebay-abc"), None).authorization == "Bearer forebay-abc"
    assert read_secret("VARIABLE", str(saved("hasło"))) == "hasło"
    assert "seq 7" in forebay("sparkplug", "decode", str(saved("1807")), "--hex").out
    assert [json.loads(line) for line in read_lines(saved('"Łódź\u2028"\r\n2'))] == ["Łódź\u2028", 2]


@pytest.mark.parametrize(("encoding", "newline"), [("utf-16", "\r\n"), ("utf-8", "\r")])
def test_replay_skips_empty_lines_and_names_a_wrong_one(forebay, tmp_path, encoding, newline):
    line = '{"topic": "Łódź", "payload": "1", "qos": 1, "retain": false}\n\n'
    (tmp_path / "queue.jsonl").write_text(line + line.replace(": 1", ": Infinity"), encoding, newline=newline)
    assert "line 3: expected a message" in forebay("queue", "replay", "queue.jsonl").err
