"""Validate TOML or JSON values with ``jsonschema``, and describe each error by its key and the expected value."""

import functools
import json
from collections.abc import Iterator
from typing import Any, Final

lazy from jsonschema import Draft202012Validator, validators  # 5 MB, which most commands do not need

from gateway.common.base.wording import plural
from gateway.common.messages import Message, message

_TYPE_NAMES: Final = {
    "object": "a table",
    "array": "a list",
    "string": "text",
    "integer": "a whole number",
    "boolean": "true or false",
    "number": "a number",
    "null": "null",
}


def check(value: object, schema: dict[str, Any]) -> list[str]:
    """Return one line per invalid key."""
    lines = (line for error in _validator()(schema).iter_errors(value) for line in _describe(error))
    return list(dict.fromkeys(lines))


@functools.cache
def _validator() -> Any:
    """Build a validator that rejects 1.0 as an integer, and a trailing newline where a pattern ends in ``$``.

    Every ``$`` in a pattern is taken for that anchor, so a pattern cannot contain a literal one.
    """

    def pattern(validator: Any, regex: str, value: object, schema: object) -> Any:
        return Draft202012Validator.VALIDATORS["pattern"](validator, regex.replace("$", r"\Z"), value, schema)

    types = Draft202012Validator.TYPE_CHECKER.redefine("integer", lambda _, value: type(value) is int)
    return validators.extend(Draft202012Validator, {"pattern": pattern}, type_checker=types)


def _describe(error: Any) -> Iterator[str]:
    key = "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in error.path).removeprefix(".")
    prefix = f"{key}." if key else ""
    known = error.schema.get("properties", {})
    if error.validator == "required":
        for name in error.validator_value:
            if name not in error.instance:
                yield _fault(f"{prefix}{name}", f"missing: expected {_expected(known.get(name, {}))}")
    elif error.validator == "additionalProperties":
        for name in error.instance:
            if name not in known:
                yield _fault(f"{prefix}{name}", f"unknown: expected one of {', '.join(known)}")
    else:
        yield _fault(key, f"{_shown(error.instance)}: expected {_expected(error.schema)}")


def _fault(key: str, cause: str) -> Message:
    key, cause = " ".join(key.split()), " ".join(cause.split())  # a quoted key may contain a newline
    return message("invalid_value", "{cause}", about=key, lead="{key}: " if key else "", key=key, cause=cause)


def _expected(schema: dict[str, Any]) -> str:
    if "enum" in schema:
        return "one of " + ", ".join(str(choice) for choice in schema["enum"])
    if "pattern" in schema:
        return (
            f"text such as {_shown(schema['examples'][0])}"
            if "examples" in schema
            else f"text like {schema['pattern']}"
        )
    if "minimum" in schema:
        kind = "a number" if schema.get("type") == "number" else "a whole number"
        if "maximum" not in schema:
            return f"{kind} of at least {schema['minimum']}"
        return f"{kind} from {schema['minimum']} to {schema['maximum']}"
    wanted = schema.get("type", [])
    text = " or ".join(_TYPE_NAMES[name] for name in ([wanted] if isinstance(wanted, str) else wanted)) or "a value"
    least = schema.get("minLength", 0)
    return text + (f" of at least {least} {plural(least, 'character')}" if least else "")


def _shown(value: object) -> str:
    text = json.dumps(value, ensure_ascii=False, default=str)
    return text if len(text) <= 60 else text[:57] + "..."
