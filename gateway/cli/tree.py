"""The root command group. It imports a command's module only when the command is used."""

import importlib
from collections.abc import Iterator, Mapping
from typing import Any, Final, final

import typer
from typer.core import TyperCommand, TyperGroup
from typer.main import get_command, get_group

from gateway.cli import group_help, plain_values
from gateway.cli.common.other_systems import is_linux
from gateway.cli.help import (
    ALIASES,
    COLLECTOR_VERBS,
    COMMAND_FOR_WORD,
    DEVICE_HELP,
    EVERYDAY,
    EXAMPLES,
    GROUPS,
    GUESSES,
    HELP_OPTIONS,
)
from gateway.cli.summaries import SUMMARIES
from gateway.common.errors import UsageError
lazy from gateway.cli.local_only import check_remote

# Below gateway.cli: a function, or a module whose ``app`` is a group of commands.
SOURCES: Final = {
    "demo": "demo.command:demo",
    "init": "init:init",
    "run": "run:run",
    "config": "config.commands",
    "changes": "config.changes:changes",
    "undo": "config.changes:undo",
    "service": "system.service",
    "web": "web:web",
    "login": "login:login",
    "logout": "login:logout",
    "gateways": "login:gateways",
    "status": "monitor.status:status",
    "doctor": "monitor.doctor:doctor",
    "report": "monitor.report:report",
    "sessions": "delivery.sessions",
    "queue": "delivery.queue",
    "alarms": "monitor.alarms:alarms",
    "notify": "monitor.notify",
    "resend": "delivery.resend:resend",
    "history": "delivery.history",
    "source": "monitor.source",
    "safe-mode": "safe_mode",
    "logs": "monitor.logs:logs",
    "audit": "monitor.logs:audit",
    "support-bundle": "monitor.logs:support_bundle",
    "pub": "clients.pubsub:pub",
    "sub": "clients.pubsub:sub",
    "collect": "clients.collect:collect",
    "consume": "clients.consume:consume",
    "values": "clients.values:show_values",
    "input": "inputs.commands",
    "output": "delivery.output",
    "collector": "delivery.collector",
    "uplink": "uplink.commands",
    "sparkplug": "sparkplug.commands",
    "profile": "sparkplug.profile",
    "mapping": "sparkplug.mapping",
    "user": "security.user",
    "acl": "security.acl",
    "cert": "security.cert",
    "token": "security.token",
    "size": "delivery.size:size_command",
    "backup": "backup:backup",
    "restore": "backup:restore_backup",
    "image": "image.commands",
    "update": "system.update",
    "board": "system.board:board_command",
    "appliance": "appliance",
    "network": "system.network",
    "pair": "system.pair",
    "time": "system.machine",
    "reboot": "system.machine:reboot",
    "restart": "system.machine:restart",
}
HELP_ALL: Final = "help_all"  # the key in the context's ``meta`` that asks for the whole help
LINUX_ONLY: Final = ("demo", "init", "run", "web", "service", "appliance", "image", "consume")
_NEEDS_LINUX: Final = "Available on Linux only."
_PLACEHOLDERS: Final = {"int": "N", "float": "NUMBER", "path": "PATH", "Path": "PATH", "file": "FILE", "dir": "FOLDER"}
_PANELS: Final = {name: title for title, names in GROUPS.items() for name in names}


@final
class _LazyCommands(Mapping[str, object]):
    """The commands in the order of the help."""

    def __init__(self) -> None:
        self._loaded: dict[str, object] = {}

    def __iter__(self) -> Iterator[str]:
        return iter(_PANELS)

    def __len__(self) -> int:
        return len(_PANELS)

    def __getitem__(self, name: str) -> object:
        if name not in self._loaded:
            self._loaded[name] = load(name)
        return self._loaded[name]


