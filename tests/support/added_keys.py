"""A program that declares three more keys in each kind of row, uses them, and prints the outcome as JSON.

The declarations are inserted while the modules are imported, so it needs a process of its own. Its argument is an
empty folder.
"""

import asyncio
import importlib
import json
import re
import sys
import tomllib
from importlib.machinery import SourceFileLoader
from pathlib import Path

DECLARATIONS = """\
    colour: str = row_key(kinds.Choice("red", "green", "blue"), "red", "Its colour.")
    copies: int = row_key(kinds.Integer(1, 9), 1, "How many.")
    polite: bool = row_key(kinds.Boolean(), True, "Say please.")
"""
KEYS = ("colour", "copies", "polite")
ARGUMENTS = {
    "input": ["new", "modbus://127.0.0.1:9", "--tag", "Speed=40001"],
    "collector": ["other", "new", "--topic", "a/#"],
    "uplink": ["new", "mqtt://127.0.0.1:9", "--out", "a/#"],
    "mapping": ["new", "--topic", "a/#", "--group", "g", "--node", "n"],
    "source": ["new", "--topic", "a/#"],
}


def declare_keys():
    """Insert the declarations after the last key of each row's class."""
    original = SourceFileLoader.get_code

    def get_code(loader, name):
        package, _, row = name.rpartition(".")
        if package != "gateway.common.settings.groups" or row not in ARGUMENTS:
            return original(loader, name)
        source = loader.get_source(name)
        *_, last_key = re.finditer(r": .* = \w+_key\(", source)
        end = source.index("\n\n", last_key.end()) + 1
        source = "from gateway.common.settings import kinds\n" + source[:end] + DECLARATIONS + source[end:]
        return compile(source, loader.path, "exec")

    SourceFileLoader.get_code = get_code


class Runner:
    """Runs a form's operations in this process."""

    def __init__(self, config):
        self.config = config

    async def run(self, operation, caller, arguments):
        from gateway.cli.common.target import gateway_at
        from gateway.web.runner import Outcome

        return Outcome(gateway_at(self.config, None).call(operation, **arguments), [])


async def edit(row, config):
    """Open the row's edit form, and change the colour and clear the rest. Return what the form showed."""
    from gateway.manage.gateway import Caller
    from gateway.web.forms import fields
    from gateway.web.forms.form import Job

    forms = importlib.import_module(f"gateway.web.forms.{row}s").FORMS
    form = next(form for form in forms if form.edits)
    job = Job(Runner(config), Caller("test", "admin"), {"name": "new"})
    job.start = await form.load(job)
    texts = {field.name: field.preset for field in form.fields}
    for field in form.fields:
        if (value := job.start.values.get(field.name)) is not None:
            texts[field.name] = field.kind.show(value)
    job.given = fields.read(form.fields, texts | {"colour": "blue", "copies": "", "polite": fields.ON})
    job.changed = {key: job.given[key] for key in KEYS}
    await job.run(form.operation, **form.arguments(job))
    return {key: texts[key] for key in KEYS}


def stored(row, config):
    (table,) = tomllib.loads(config.read_text())[row]
    return {key: table[key] for key in KEYS if key in table}


def use_keys(row, folder):
    from typer.testing import CliRunner

    from gateway.cli.main import app

    config = folder / f"{row}.toml"
    config.write_text(f'data_dir = "{folder / row}"\n')
    options = ["--colour", "green", "--copies", "3", "--no-polite", "--config", str(config), "--json"]
    result = CliRunner().invoke(app, [row, "add", *ARGUMENTS[row], *options], catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return {
        "added": stored(row, config),
        "shown": asyncio.run(edit(row, config)),
        "edited": stored(row, config),
    }


def main(folder):
    declare_keys()
    from gateway.cli import reference

    outcome = {row: use_keys(row, folder) for row in ARGUMENTS}
    outcome["reference"] = [line for line in reference.lines() if line.startswith("| `copies`")]
    sys.stdout.write(json.dumps(outcome))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
