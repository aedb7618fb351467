"""Decoding of payloads to values."""

import json
from collections.abc import Callable
from dataclasses import dataclass, field, make_dataclass
from typing import Annotated, Any, Final, List, Literal, NewType  # noqa: UP035

import pytest

import sparkplug
from gateway.consumer.decoding import DecodeError, decoder
from gateway.consumer.source import DeclarationError
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload
from sparkplug.payload import encode


@dataclass
class Spot:
    x: float
    y: float


@dataclass
class Reading:
    press: int
    celsius: float
    note: str | None = None
    spots: list[Spot] = field(default_factory=list)
    extra: Any = None


class Model:
    """A stand-in with the interface of a pydantic model."""

    def __init__(self, press: int) -> None:
        self.press = press

    @classmethod
    def model_validate_json(cls, payload: bytes) -> Model:
        said = json.loads(payload)
        if "press" not in said:
            raise ValueError("press: Field required")
        return cls(said["press"])


def made(decode: Any, payload: bytes) -> Any:
    found = decoder(decode)
    assert found is not None
    return found(payload)


def test_bytes_type_needs_no_decoder() -> None:
    assert decoder(bytes) is None
    assert decoder("bytes") is None


@pytest.mark.parametrize("decode", ["json", json])
def test_json_is_decoded_and_invalid_json_is_refused(decode: Any) -> None:
    assert made(decode, b'{"a": [1, null]}') == {"a": [1, None]}
    for bad in (b"{", b"\xff", b"", b"[" * 100_000):
        with pytest.raises(DecodeError, match="not JSON"):
            made(decode, bad)


def test_text_is_decoded_as_utf_8() -> None:
    assert made(str, "21,5 °C".encode()) == "21,5 °C"
    with pytest.raises(DecodeError, match="not UTF-8"):
        made(str, b"\xff")


@pytest.mark.parametrize("decode", ["sparkplug", sparkplug])
def test_sparkplug_payload_is_decoded(decode: Any) -> None:
    payload = Payload(timestamp=1, seq=2, metrics=[Metric("a", datatype=DataType.Int32, value=-3)])
    value = made(decode, encode(payload))
    assert (value.seq, value.metrics[0].value) == (2, -3)
    with pytest.raises(DecodeError, match="not a Sparkplug payload"):
        made(decode, b"\xff\xff")


def test_json_is_decoded_into_a_dataclass() -> None:
    value = made(Reading, b'{"press": 7, "celsius": 21, "spots": [{"x": 1, "y": 2.5}], "unknown": 1, "extra": [1]}')
    assert value == Reading(7, 21.0, None, [Spot(1.0, 2.5)], [1])
    assert isinstance(value.celsius, float)
    assert made(Reading, b'{"press": 7, "celsius": 1.5, "note": "n"}').note == "n"


@pytest.mark.parametrize(
    ("payload", "what"),
    [
        (b"[]", "expected an object"),
        (b'{"press": 7}', "celsius"),
        (b'{"press": "7", "celsius": 1}', r"Reading\.press: expected int, not '7'"),
        (b'{"press": true, "celsius": 1}', r"Reading\.press: expected int"),
        (b'{"press": 7, "celsius": null}', r"Reading\.celsius: expected float, not None"),
        (b'{"press": 7, "celsius": 1, "note": 5}', r"Reading\.note: expected str"),
        (b'{"press": 7, "celsius": 1, "spots": {}}', r"Reading\.spots: expected list"),
        (b'{"press": 7, "celsius": 1, "spots": [{"x": 1, "y": "a"}]}', r"Reading\.spots\[0\]\.y: expected float"),
    ],
)
def test_invalid_dataclass_input_is_refused(payload: bytes, what: str) -> None:
    with pytest.raises(DecodeError, match=what):
        made(Reading, payload)


def test_json_is_decoded_into_a_pydantic_model() -> None:
    assert made(Model, b'{"press": 7}').press == 7
    with pytest.raises(DecodeError, match="press"):
        made(Model, b"{}")


@pytest.mark.parametrize(("kind", "payload", "value"), [(float, b"21.5", 21.5), (int, b" 42 ", 42)])
def test_numbers_are_parsed_from_text(kind: Any, payload: bytes, value: float) -> None:
    assert made(kind, payload) == value
    with pytest.raises(DecodeError, match="not a number"):
        made(kind, b"21,5")


def test_function_can_be_used_as_a_decoder() -> None:
    whole: Callable[[bytes], int] = int
    assert made(lambda payload: whole(payload) + 1, b"41") == 42
    with pytest.raises(ValueError, match="invalid literal"):
        made(lambda payload: whole(payload), b"x")