@final
class Commands(TyperGroup):
    """Orders the help by task, and rejects local-only commands for a remote gateway."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self.commands = _LazyCommands()  # type: ignore[assignment]

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        for parameter in self.get_params(ctx):
            plain_values.use_for(parameter)
        return super().parse_args(ctx, args)

    def format_help(self, ctx: Any, formatter: Any) -> None:
        _name_values(self)
        panels = _PANELS if ctx.meta.get(HELP_ALL) else EVERYDAY
        listed = [TyperCommand(name, help=_summary_of(name), rich_help_panel=title) for name, title in panels.items()]
        group_help.print_help(self, listed, ctx, formatter)

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        for alias, words in ALIASES.items():
            if tuple(args[: len(alias)]) == alias:
                args = [*words, *args[len(alias) :]]
        if _means_collector(args) and not ctx.resilient_parsing:
            raise UsageError(f"did you mean forebay collector {args[1]}? forebay collect writes messages into a file")
        if args[:1] == ["device"] and {*args[1:]} & {*HELP_OPTIONS} and not ctx.resilient_parsing:
            typer.echo(DEVICE_HELP)
            raise typer.Exit
        if args and args[0] in GUESSES and not ctx.resilient_parsing:
            raise UsageError(self._hint_for(*args[:2]))
        if (ctx.params.get("url") or ctx.params.get("gateway")) and args:
            inner = isinstance(self.commands.get(args[0]), TyperGroup)
            if not inner or (len(args) > 1 and not args[1].startswith("-")):
                check_remote(args[: 2 if inner else 1], bool(ctx.params.get("url")))
        return super().resolve_command(ctx, args)

    def _hint_for(self, word: str, verb: str = "") -> str:
        """Lead from a word of the browser, as in "machine list", to the command."""
        group = COMMAND_FOR_WORD.get(word.removesuffix("s"), "")
        if verb in getattr(self.commands.get(group), "commands", ()):
            return f"no such command '{word} {verb}': did you mean forebay {group} {verb}?"
        return f"no such command '{word}': {GUESSES[word]}"


def _summary_of(name: str) -> str:
    first_word = ALIASES.get((name,), (name,))[0]
    return _NEEDS_LINUX if first_word in LINUX_ONLY and not is_linux() else SUMMARIES[name]


def _means_collector(args: list[str]) -> bool:
    """With --into, the second word is a topic filter."""
    has_file = any(word.startswith(("--into", "-o")) for word in args)
    return len(args) > 1 and args[0] == "collect" and args[1] in COLLECTOR_VERBS and not has_file


def load(name: str) -> Any:
    """Import and return a command. Raises KeyError for an unknown one."""
    module, _, function = SOURCES[name].partition(":")
    command: Any
    if name in LINUX_ONLY and not is_linux():
        command = _needing_linux(name)
    elif function:
        command = _single(name, getattr(importlib.import_module(f"gateway.cli.{module}"), function))
    else:
        group = importlib.import_module(f"gateway.cli.{module}").app
        command = get_group(group)
    command.name, command.rich_help_panel = name, _PANELS[name]
    for path, arguments in EXAMPLES.items():
        first, _, rest = path.partition(" ")
        if first == name and isinstance(command, TyperGroup) == bool(rest):
            described = command.commands[rest] if rest else command
            described.help += f"\n\nExample: forebay {path} {arguments}"
    for visible in (command, *_below(command)):
        _name_values(visible)
        for parameter in visible.get_params(typer.Context(visible, help_option_names=HELP_OPTIONS)):
            plain_values.use_for(parameter)
        if isinstance(visible, TyperGroup):
            visible.no_args_is_help = True
            group_help.put_commands_first(visible)
    return command


def _below(command: Any) -> Iterator[Any]:
    for inner in getattr(command, "commands", {}).values():
        yield inner
        yield from _below(inner)


def _name_values(command: Any) -> None:
    """Replace the Python types that Typer shows in the help, such as ``<list[str]>``, by placeholders."""
    ctx = typer.Context(command, help_option_names=HELP_OPTIONS)  # the command keeps the option that this creates
    for parameter in command.get_params(ctx):  # with --help
        label = parameter.display_type(ctx).strip("<>").removeprefix("list[").removesuffix("]")
        choices = label if parameter.type_descriptor.is_choice else ""
        if parameter.param_type_name == "argument":
            parameter.display_type_rich = lambda ctx, choices=choices: choices  # its name is its placeholder
        elif parameter.metavar is None:
            parameter.metavar = "" if parameter.is_flag else choices or _PLACEHOLDERS.get(label.split()[0], "VALUE")


def _single(name: str, function: Any, **options: Any) -> Any:
    app = typer.Typer(add_completion=False)
    app.command(name, **options)(function)
    return get_command(app)


def _needing_linux(name: str) -> Any:
    """Return a stand-in for a command whose module cannot be imported on this system."""

    def refuse() -> None:
        raise UsageError(f"forebay {name} needs Linux; from this computer, manage a gateway with forebay login HOST")

    return _single(
        name, refuse, help=_NEEDS_LINUX, context_settings={"allow_extra_args": True, "ignore_unknown_options": True}
    )
