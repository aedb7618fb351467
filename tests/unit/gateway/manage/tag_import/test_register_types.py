"""The types of register maps."""

import pytest

from gateway.common.settings.plc.tag_table import TagError
from gateway.manage.tag_import.register_types import fitted


@pytest.mark.parametrize(
    ("name", "size", "expected"),
    [("str5", 6, "string:5"), ("str6", 6, "string:6"), ("bool", 2, "bool"), ("long[3]", 12, "int32[3]")],
)
def test_stated_size_confirms_the_type(name, size, expected):
    assert fitted(name, size, True) == expected


@pytest.mark.parametrize(
    ("name", "size"), [("string", 0), ("str5", 8), ("string:9", 8), ("bool", 4), ("int32", 2), ("int32[3]", 4)]
)
def test_type_that_does_not_fit_its_size_is_refused(name, size):
    with pytest.raises(TagError, match="length"):
        fitted(name, size, False)
