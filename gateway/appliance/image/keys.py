"""Create the signing keys on request, and find them for a build.

A gateway takes updates only from the CA of its image, so a build never replaces lost keys by new ones.
The keys are in ``lasting_folder()``. Old builds left theirs beside the images, in a folder that gets cleaned up.
"""

import os
import secrets
import shutil
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from gateway.appliance.image.build_tools import environment, run
from gateway.appliance.image.plan import BuildError
from gateway.appliance.image.signing import Signing, open_signing
from gateway.common.util.fingerprint import fingerprint as fingerprint_of_der

FOLDER_VARIABLE: Final = "FOREBAY_SIGNING"
_DAYS: Final = "7305"  # 20 years
_NEW_KEY: Final = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes")
_SIGNER_EXTENSIONS: Final = (
    "basicConstraints=critical,CA:FALSE\n"
    "keyUsage=critical,digitalSignature\n"
    "subjectKeyIdentifier=hash\n"
    "authorityKeyIdentifier=keyid\n"
)


def lasting_folder() -> Path:
    """Return the default folder of the keys."""
    data_home = os.environ.get("XDG_DATA_HOME") or Path.home() / ".local/share"
    return Path(data_home) / "forebay/signing"


def chosen_folder(option: Path | None) -> Path | None:
    """Return the folder that the user named, by an option or in the environment."""
    variable = os.environ.get(FOLDER_VARIABLE)
    return option or (Path(variable) if variable else None)


def find_signing(option: Path | None, images: Path, tell: Callable[[str], None]) -> Signing:
    """Return the keys for a build whose output goes to ``images``. Raises BuildError if there are none."""
    if folder := chosen_folder(option):
        return open_signing(folder)
    if old := old_signing(images):
        return _carry_over(old, tell)
    if not lasting_folder().exists():
        raise BuildError(
            f"no signing keys in {lasting_folder()}. If you have built images before, restore that folder from your "
            "backup: your gateways refuse updates that are signed with other keys. To create new keys, run "
            "`make keys` or `forebay image keys create`"
        )
    return open_signing(lasting_folder())


def old_signing(images: Path) -> Signing | None:
    """Return the keys that an old build has left beside the images."""
    folder = images / "signing"
    try:
        signing = open_signing(folder)
    except BuildError, PermissionError:
        return None
    if folder.stat().st_uid not in (0, os.geteuid()):  # anybody can create folders in /var/tmp
        raise BuildError(f"{folder}: these keys belong to another user; to use them, set {FOLDER_VARIABLE}={folder}")
    return signing


def _carry_over(old: Signing, tell: Callable[[str], None]) -> Signing:
    """Copy the old keys to the lasting place, and return the copy. The old folder stays, for older checkouts."""
    lasting = Signing(lasting_folder())
    if lasting.authority.exists() and fingerprint(lasting.authority) != fingerprint(old.authority):
        # The gateways that were built in this output folder trust the old CA, so the build must keep using it.
        suffix = fingerprint(old.authority).replace(":", "")[:8].lower()
        other, lasting = lasting, Signing(lasting.folder.with_name(f"signing-{suffix}"))
        tell(
            f"{old.folder} has another CA than {other.folder}, and its keys are used. To keep using them when that "
            f"folder is gone, set {FOLDER_VARIABLE}={lasting.folder}"
        )
    if not lasting.authority.exists():
        with _new_folder(lasting.folder) as copy:
            shutil.copytree(old.folder, copy.folder, dirs_exist_ok=True)
        tell(f"the signing keys in {old.folder} were copied to {lasting.folder}; back up that folder")
    return open_signing(lasting.folder)


def create_signing(folder: Path, authority_key: Path | None = None) -> Signing:
    """Create a CA and a signer in a new folder. With ``authority_key``, the CA's key is written only to that file.

    Raises BuildError.
    """
    if authority_key is not None and authority_key.exists():
        raise BuildError(f"{authority_key}: exists already, and a key is never replaced")
    with _new_folder(folder) as new:
        key = authority_key or new.authority_key
        # The random part tells CAs apart in a gateway's list.
        name = f"/CN=Forebay images authority {secrets.token_hex(4)}"
        command: list[str | Path] = ["openssl", "req", "-x509", *_NEW_KEY, "-days", _DAYS, "-subj", name]
        command += ["-addext", "keyUsage=critical,keyCertSign,cRLSign", "-keyout", key, "-out", new.authority]
        run(command, environment(0))
        _issue_signer(new, key)
    return Signing(folder)


def create_signer(folder: Path, authority: Path, authority_key: Path) -> Signing:
    """Create a signing folder with a new signer of an existing CA, and without the CA's key. Raises BuildError."""
    if not authority_key.is_file():
        raise BuildError(f"{authority_key}: not found: a new signer needs the CA's key; name its file with --ca-key")
    with _new_folder(folder) as new:
        shutil.copyfile(authority, new.authority)
        _issue_signer(new, authority_key)
    return Signing(folder)


def _issue_signer(signing: Signing, authority_key: Path) -> None:
    env, extensions = environment(0), signing.folder / "signer.ext"
    request = run(["openssl", "req", *_NEW_KEY, "-subj", "/CN=Forebay images signer", "-keyout", signing.key], env)
    extensions.write_text(_SIGNER_EXTENSIONS)
    command: list[str | Path] = ["openssl", "x509", "-req", "-days", _DAYS, "-extfile", extensions]
    command += ["-set_serial", f"0x{secrets.token_hex(16)}", "-CA", signing.authority, "-CAkey", authority_key]
    run([*command, "-out", signing.certificate], env, request)
    extensions.unlink()


@contextmanager
def _new_folder(folder: Path) -> Iterator[Signing]:
    """Yield a private temporary folder, which becomes ``folder`` once it is complete.

    Raises BuildError and OSError.
    """
    if folder.exists() and any(folder.iterdir()):
        raise BuildError(f"{folder}: is not empty, and keys are never replaced")
    folder.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=folder.parent) as parent:
        unfinished = Path(parent, folder.name)
        unfinished.mkdir(mode=0o700)
        yield Signing(unfinished)
        unfinished.rename(folder)


def fingerprint(certificate: Path) -> str:
    """Return the SHA-256 fingerprint of a file's first certificate, as openssl prints it. Raises BuildError."""
    return fingerprint_of_der(run(["openssl", "x509", "-in", certificate, "-outform", "DER"], environment(0)))
