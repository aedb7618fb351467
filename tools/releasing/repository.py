"""What a release takes from git and from the environment: its commit, its tag, its notes and its addresses."""

import hashlib
import os
import re
import subprocess
from typing import Final

from gateway import __version__
from gateway.appliance.image.plan import BuildError
from tools.releasing.contents import ROOT

TAG: Final = f"v{__version__}"


def revision() -> str:
    """Identify the sources: the commit, and a hash of any uncommitted changes. File times differ between jobs."""
    commit = subprocess.run(["git", "rev-parse", "HEAD"], cwd=ROOT, capture_output=True, text=True, check=False)
    if commit.returncode:
        return "unknown"
    changes = subprocess.run(["git", "diff", "HEAD"], cwd=ROOT, capture_output=True, check=True).stdout
    return commit.stdout.strip() + (f"+{hashlib.sha256(changes).hexdigest()[:8]}" if changes else "")


def check_tag(tag: str, changelog: str) -> None:
    """Raise BuildError unless this tag may be released."""
    if tag != TAG:
        raise BuildError(f"the tag is {tag}, but gateway/__init__.py has the version {__version__}: expected {TAG}")
    notes(changelog)


def notes(changelog: str) -> str:
    """Return this version's section of the changelog. Raises BuildError."""
    section = re.search(rf"^## {re.escape(__version__)}\n(.*?)(?=^## |\Z)", changelog, re.MULTILINE | re.DOTALL)
    if section is None or not section[1].strip():
        raise BuildError(f"CHANGELOG.md: expected the heading '## {__version__}', without '(unreleased)', and notes")
    return re.sub(r"\]\((?!https?://)", f"]({address()}/blob/{TAG}/", section[1].strip()) + "\n"


def address() -> str:
    """Return the repository's web address, from the variables that GitHub Actions sets; "" without them."""
    server, name = os.environ.get("GITHUB_SERVER_URL"), os.environ.get("GITHUB_REPOSITORY")
    return f"{server}/{name}" if server and name else ""


def download_url(file: str) -> str:
    return f"{address()}/releases/download/{TAG}/{file}"


def container_name() -> str:
    """Return the published container's name with its version; "" if no registry is set."""
    registry, name = os.environ.get("CONTAINER_REGISTRY"), os.environ.get("GITHUB_REPOSITORY")
    return f"{registry}/{name.lower()}:{__version__}" if registry and name else ""
