"""``forebay image build``, ``verify`` and ``bundle``."""

import importlib
import json
from pathlib import Path
from typing import Annotated

import typer

from gateway import __version__
from gateway.appliance.updates.update_history import Version
from gateway.broker.store.db.migrations import MIGRATIONS, SCHEMA
from gateway.cli.common.options import UsageError
from gateway.cli.common.terminal import JsonOption, print_error, print_note, say
from gateway.cli.image import keys
from gateway.cli.image.flash import flash_command
from gateway.cli.image.keys import OUT, SigningOption
lazy from gateway.appliance.image.build import BuildRequest, source_epoch
lazy from gateway.appliance.image.build import build as build_image
lazy from gateway.appliance.image.bundling import make_bundle
lazy from gateway.appliance.image.keys import find_signing
lazy from gateway.appliance.image.manifest import verify as verify_image
lazy from gateway.appliance.image.plan import boards, read_plan

app = typer.Typer(help="Build, verify and flash appliance images.")

BoardOption = Annotated[str, typer.Option("--board", help="Target board: a folder name under images/.")]


@app.command()
def build(
    board: BoardOption,
    packages: Annotated[list[Path], typer.Option("--deb", help="Forebay .deb package; may be repeated.")],
    out: Annotated[Path, typer.Option(help="Output folder; each board gets a subfolder.")] = OUT,
    signing: SigningOption = None,
    tree: Annotated[Path, typer.Option(help="Source tree containing images/.")] = Path("."),
    apt: Annotated[Path, typer.Option(help="APT configuration to take package sources from.")] = Path("/etc/apt"),
    as_json: JsonOption = False,
) -> None:
    """Build an image, with its block map, bill of materials and signature beside it. Needs root."""
    try:
        importlib.import_module("gateway.appliance.image.build")
    except ModuleNotFoundError as error:
        raise UsageError(f'{error.name} is not installed: pip install "forebay[image]", or run make image') from None
    _require_board(board, tree)
    for package in packages:
        if not package.is_file():
            raise UsageError(f"--deb {package}: expected a .deb file")
    order = BuildRequest(
        plan=read_plan(tree / "images", board),
        tree=tree,
        packages=[package.resolve() for package in packages],
        apt=apt,
        signing=find_signing(signing, out, print_error),
        out=(out / board).resolve(),
        epoch=source_epoch(tree),
    )
    image = build_image(order, lambda step: print_note(f"{step} ..."))
    say(as_json, str(image), image=image)


@app.command()
def verify(
    image: Annotated[Path, typer.Argument(help="The image file, next to the other build outputs.")],
    authority: Annotated[Path, typer.Option("--ca", help="CA certificate used to verify the signature.")],
    as_json: JsonOption = False,
) -> None:
    """Verify an image's signature and contents."""
    found = verify_image(image, authority)
    if as_json:
        typer.echo(json.dumps(found, indent=2))
        return
    typer.echo(f"{image}: signature valid: Forebay {found['version']} for {found['board']}")


@app.command("bundle")
def bundle_command(
    board: BoardOption,
    out: Annotated[Path, typer.Option(help="Output folder of forebay image build.")] = OUT,
    signing: SigningOption = None,
    tree: Annotated[Path, typer.Option(help="Source tree containing images/.")] = Path("."),
    as_json: JsonOption = False,
) -> None:
    """Create a signed update bundle from an image build, with an index for a web server."""
    _require_board(board, tree)
    plan, signer = read_plan(tree / "images", board), find_signing(signing, out, print_error)
    version = Version(__version__, SCHEMA, MIGRATIONS[-1][1])
    bundle = make_bundle(plan, (out / board).resolve(), version, signer, (out / board).resolve())
    say(as_json, str(bundle), bundle=bundle)


def _require_board(board: str, tree: Path) -> None:
    known = boards(tree / "images")
    if board not in known:
        raise UsageError(
            f"--board {board}: expected one of {', '.join(known) or 'the boards in images/ (none in --tree)'}"
        )


app.command("flash")(flash_command)
app.add_typer(keys.app, name="keys")
