import pytest

from gateway.common.base.value_options import Options
from gateway.common.settings.groups.values import VALUES
from gateway.manage.value_review.review import explain
from gateway.values.delimited import TEXT_CHARS_MAX, split

ABC = VALUES.parse({"columns": "a,b,c"})


def read(text: str):
    return explain("t", text.encode(), 1_772_445_600_000, True, ABC)


@pytest.mark.parametrize(
    ("text", "values"),
    [
        ("\t21.5\t40", {"b": 21.5, "c": 40}),
        ("OK|RUN,21.5,40", {"a": "OK|RUN", "b": 21.5, "c": 40}),
        ('"x;y",21.5,40', {"a": "x;y", "b": 21.5, "c": 40}),
    ],
)
def test_cells_get_the_names_of_their_columns(text: str, values: dict) -> None:
    assert {value.name: value.value for value in read(text).values if value.value is not None} == values


def test_table_that_is_too_long_is_unreadable_and_not_one_text() -> None:
    result = read("1,21.5,40\n" * 1000)
    assert result.values == [] and "at most 8192 characters" in result.error


@pytest.mark.parametrize(
    ("text", "document"),
    [
        ("a=007;b=+007;c=00.5", (("a", "007"), ("b", 7), ("c", 0.5))),
        ('"x""y";;TRUE;', (("0", 'x"y'), ("1", None), ("2", True))),
        ("1,5  2,5", (("0", 1.5), ("1", 2.5))),
        ("a=1\nb=2", (("a", 1), ("b", 2))),
        ("a=1\na=2", [(("a", 1),), (("a", 2),)]),
        ("$X;a=1;b=2", (("0", "$X"), ("a", 1), ("b", 2))),
        ("a|1|b|2", (("a", 1), ("b", 2))),
        ('"a";b\n1;2', (("a", 1), ("b", 2))),
        ("Net: 2 kg", (("Net", (("value", 2), ("unit", "kg"))),)),
        ("a=b", None),
    ],
)
def test_cells_labels_and_headers(text: str, document: object) -> None:
    assert split(text, Options(decimal_comma=True), True) == document


@pytest.mark.parametrize("text", ["1 2", "12:30", "1;stop;now;please"])
def test_prose_within_json_is_not_split(text: str) -> None:
    assert split(text, ABC, False) is None


def test_a_header_that_repeats_the_columns_is_no_row_and_further_cells_are_kept() -> None:
    assert split("a;b;c\n1;2;3;4", ABC, True) == (("a", 1), ("b", 2), ("c", 3), ("3", 4))


def test_text_within_json_gets_the_columns_if_it_has_as_many_cells() -> None:
    assert split("\nrun;left;3\n \n", ABC, False) == (("a", "run"), ("b", "left"), ("c", 3))


def test_quantity_uses_the_chosen_value_field() -> None:
    assert split("Net: 2 kg", Options(value_field="x"), True) == (("Net", (("x", 2), ("unit", "kg"))),)


def test_overlong_text_is_too_large_and_so_a_gap():
    assert read("1,2,3\n" * TEXT_CHARS_MAX).is_too_large
