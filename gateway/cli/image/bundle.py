"""``forebay image bundle``: create an update bundle."""

from pathlib import Path
from typing import Annotated

import typer

from gateway import __version__
from gateway.appliance.update_history import Version
from gateway.cli.common.options import UsageError
from gateway.cli.common.terminal import JsonOption, say
from gateway.manage.errors import RefusedError
from gateway.store.db.migrations import MIGRATIONS, SCHEMA


def bundle_command(
    board: Annotated[
        str, typer.Option("--board", help="Target board: a folder name under images/.", show_default=False)
    ],
    out: Annotated[Path, typer.Option("--out", help="Output folder of forebay image build.")] = Path(
        "/var/tmp/forebay-image"
    ),
    signing: Annotated[
        Path | None, typer.Option("--signing", help="Folder with the keys that the image was built with.")
    ] = None,
    tree: Annotated[Path, typer.Option("--tree", help="Source tree containing images/.")] = Path("."),
    as_json: JsonOption = False,
) -> None:
    """Create a signed update bundle from an image build, with an index for a web server."""
    from gateway.image.bundling import make_bundle
    from gateway.image.plan import BuildError, boards, read_plan
    from gateway.image.signing import open_signing

    known = boards(tree / "images")
    if board not in known:
        raise UsageError(
            f"--board {board}: expected one of {', '.join(known) or 'the boards in images/ (none in --tree)'}"
        )
    try:
        plan, keys = read_plan(tree / "images", board), open_signing(signing or out / "signing")
        version = Version(__version__, SCHEMA, MIGRATIONS[-1][1])
        bundle = make_bundle(plan, (out / board).resolve(), version, keys, (out / board).resolve())
        say(as_json, str(bundle), bundle=bundle)
    except BuildError as error:
        raise RefusedError(str(error)) from None
