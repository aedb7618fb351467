import tomllib

import pytest
import tomlkit
from hypothesis import given, settings
from hypothesis import strategies as st

from gateway.common.util import typed_toml
from gateway.common.util.text import TextError, decode
from gateway.common.util.typed_toml import parse

TEXT = '# Stra\u00dfe 4\nname = "line-4"\n[wifi]\nopen = true\ndns = ["a", "b"]\n'


@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "cp1252"])
def test_encodings_and_line_ends_are_read_and_preserved(encoding: str, newline: str) -> None:
    data = TEXT.replace("\n", newline).encode(encoding)
    text = decode(data)
    assert text.content == TEXT and text.encode(TEXT) == data
    assert parse(data).table == tomllib.loads(TEXT) and parse(data).doubts == {}


@pytest.mark.parametrize(
    ("typed", "value"),
    [
        ("a = \u201cline 4\u201d", "line 4"),
        ('a = "line 4\u201d # "note"', "line 4"),
        ("a = \u201eline\u201c", "line"),
        ("a = \u2018it\u2019", "it"),
        ('a = ["x\u201d, "y\u201d]', ["x", "y"]),
        ('a\u00a0=\u00a0"x\u00a0y"\u00a0\u200b', "x\u00a0y"),
        ("a = True", True),
        ("a = [\n FALSE, { True = True },\n]", [False, {"True": True}]),
        ('a = "C:\\Users\\new"', "C:\\Users\\new"),
        ('a = "secret\\"', "secret\\"),
        ('a = "se\\\\cr\\"et"', 'se\\cr"et'),
        ('a = "he said \u201chi\u201d"', "he said \u201chi\u201d"),
        ('a = """x\n"True" \u201d"""', 'x\n"True" \u201d'),
        ("a = 1\x1a", 1),
    ],
)
def test_hand_typed_values_are_parsed_without_warnings(typed: str, value: object) -> None:
    document = parse(typed.encode())
    assert document.table == {"a": value} and document.doubts == {}


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (b'a = "data\\new\\temp"', "backslash"),
        ("a = \u201cit\u2019s\u201d".encode(), "smart quotes"),
        ('a = "x\u201d, \u201cy"'.encode(), "smart quotes"),
        ('a = "S\u00fcd"'.encode("cp1252"), "not UTF-8"),
    ],
)
def test_a_value_that_may_be_misread_is_flagged(data: bytes, cause: str) -> None:
    document = parse(data)
    assert cause in document.doubts[document.table["a"]]


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (b"{\\rtf1\\ansi secret}", "Make Plain Text"),
        (b"PK\x03\x04secret", "Word"),
        (b"a = 1\n" * 100 + b"\0secret", "NUL"),
        ("a = 1".encode("utf-16")[:-1], "damaged UTF-16"),
        (b"\nPassword=secret", 'line 2: Password: not valid TOML: expected a value in "quotes"'),
        (b'key = "secret\nb = 1', "line 1: key: not valid TOML: a closing quote is missing"),
        (b'a = 1\na = "secret"\n', "line 2: a: not valid TOML: this key or section appears twice"),
        (b"password: secret", 'expected key = "value"'),
    ],
)
def test_errors_name_the_cause_but_never_a_value(data: bytes, cause: str) -> None:
    with pytest.raises(TextError, match=cause) as error:
        parse(data)
    assert "secret" not in str(error.value)


WORDS = st.text("aTrue\"'\\#=[],. \n\u201c\u201d\u2019\u00a0\u2028", max_size=12)


@settings(derandomize=True, max_examples=200, deadline=None)
@given(st.dictionaries(WORDS, WORDS | st.booleans() | st.lists(WORDS, max_size=3), max_size=4))
def test_valid_toml_keeps_its_meaning(table: dict[str, object]) -> None:
    assert parse(tomlkit.dumps(table).encode()).table == table


def test_repeated_section_is_explained() -> None:
    with pytest.raises(TextError, match=r"line 2: .*appears twice"):
        parse(b"[wifi]\n[wifi]\n")


def test_same_text_is_parsed_once_and_each_reader_gets_its_own_tables(monkeypatch):
    parsed, loads = [], tomllib.loads
    monkeypatch.setattr(tomllib, "loads", lambda text: parsed.append(text) or loads(text))
    data = b'[[input]]\nname = "parsed once"\n'
    typed_toml.load(data)["input"][0]["name"] = "changed by a reader"
    assert typed_toml.repaired(data) == data.decode()
    assert typed_toml.load(data) == {"input": [{"name": "parsed once"}]}
    assert len(parsed) == 1
