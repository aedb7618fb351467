"""``forebay image keys``: the keys that sign images, updates and releases."""

from pathlib import Path
from typing import Annotated

import typer

from gateway.cli.common.terminal import JsonOption, print_error, say
from gateway.common.errors import RefusedError
lazy from gateway.appliance.image import keys
lazy from gateway.appliance.image.keys import fingerprint
lazy from gateway.appliance.image.signing import Signing

OUT = Path("/var/tmp/forebay-image")

app = typer.Typer(help="Create and show the keys that sign images and updates.")

SigningOption = Annotated[
    Path | None,
    typer.Option(
        "--signing", help="Folder of the signing keys (default: $FOREBAY_SIGNING or ~/.local/share/forebay/signing)."
    ),
]
OutOption = Annotated[Path, typer.Option("--out", help="Output folder of images. Keys in it are taken over.")]


@app.command()
def create(
    signing: SigningOption = None,
    ca_key: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Write the CA's key here, to keep it offline.")
    ] = None,
    out: OutOption = OUT,
    as_json: JsonOption = False,
) -> None:
    """Create a CA and a signer. Existing keys are never replaced."""
    folder = keys.chosen_folder(signing)
    if folder is None and keys.old_signing(out):
        found = keys.find_signing(None, out, print_error)
        raise RefusedError(f"you have keys already, in {found.folder}; no new keys were created")
    _show(keys.create_signing(folder or keys.lasting_folder(), ca_key), as_json)
    print_error("back up these keys: your gateways will take only updates that are signed with them")


@app.command()
def show(
    signing: SigningOption = None,
    only_folder: Annotated[bool, typer.Option("--folder", help="Print only the folder.")] = False,
    out: OutOption = OUT,
    as_json: JsonOption = False,
) -> None:
    """Show the keys that a build uses, with the CA's fingerprint."""
    found = keys.find_signing(signing, out, print_error)
    if only_folder:
        say(as_json, str(found.folder.absolute()), folder=found.folder.absolute())
    else:
        _show(found, as_json)


@app.command()
def signer(
    folder: Annotated[Path, typer.Argument(help="New folder for ca.crt, signer.crt and signer.key.")],
    ca_key: Annotated[Path | None, typer.Option(metavar="FILE", help="The CA's key, if you keep it offline.")] = None,
    signing: SigningOption = None,
    out: OutOption = OUT,
    as_json: JsonOption = False,
) -> None:
    """Create another signer of your CA, for a build machine that must not have the CA's key."""
    own = keys.find_signing(signing, out, print_error)
    _show(keys.create_signer(folder, own.authority, ca_key or own.authority_key), as_json)


def _show(signing: Signing, as_json: bool) -> None:
    found, has_ca_key = fingerprint(signing.authority), signing.authority_key.exists()
    lines = [
        f"folder          {signing.folder}",
        f"CA fingerprint  {found}",
        f"CA key          {'in the folder' if has_ca_key else 'not in the folder'}",
    ]
    say(as_json, "\n".join(lines), folder=signing.folder, fingerprint=found, has_ca_key=has_ca_key)
