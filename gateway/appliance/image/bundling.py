"""Pack the slot files of a build into a signed update bundle for one board."""

import os
import shlex
import shutil
import tempfile
from pathlib import Path
from typing import Final

from gateway.appliance.image.boot_partition import loader_entry, pi_settings
from gateway.appliance.image.build_tools import environment, run
from gateway.appliance.image.plan import BuildError, ImagePlan
from gateway.appliance.image.signing import Signing
from gateway.appliance.updates.bundle import build_field
from gateway.appliance.updates.update_history import Version
from gateway.appliance.updates.update_sources import SUFFIX, write_index

ROOT: Final = "root.squashfs"
SLOT: Final = "slot"  # folder of a build's output
_ANY: Final = "@"  # stands for the letter of the slot that it will be written to


def make_bundle(plan: ImagePlan, built: Path, version: Version, signing: Signing, out: Path) -> Path:
    """Write ``forebay-VERSION-BOARD.raucb`` and its index to ``out``. Raises BuildError.

    ``built``: the output folder of a build for that board; ``version``: its program and data versions.
    """
    slot = built / SLOT
    if not (slot / ROOT).is_file():
        raise BuildError(f"{slot / ROOT}: not found: run forebay image build --board {plan.board}")
    out.mkdir(parents=True, exist_ok=True)
    bundle = out / f"forebay-{version.version}-{plan.board}{SUFFIX}"
    content = out / f"{bundle.name}.content"
    shutil.rmtree(content, ignore_errors=True)
    boot = content / "boot"
    boot.mkdir(parents=True)
    try:
        os.link(slot / ROOT, content / ROOT)
    except OSError:  # another file system
        shutil.copyfile(slot / ROOT, content / ROOT)
    shutil.copytree(slot, boot, ignore=shutil.ignore_patterns(ROOT), dirs_exist_ok=True)
    if plan.is_gpt:
        (boot / "entry.conf").write_text(loader_entry(plan, version.version, _ANY))
    else:
        (boot / "config.txt").write_text(pi_settings(_ANY))
        (boot / "cmdline.txt").write_text(plan.command_line(_ANY) + "\n")
    (content / "manifest.raucm").write_text(manifest(plan.compatible, version))
    pack(content, bundle, signing)
    shutil.rmtree(content)
    write_index(bundle, plan.compatible, version.version)
    return bundle


def manifest(compatible: str, version: Version) -> str:
    """Return the RAUC manifest."""
    return (
        f"[update]\ncompatible={compatible}\nversion={version.version}\nbuild={build_field(version)}\n\n"
        f"[bundle]\nformat=verity\n\n[image.root]\nfilename={ROOT}\n"
    )


def pack(content: Path, bundle: Path, signing: Signing) -> None:
    """Create and sign the bundle, whose contents are already compressed. Raises BuildError."""
    if shutil.which("rauc") is None:
        raise BuildError("rauc: not found: run apt-get install rauc")
    bundle.unlink(missing_ok=True)
    keys = [f"--cert={signing.certificate}", f"--key={signing.key}"]
    # Every updater expects the folder "boot", but the RAUC of Debian 13 refuses to pack a folder. So RAUC gets only
    # the files at the top, and the mksquashfs that it runs adds the folders.
    with tempfile.TemporaryDirectory(dir=content.absolute().parent) as work:
        top, definitions = Path(work, "top"), Path(work, "folders")
        top.mkdir()
        lines = []
        for path in sorted(content.rglob("*")):
            if path.parent == content and path.is_file():
                os.link(path, top / path.name)
            else:
                lines.append(_pseudo_file(path, content))
        definitions.write_text("".join(lines))
        options = shlex.join(["-noI", "-noD", "-noF", "-noX", "-exit-on-error", "-pf", str(definitions)])
        run(["rauc", *keys, "bundle", f"--mksquashfs-args={options}", top, bundle], environment(0))


def _pseudo_file(path: Path, content: Path) -> str:
    """Return the line with which mksquashfs adds a file or an empty folder."""
    name = path.relative_to(content)
    if path.is_dir():
        return f'"{name}" d 755 0 0\n'
    return f'"{name}" f 644 0 0 cat {shlex.quote(str(path.absolute()))}\n'
