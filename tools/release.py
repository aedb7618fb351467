"""Build and publish a release. The make targets call this; docs/advanced/release.md describes them.

plan      check the tag, report a newer carried Python, and print the parts as the workflow's job lists
part      build one part into dist/parts, and start it
assemble  join the parts in dist/forebay-VERSION, with signed checksums (the default)
publish   upload that folder
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from gateway.appliance.image.keys import FOLDER_VARIABLE
from gateway.appliance.image.plan import BuildError
from tools.packing import interpreter
from tools.releasing import contents, repository
from tools.releasing.assembly import assemble
from tools.releasing.building import build_part
from tools.releasing.commands import tell
from tools.releasing.contents import ROOT
from tools.releasing.publishing import publish

KEY_VARIABLES: Final = {"CA_CERTIFICATE": "ca.crt", "SIGNER_CERTIFICATE": "signer.crt", "SIGNER_KEY": "signer.key"}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("step", nargs="?", choices=("plan", "part", "assemble", "publish"), default="assemble")
    parser.add_argument("--part", default="", help="the part to build")
    parser.add_argument("--wheel", type=Path, help="repair this compiled wheel instead of running cibuildwheel")
    parser.add_argument("--tag", default=os.environ.get("TAG", ""), help="the git tag, which must match the version")
    parser.add_argument("--partial", action="store_true", help="assemble what there is, and name what is missing")
    parser.add_argument("--output", type=Path, default=ROOT / "dist" / contents.STEM)
    parser.add_argument("--parts", type=Path, default=ROOT / "dist/parts")
    parser.add_argument("--images", type=Path, default=os.environ.get("FOREBAY_IMAGES", "/var/tmp/forebay-image"))
    try:
        with _keys_from_environment():
            _run(parser.parse_args())
    except (BuildError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"release: {error}")


def _run(options: argparse.Namespace) -> None:
    changelog = (ROOT / "CHANGELOG.md").read_text()
    if options.tag:
        repository.check_tag(options.tag, changelog)
    if options.step == "plan":
        for news in interpreter.newer_versions():
            tell(news)
        _print_plan()
    elif options.step == "part":
        parts = {part.name: part for part in contents.parts()}
        if options.part not in parts:
            raise BuildError(f"PART={options.part}: expected one of {', '.join(parts)}")
        build_part(parts[options.part], options.parts, options.images, options.wheel)
    elif options.step == "assemble":
        assemble(options.output, options.parts, options.images, options.partial)
        print(*sorted(path.name for path in options.output.iterdir()), options.output, sep="\n")
    elif options.tag:
        publish(options.output.absolute(), changelog)
    else:
        raise BuildError(f"only a tag is published: set TAG={repository.TAG}")


def _print_plan() -> None:
    """Print NAME=JSON for each job of the workflow, and for the parts that may fail, as $GITHUB_OUTPUT takes it."""
    jobs = {"python": ("python", "wheel"), "debian": ("deb", "container", "image")}
    for job, kinds in jobs.items():
        print(f"{job}={json.dumps([part.name for part in contents.parts() if part.kind in kinds])}")
    print(f"previews={json.dumps([part.name for part in contents.parts() if part.is_preview])}")


@contextmanager
def _keys_from_environment() -> Iterator[None]:
    """Turn the workflow's variables into a temporary signing folder. Build tools do not inherit the variables."""
    values = {name: os.environ.pop(name, "") for name in KEY_VARIABLES}
    if not any(values.values()):
        yield
        return
    with tempfile.TemporaryDirectory() as folder:
        for name, file in KEY_VARIABLES.items():
            if not values[name]:
                raise BuildError(f"{name} is empty: expected the content of {file}; see docs/advanced/release.md")
            Path(folder, file).write_text(values[name].strip() + "\n")
        os.environ[FOLDER_VARIABLE] = folder
        yield


if __name__ == "__main__":
    main()
