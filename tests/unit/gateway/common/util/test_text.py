"""Text files as editors save them."""

import pytest

from gateway.common.util.text import TextError, decode, encode_like, first_line

TEXT = '# Straße 4\nname = "line-4"\n'


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
def test_password_keeps_its_spaces_in_any_encoding(encoding):
    assert first_line(" sü \r\nmore".encode(encoding)) == " sü ".encode()


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
def test_encodings_and_line_ends_are_read_and_preserved(encoding, newline):
    data = TEXT.replace("\n", newline).encode(encoding)
    assert decode(data) == TEXT and encode_like(data, TEXT) == data


@pytest.mark.parametrize("code_page", ["cp1252", "cp1250", "cp850", "mac_roman"])
def test_legacy_code_page_is_refused_with_its_line_and_how_to_save_it(code_page):
    with pytest.raises(TextError, match=r"line 3 is not UTF-8: save it .* UTF-8"):
        decode(f"a\nb\n{TEXT}".encode(code_page))
