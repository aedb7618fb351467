"""Build one part of a release into its folder, and start what was built: ``make release-part``."""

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

REVISION: Final = "revision"  # the file that says from which sources a part was built, once it has passed
_SITE: Final = "gateway/web/site/"


def build_part(part: Part, parts_folder: Path, images: Path, compiled_wheel: Path | None) -> None:
    """Raises BuildError. ``compiled_wheel`` is repaired in place of a build with cibuildwheel."""
    folder = parts_folder.absolute() / part.name
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    revision = repository.revision()
    env = {**os.environ, "FOREBAY_IMAGES": str(images.absolute())}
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
            run("tools/package", "build", part.variant, part.architecture)
            bills.write_for_package(_copy(ROOT / "build/deb" / part.files[0], folder))
        case "container":
            run("tools/container", "build", part.architecture)
            bills.write_for_container(_copy(ROOT / "build/container" / part.files[0], folder))
        case "image":
            for task in ("build", "bundle"):
                run("tools/image", task, part.variant, env=env)
            for name in part.files:
                _copy(images / part.variant / name, folder)
    if missing := missing_in(folder, part.files):
        raise BuildError(f"the part {part.name} lacks {', '.join(missing)}")
    if part.kind in ("python", "wheel"):
        run(sys.executable, "-m", "twine", "check", "--strict", *sorted(set(folder.iterdir()) - {folder / MANUAL}))
    if part.kind == "python":
        _try_wheel(folder / PURE_WHEEL, "interpreted")
    env.pop("PYTHONPATH", None)  # the checks use the package that make installs
    for arguments in checks_of(part):
        run("make", *arguments, env=env)
    (folder / REVISION).write_text(revision)


def checks_of(part: Part) -> list[tuple[str, ...]]:
    """Return the arguments of each call of make that starts a built part. A wheel is tried as a step of its build."""
    architecture = f"ARCH={part.architecture}"
    match part.kind:
        case "deb":
            return [("package", "TASK=check", f"DEBIAN={part.variant}", architecture)]
        case "container" if part.architecture == "arm64":  # the other tests of a release compile only for x86-64
            return [("container", "TASK=check", architecture), ("container", "TASK=core", architecture)]
        case "container":
            return [("container", "TASK=check", architecture)]
        case "image":
            return [("image", "TASK=check", f"BOARD={part.variant}")]
        case "python" | "wheel":
            return []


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
    _try_wheel(repaired, "compiled")


def _try_wheel(wheel: Path, kind: str) -> None:
    """Install a wheel in a new environment, check the kind of its core, and run the demo."""
    with tempfile.TemporaryDirectory() as name:
        outside = Path(name)
        run(sys.executable, "-m", "venv", outside / "venv")
        programs = outside / "venv/bin"
        env = {key: value for key, value in os.environ.items() if key != "PYTHONPATH"}
        env["PATH"] = str(programs)  # so there is no compiler
        run(programs / "pip", "install", "--quiet", "--only-binary=:all:", wheel, env=env, cwd=outside)
        version = subprocess.check_output([programs / "forebay", "--version"], env=env, cwd=outside, text=True)
        if kind not in version:
            raise BuildError(f"{wheel.name}: expected the {kind} core, but it says: {version.strip()}")
        run(programs / "forebay", "demo", env=env, cwd=outside)
