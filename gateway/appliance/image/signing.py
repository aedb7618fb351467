"""Sign and verify images with ``openssl cms``, using a folder with a CA and a signing certificate.

Updates and releases are signed by the same signer. ``keys`` creates and finds the folder.
"""

import os
from dataclasses import dataclass
from pathlib import Path
from typing import final

from gateway.appliance.image.build_tools import environment, run
from gateway.appliance.image.plan import BuildError


@final
@dataclass(frozen=True, slots=True)
class Signing:
    """The files of the signing folder."""

    folder: Path

    @property
    def authority(self) -> Path:
        """The CA certificate that verifies the signatures."""
        return self.folder / "ca.crt"

    @property
    def authority_key(self) -> Path:
        """The CA's private key, unless it is kept offline. Only a new signer needs it."""
        return self.folder / "ca.key"

    @property
    def certificate(self) -> Path:
        return self.folder / "signer.crt"

    @property
    def key(self) -> Path:
        return self.folder / "signer.key"


def open_signing(folder: Path) -> Signing:
    """Open a signing folder, which need not have the CA's key. Raises BuildError if another file is missing."""
    signing = Signing(folder)
    for path in (signing.authority, signing.certificate, signing.key):
        if not path.is_file():
            raise BuildError(f"{path}: not found: expected a folder with ca.crt, signer.crt and signer.key")
    return signing


def sign(signing: Signing, data: Path, signature: Path) -> None:
    """Write a detached signature beside the file. Raises BuildError."""
    command: list[str | Path] = ["openssl", "cms", "-sign", "-binary", "-md", "sha256", "-outform", "PEM", "-in", data]
    run([*command, "-signer", signing.certificate, "-inkey", signing.key, "-out", signature], environment(0))


def check(data: Path, signature: Path, authority: Path) -> None:
    """Raise BuildError unless a certificate from this CA signed exactly this file."""
    for path in (data, signature, authority):
        if not path.is_file():
            raise BuildError(f"{path}: not found: expected the file that was built with the image")
    command: list[str | Path] = [
        "openssl",
        "cms",
        "-verify",
        "-binary",
        "-inform",
        "PEM",
        "-in",
        signature,
        "-content",
        data,
    ]
    try:
        # a gateway that was never online may have a wrong clock
        run([*command, "-CAfile", authority, "-purpose", "any", "-no_check_time", "-out", os.devnull], environment(0))
    except BuildError:
        raise BuildError(f"{data}: invalid signature: the file was modified, or signed under another CA") from None
