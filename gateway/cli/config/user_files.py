"""Read the files on the user's computer that a settings file names: secrets and tag tables."""

from collections.abc import Mapping
from pathlib import Path

from gateway.cli.common.terminal import print_error
from gateway.common.errors import UsageError, os_errors_as, reraised
from gateway.common.settings.groups.source_tags import read_source_tags, write_source_tags
from gateway.common.settings.plc.tag_table import TagError, write_table
from gateway.common.util.text import TextError, decode
from gateway.manage.operations import desired_state
from gateway.manage.tag_editing.cells import texts_of
from gateway.manage.tag_import.advice import without_options
from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.damaged_cells import require_sound
from gateway.manage.tag_import.tag_import import import_tags


def read_file(file: Path) -> bytes:
    """Raises UsageError."""
    with os_errors_as(UsageError, f"{file}: cannot be read"):
        with file.open("rb") as source:
            data = source.read(desired_state.BYTES_MAX + 1)
    if len(data) > desired_state.BYTES_MAX:
        raise UsageError(f"{file}: expected at most {desired_state.BYTES_MAX} bytes")
    return data


def secret_in(file: Path) -> str:
    """Return the first line of a file. Raises UsageError, which does not quote it."""
    with reraised(TextError, as_=UsageError, about=file):
        secret = decode(read_file(file)).partition("\n")[0]
    if not secret:
        raise UsageError(f"{file}: its first line is empty: expected the secret there")
    return secret


def plc_tags_in(file: Path, plc: Mapping[str, object]) -> str:
    """Import a file as ``input add --tags`` does, for an input with the keys ``plc``. Raises UsageError."""
    imported = import_tags(read_file(file), Answers().with_keys(plc))
    for line in imported.report():
        print_error(f"{file.name}: {without_options(line)}")
    if imported.error:
        raise UsageError(f"{file}: {without_options(imported.error)}")
    return write_table(imported.tags)


def device_tags_in(file: Path) -> str:
    """Read the tag table of an MQTT device or a Sparkplug node. Raises UsageError."""
    with reraised(TagError, as_=UsageError, about=file):
        sheets = [text for text in texts_of(read_file(file)).values() if text]
        if len(sheets) != 1:
            raise TagError("expected one table of tags")
        tags = read_source_tags(sheets[0])
        for tag in tags:
            require_sound(tag._asdict(), {})
        return write_source_tags(tags)
