"""Text files as editors save them."""

from types import SimpleNamespace

import pytest

from gateway.common.util.text import TextError, decode, first_line, require_utf8


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
def test_password_keeps_its_spaces_in_any_encoding(encoding):
    assert first_line(" sü \r\nmore".encode(encoding)) == " sü ".encode()


def test_guessed_encoding_may_affect_only_comments():
    comments = "#ü\na # ü\nb // ü\n"
    assert require_utf8(decode(comments.encode("cp1252"))) == comments
    with pytest.raises(TextError, match="line 4 "):
        require_utf8(decode(f"{comments}a/# ü".encode("cp1252")))


@pytest.mark.parametrize(
    ("own", "saved", "word"), [("cp1250", 1250, "Ciśnienie"), ("cp932", 932, "温度"), ("cp65001", 1252, "Größe")]
)
def test_windows_guesses_its_own_code_page(monkeypatch, own, saved, word):
    monkeypatch.setattr("gateway.common.util.text.sys", SimpleNamespace(platform="win32"))
    monkeypatch.setattr("gateway.common.util.text.locale", SimpleNamespace(getencoding=lambda: own))
    text = decode(word.encode(f"cp{saved}"))
    assert text.content == word
    assert f"Windows-{saved} was guessed" in text.guess
