"""Build one part of a release into its folder: ``make release-part``."""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final
from zipfile import ZipFile

from gateway.appliance.image.plan import ARCHITECTURES, BuildError
from tools.releasing import bills, repository
from tools.releasing.commands import run
from tools.releasing.contents import MANUAL, PURE_WHEEL, ROOT, Part, missing_in

REVISION: Final = "revision"  # the file that says from which sources a part was built
_SITE: Final = "gateway/web/site/"


def build_part(part: Part, parts_folder: Path, images: Path, compiled_wheel: Path | None) -> None:
    """Raises BuildError. ``compiled_wheel`` is repaired in place of a build with cibuildwheel."""
    folder = parts_folder.absolute() / part.name
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    revision = repository.revision()
    match part.kind:
        case "python":
            pure = {**os.environ, "HATCH_BUILD_HOOKS_ENABLE": "0"}
            run(sys.executable, "-m", "hatchling", "build", "--directory", folder, env=pure)
            copy_manual(folder / PURE_WHEEL, folder / MANUAL)
        case "wheel" if compiled_wheel is not None:
            _repair_wheel(compiled_wheel.absolute(), folder)
        case "wheel":
            build = f"{part.variant}-manylinux_{ARCHITECTURES[part.architecture]}"
            options = ("--config-file", "tools/cibuildwheel.toml", "--only", build, "--output-dir", folder)
            run(sys.executable, "-m", "cibuildwheel", *options)
        case "deb":
            run("tools/package", part.variant, part.architecture)
            bills.write_for_package(_copy(ROOT / "build/deb" / part.files[0], folder))
        case "container":
            run("tools/container", "build", part.architecture)
            bills.write_for_container(_copy(ROOT / "build/container" / part.files[0], folder))
        case "image":
            for task in ("build", "bundle"):
                run("tools/image", task, part.variant, env={**os.environ, "FOREBAY_IMAGES": str(images.absolute())})
            for name in part.files:
                _copy(images / part.variant / name, folder)
    if missing := missing_in(folder, part.files):
        raise BuildError(f"the part {part.name} lacks {', '.join(missing)}")
    if part.kind in ("python", "wheel"):
        run(sys.executable, "-m", "twine", "check", "--strict", *sorted(set(folder.iterdir()) - {folder / MANUAL}))
    (folder / REVISION).write_text(revision)


def copy_manual(wheel: Path, archive: Path) -> None:
    """Write an archive of the wheel's manual, for the web and for readers without a gateway. Raises BuildError."""
    with ZipFile(wheel) as source, ZipFile(archive, "w") as target:
        if f"{_SITE}index.html" not in source.namelist():
            raise BuildError(f"{wheel.name} lacks the manual")
        for entry in source.infolist():
            if entry.filename.startswith(_SITE):
                content = source.read(entry)
                entry.filename = entry.filename.removeprefix(_SITE)
                target.writestr(entry, content)


def _copy(file: Path, folder: Path) -> Path:
    return Path(shutil.copyfile(file, folder / file.name))


def _repair_wheel(wheel: Path, folder: Path) -> None:
    """Give a wheel of this machine a manylinux tag, and try it as cibuildwheel would."""
    with_patchelf = {**os.environ, "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    run(sys.executable, "-m", "auditwheel", "repair", "--wheel-dir", folder, wheel, env=with_patchelf)
    (repaired,) = folder.glob("*.whl")
    with tempfile.TemporaryDirectory() as name:
        outside = Path(name)
        run(sys.executable, "-m", "venv", outside / "venv")
        programs = outside / "venv/bin"
        env = {key: value for key, value in os.environ.items() if key != "PYTHONPATH"}
        env["PATH"] = str(programs)  # so there is no compiler
        run(programs / "pip", "install", "--quiet", "--only-binary=:all:", repaired, env=env, cwd=outside)
        version = subprocess.check_output([programs / "forebay", "--version"], env=env, cwd=outside, text=True)
        if "compiled" not in version:
            raise BuildError(f"{repaired.name}: expected a compiled core, but it says: {version.strip()}")
        run(programs / "forebay", "demo", env=env, cwd=outside)
