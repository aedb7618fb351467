"""Arbitrary settings files of other brokers are either imported or refused with a one-line error."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.broker.imports.table import FileSetting, ImportFileError, SourceBroker
from gateway.manage.imports import emqx, environment, hocon, tbmq
from gateway.manage.imports.convert import convert

pytestmark = pytest.mark.slow

_KEYS = [row.key for row in emqx.EMQX.rows] + [row.env for row in tbmq.TBMQ.rows]
_PIECES = ["{", "}", "[", "]", "=", ":", ",", ".", '"', '"""', "\\", "\n", "#", "//", "${", "$", "- ", " ", "&a", "*a"]
_TEXTS = st.lists(st.sampled_from(_PIECES + _KEYS) | st.text(max_size=4), max_size=20).map("".join)


def _one_line(error: ImportFileError) -> None:
    assert str(error) and "\n" not in str(error)


def _converted(origin: SourceBroker, items: list[FileSetting]) -> None:
    try:
        result = convert(origin, items)
    except ImportFileError as error:
        _one_line(error)
        return
    for remark in result.remarks:
        assert remark.isprintable()
    for line in result.toml():
        assert line.isprintable()


@given(_TEXTS)
def test_arbitrary_hocon_is_imported_or_refused(text: str) -> None:
    try:
        items = hocon.read(text, emqx.MAPS)
    except ImportFileError as error:
        _one_line(error)
        return
    _converted(emqx.EMQX, items)


@given(_TEXTS)
def test_arbitrary_environment_file_is_imported_or_refused(text: str) -> None:
    try:
        items = environment.read(text)
    except ImportFileError as error:
        _one_line(error)
        return
    _converted(tbmq.TBMQ, items)


@given(st.sampled_from([row.key for row in emqx.EMQX.rows]), st.text())
def test_arbitrary_emqx_values_are_converted_without_crashing(key: str, text: str) -> None:
    _converted(emqx.EMQX, [FileSetting(key, text, 1)])


@given(st.sampled_from([row.key for row in tbmq.TBMQ.rows]), st.text())
def test_arbitrary_tbmq_values_are_converted_without_crashing(key: str, text: str) -> None:
    _converted(tbmq.TBMQ, [FileSetting(key, text, 1)])
