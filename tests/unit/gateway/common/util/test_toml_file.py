import tomllib

import pytest

from gateway.common.util import toml_file
from gateway.common.util.text import TextError


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (b"{\\rtf1\\ansi secret}", "Make Plain Text"),
        (b"PK\x03\x04\0\0secret", "plain text"),
        (b"a = 1\n" * 100 + b"\0secret", "NUL"),
        (b'a = "secret"\n' + bytes(512), "power cut"),
        ("a = 1".encode("utf-16")[:-1], "not UTF-8"),
        (b"\nPassword=secret", 'line 2: Password: not valid TOML: expected a value in "quotes"'),
        (b'key = "secret\nb = 1', "line 1: key: not valid TOML: a closing quote is missing"),
        (b'a = 1\na = "secret"\n', "line 2: a: not valid TOML: this key or section appears twice"),
        (b"[wifi]\n[wifi]\n", "line 2: .*appears twice"),
        (b"password: secret", 'expected key = "value"'),
        ("a = \u201csecret\u201d".encode(), "line 1: a: .*smart quotes"),
        ('a\u00a0= "secret"'.encode(), "line 1: a: .*invisible character"),
        (b'a = "C:\\secret"', "line 1: a: .*'single quotes'"),
        (b"a = True", "line 1: a: .*true or false"),
    ],
)
def test_errors_name_the_cause_but_never_a_value(data: bytes, cause: str) -> None:
    with pytest.raises(TextError, match=cause) as error:
        toml_file.load(data)
    assert "secret" not in str(error.value)


def test_same_text_is_parsed_once_and_each_reader_gets_its_own_tables(monkeypatch):
    parsed, loads = [], tomllib.loads
    monkeypatch.setattr(tomllib, "loads", lambda text: parsed.append(text) or loads(text))
    data = b'[[input]]\nname = "parsed once"\n'
    toml_file.load(data)["input"][0]["name"] = "changed by a reader"
    assert toml_file.load(data) == {"input": [{"name": "parsed once"}]}
    assert len(parsed) == 1
