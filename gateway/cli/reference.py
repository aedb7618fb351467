"""Generate the settings page: ``python -m gateway.cli.reference > docs/reference/settings.md``."""

import sys
from collections.abc import Iterator

from gateway.common.settings.groups import collector, input, mapping, output, source, uplink
from gateway.common.settings.kinds import DURATION_EXAMPLES, SIZE_EXAMPLE, Kind
from gateway.common.settings.row_kinds import Key, Unset
from gateway.common.settings.table import GROUPS

_HEAD = """# Settings

Generated from `gateway/common/settings` by `make docs`; do not edit.

Every setting has a default, so no file is needed. Later sources win: the board's defaults
([boards.md](boards.md)), the settings file (`--config FILE`, or `FOREBAY_CONFIG`), the environment, `--set KEY=VALUE`,
then `--listen` and `--data-dir`. `forebay config init` writes a file with every setting at its default, `forebay config
check` validates one, `forebay config show` prints the effective values.

For a secret, add `_FILE` to the name of the environment variable and set it to a file that holds the value.

Times: a number means seconds; `"500ms"`, `"30s"`, `"5m"`, `"2h"`, `"7d"` work too. Sizes: a number means bytes;
`"64KiB"`, `"512MiB"`, `"1GiB"` work too. In the environment and with `--set`, lists are separated by commas. An invalid
value or unknown key gives exit code 2 and an error that names the source, key, value and allowed values.

Keys are lower case. Units and keywords may have any case, as in `"1.5 GB"`, `"7 days"` or `"INFO"`. The file may be
UTF-8 or UTF-16, with any line ends and with curly quotes; Windows-1252 works if all values are ASCII. Commands that
edit it save it as UTF-8.

A change takes effect at a reload, which `forebay config set` does, unless the key says that it needs a restart.
"""
_GROUP = """
## {}

| Key | Default | Allowed | Environment | Description |
|---|---|---|---|---|
"""
_TAIL = """
## Tables in the file

`min_session_expiry` in the file:

```toml
[[min_session_expiry]]
client_id = "collector-*"   # * any characters, ? one
seconds = "7d"
```

`client_type` in the file (the first match applies; other clients are devices):

```toml
[[client_type]]
client_id = "collector-*"
type = "application"

[[client_type]]
username = "historian"      # if client_id is also set, both must match
type = "application"
start = "earliest"          # these four override application_log.start, max_bytes, max_age and drain_rate
max_bytes = "500MiB"
max_age = "7d"
drain_rate = 2000
```

`collector` in the file (docs/reference/doctor.md; `forebay collector add` writes such rows):

```toml
[[collector]]
name = "line1"
client_id = "line1"         # * any characters, ? one
product = "telegraf"
topics = ["line/1/#"]
```

## Optional keys of a collector

Each `[[collector]]` table also accepts these keys, which a reload applies.

| Key | Default | Allowed | Description |
|---|---|---|---|
"""
_UPLINK = """
## Keys of an uplink

Each `[[uplink]]` table accepts these keys, which a reload applies; [uplinks.md](uplinks.md) explains their use.

| Key | Default | Allowed | Description |
|---|---|---|---|
"""
_MAPPING = """
## Keys of a mapping

Each `[[mapping]]` table accepts these keys, which a reload applies.
[The guide](../advanced/map-to-sparkplug.md) explains their use.

| Key | Default | Allowed | Description |
|---|---|---|---|
"""
_SOURCE = """
## Keys of a source

Each `[[source]]` table accepts these keys, which a reload applies.
[Health, alarms and sources](monitoring.md#expected-sources) explains their use.

| Key | Default | Allowed | Description |
|---|---|---|---|
"""
_INPUT = """
## Keys of an input

Each `[[input]]` table accepts these keys, which a reload applies; [inputs.md](inputs.md) explains their use.

| Key | Default | Allowed | Description |
|---|---|---|---|
"""
_OUTPUT = """
## Keys of an output

Each `[[output]]` table accepts these keys, which a reload applies; [outputs.md](outputs.md) explains their use.

| Key | Default | Allowed | Description |
|---|---|---|---|
"""


def lines() -> Iterator[str]:
    yield _HEAD
    for title, entries in GROUPS.items():
        yield _GROUP.format(title)
        for entry in entries:
            default = entry.kind.show(entry.kind.parse(entry.default))
            env = f"`{entry.env}`" + (f" or `{entry.foreign_env}`" if entry.foreign_env else "")
            description = f"{entry.help} Needs a restart." if entry.restart else entry.help
            yield _row(f"`{entry.name}`", f"`{default}`", _allowed(entry.kind), env, description)
    tables = {
        _TAIL: collector.OPTIONS,
        _UPLINK: uplink.FIELDS,
        _MAPPING: mapping.FIELDS,
        _SOURCE: source.FIELDS,
        _INPUT: input.FIELDS,
        _OUTPUT: output.FIELDS,
    }
    for head, keys in tables.items():
        yield head
        for key, field in keys.items():
            yield _row(f"`{key}`", _default(field), _allowed(field.kind), _description(field))


def _allowed(kind: Kind) -> str:
    """Shorten the words of an error message. The head of the page gives the examples of units once."""
    text = kind.allowed.replace(DURATION_EXAMPLES, "").replace(SIZE_EXAMPLE, "")
    return text.removeprefix("an integer from ").removeprefix("one of ").removesuffix(" in quotes")


def _description(key: Key) -> str:
    text = f"{key.only_for}: {key.help[:1].lower()}{key.help[1:]}" if key.only_for else key.help
    return f"{text} Since {key.since}." if key.since else text


def _default(key: Key) -> str:
    if isinstance(key.default, Unset):
        return "not set"
    return "required" if key.default is None else f"`{key.kind.show(key.kind.parse(key.default))}`"


def _row(*cells: str) -> str:
    return "| " + " | ".join(cell.replace("|", r"\|") for cell in cells) + " |\n"


if __name__ == "__main__":
    sys.stdout.writelines(lines())
