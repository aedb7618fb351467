"""Print the help of a group of commands with its commands before its options. Typer has them the other way round."""

from collections.abc import Iterable
from typing import Any

from typer.core import HAS_RICH, TyperGroup
lazy from typer import rich_utils


def put_commands_first(group: Any) -> None:
    group.format_help = lambda ctx, formatter: print_help(group, group.commands.values(), ctx, formatter)


def print_help(group: Any, commands: Iterable[Any], ctx: Any, formatter: Any) -> None:
    """Only the name, help and panel of the ``commands`` count."""
    page: Any = TyperGroup(commands=list(commands), help=group.help, add_help_option=False)
    page.get_usage = group.get_usage
    if not HAS_RICH or group.rich_markup_mode is None:
        group.format_usage(ctx, formatter)
        group.format_help_text(ctx, formatter)
        page.format_commands(ctx, formatter)
        with formatter.section("Options"):
            formatter.write_dl([record for one in group.get_params(ctx) if (record := one.get_help_record(ctx))])
        group.format_epilog(ctx, formatter)
        return

    mode, console = group.rich_markup_mode, rich_utils._get_rich_console()
    rich_utils.rich_format_help(obj=page, ctx=ctx, markup_mode=mode)
    options = [option for option in group.get_params(ctx) if not option.hidden]
    rich_utils._print_options_panel(name="Options", params=options, ctx=ctx, markup_mode=mode, console=console)
    if group.epilog:
        console.print(f"\n {group.epilog}\n", markup=False, highlight=False)
