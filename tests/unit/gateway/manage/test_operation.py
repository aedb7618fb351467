from typing import Annotated, Literal, NewType

import pytest

from gateway.common.auth.tokens import READ_ONLY
from gateway.common.errors import ForbiddenError
from gateway.manage.operation import Download, Range, operation
from gateway.manage.operations import users, values
from tests.unit.gateway.manage.prepared import REMOTE


def test_a_call_leaves_out_default_values() -> None:
    assert users.add.arguments("ann", "", None) == {"name": "ann"}
    assert users.add.arguments("ann", "x", role="device") == {"name": "ann", "password": "x", "role": "device"}


def test_live_values_are_open_to_a_viewer_but_not_to_a_read_only_token():
    viewer = REMOTE._replace(role=READ_ONLY)
    values.watch.authorize(viewer)
    with pytest.raises(ForbiddenError):
        values.watch.authorize(viewer._replace(user=""))


type Count = Annotated[int, Range(1, 9)]
type Format = Literal["csv", "json"]
type Several[T] = list[T] | None
type File = Download
Name = NewType("Name", str)


def test_aliases_give_the_same_schema_as_their_types():
    @operation("GET", "/plain", READ_ONLY)
    def plain(_, count: Annotated[int, Range(1, 9)], format: Literal["csv", "json"], names: list[str] | None): ...

    @operation("GET", "/aliased", READ_ONLY)
    def aliased(_, count: Count, format: Format, names: Several[Name] | None) -> File: ...

    assert aliased.schema == plain.schema
    assert aliased.downloads
