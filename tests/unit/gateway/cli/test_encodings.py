"""Files as the shells and editors of Windows save them."""

import json

import pytest

from gateway.cli.common.remote import at_url
from gateway.common.settings.sources import read_secret
from gateway.common.util import typed_toml
from gateway.common.util.text import TextError, decode, read_lines
from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.tag_import import import_tags


def imported(data):
    result = import_tags(data, Answers())
    return [tag.name for tag in result.tags], "\n".join(result.report()) + result.error


@pytest.mark.parametrize(
    ("name", "code_page"), [("Ciśnienie", "cp852"), ("Kühlung °C", "cp850"), ("ΔP", "cp437"), ("Давление", "cp866")]
)
def test_letters_that_powershell_has_garbled_are_repaired(name, code_page):
    def redirected(text):
        return text.encode().decode(code_page).encode("utf-16")

    names, report = imported(redirected(f"name,address\r\n{name},40001\r\n"))
    assert names == [name] and "garbled" in report
    assert typed_toml.load(redirected(f'name = "{name}"')) == {"name": name}


def test_garbled_letters_with_two_readings_are_refused():
    with pytest.raises(TextError, match="with --out"):
        decode("Û".encode().decode("cp437").encode("utf-16"))


@pytest.mark.parametrize("name", ["Ciśnienie", "ток", "├─ Kühlung", "温度"])
def test_sound_utf16_is_read_without_a_note(name):
    assert imported(f"name,address\r\n{name},40001\r\n".encode("utf-16")) == ([name], "")


def test_guessed_code_page_is_named_with_an_example():
    _, report = imported("name,address\nCiśnienie,40001\n".encode("cp1250"))
    assert "Windows-1252 was guessed: if 'Ciœnienie' is misspelt" in report
    assert imported("name,address\nŤah,40001\n".encode("cp1250")) == (
        [],
        "its encoding is unknown: save it as CSV in UTF-8",
    )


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