@pytest.mark.parametrize("decode", ["xml", 5, dict, object()])
def test_invalid_decoder_is_refused(decode: Any) -> None:
    with pytest.raises(DeclarationError, match="expected"):
        decoder(decode)


def test_dataclass_takes_null_and_keeps_its_own_fields_and_checks():
    @dataclass
    class Level:
        cm: float | None
        unit: str = field(init=False, default="cm")

        def __post_init__(self):
            if self.cm == -1:
                raise ValueError("negative")

    assert made(Level, b'{"cm": null, "unit": "m"}') == Level(None)
    for payload in (b'{"cm": true}', b'{"cm": -1}'):
        with pytest.raises(DecodeError):
            made(Level, payload)


type Celsius = float
type Temperature = Celsius
type Marked = Annotated[Celsius, "in the oven"]
type Nothing = None
type Path = list[Spot]
type QuotedPath = list["Spot"]
type Several[T] = list[T]
type Same[T] = T
type Either[A, B] = list[B] | A
type Numbers[T = float] = list[T]
type Tree = list[Tree] | Spot
type Place = Spot
Kelvin = NewType("Kelvin", float)
SPOT = {"x": 1, "y": 2}


@dataclass
class Sample[T]:
    value: T


@dataclass
class Samples[T](Sample[list[T]]):
    pass


@dataclass
class Warmth(Sample[Celsius]):
    pass


def field_of(kind: Any, given: object) -> Any:
    return made(make_dataclass("Holder", [("field", kind)]), json.dumps({"field": given}).encode()).field


@pytest.mark.parametrize(
    ("kind", "given", "expected", "wrong"),
    [
        (Celsius, 21, 21.0, "ERR"),
        (Temperature, 21, 21.0, "ERR"),
        (Marked, 21, 21.0, "ERR"),
        (Kelvin, 21, 21.0, "ERR"),
        (Final[Celsius], 21, 21.0, "ERR"),
        (Celsius | None, 21, 21.0, "ERR"),
        (Celsius | Nothing, None, None, "ERR"),
        (list[Celsius], [21], [21.0], ["ERR"]),
        (Path, [SPOT], [Spot(1.0, 2.0)], [21]),
        (QuotedPath, [SPOT], [Spot(1.0, 2.0)], [21]),
        (Several[Place], [SPOT], [Spot(1.0, 2.0)], [21]),
        (Several[Several[Kelvin]], [[21]], [[21.0]], [["ERR"]]),
        (Several, ["any"], ["any"], "ERR"),
        (dict[str, Place], {"a": SPOT}, {"a": Spot(1.0, 2.0)}, {"a": 21}),
        (Same[Literal["on", "off"]], "on", "on", "ERR"),
        (Same[float], 21, 21.0, "ERR"),
        (Either[str, float], [21], [21.0], 21),
        (Numbers, [21], [21.0], ["ERR"]),
        (Tree, [[SPOT], SPOT], [[Spot(1.0, 2.0)], Spot(1.0, 2.0)], [[21]]),
        (Sample[Celsius], {"value": 21}, Sample(21.0), {"value": "ERR"}),
        (Samples[Celsius], {"value": [21]}, Samples([21.0]), {"value": ["ERR"]}),
        (Warmth, {"value": 21}, Warmth(21.0), {"value": "ERR"}),
    ],
    ids=str,
)
def test_field_is_converted_and_checked_whatever_names_its_type(kind, given, expected, wrong) -> None:
    assert repr(field_of(kind, given)) == repr(expected)
    with pytest.raises(DecodeError, match=r"Holder\.field.*: expected"):
        field_of(kind, wrong)


def test_generic_dataclass_may_have_a_bare_typing_list() -> None:
    @dataclass
    class Batch[T]:
        size: T
        parts: List  # noqa: UP006

    assert made(Batch[int], b'{"size": 1, "parts": ["a"]}') == Batch(1, ["a"])


def test_payload_nested_too_deeply_for_a_recursive_type_is_refused() -> None:
    with pytest.raises(DecodeError, match="nested too deeply"):
        made(Sample[Tree], b'{"value": %b%b}' % (b"[" * 2000, b"]" * 2000))


def test_whole_payload_may_be_declared_by_an_alias() -> None:
    assert made(Celsius, b"21.5") == made(Kelvin, b"21.5") == 21.5
    assert made(Place, json.dumps(SPOT).encode()) == Spot(1.0, 2.0)
    assert made(Sample[Place], json.dumps({"value": SPOT}).encode()) == Sample(Spot(1.0, 2.0))


@pytest.mark.parametrize("decode", [Path, list[Spot], Tree], ids=str)
def test_list_or_union_is_no_declaration_of_a_whole_payload(decode: Any) -> None:
    with pytest.raises(DeclarationError):
        decoder(decode)
