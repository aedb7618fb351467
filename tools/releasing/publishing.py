"""Publish a complete release folder: the container to its registry, and the files to GitHub. ``make publish``."""

import tempfile
from pathlib import Path

from gateway import __version__
from gateway.appliance.image.keys import fingerprint
from gateway.appliance.image.plan import BuildError
from gateway.appliance.image.signing import check
from tools.releasing import contents, repository
from tools.releasing.commands import run


def publish(folder: Path, changelog: str) -> None:
    """Raises BuildError. The release on GitHub comes last, because it cannot be repeated."""
    require_complete(folder)
    container = repository.container_name()
    if not container:
        raise BuildError("set CONTAINER_REGISTRY and GITHUB_REPOSITORY, which name the container")
    notes = release_notes(folder, changelog, container)
    archives = [folder / part.files[0] for part in contents.parts() if part.kind == "container"]
    run("tools/container", "push", f"docker://{container}", *archives)
    with tempfile.NamedTemporaryFile("w") as file:
        file.write(notes)
        file.flush()
        options = ("--verify-tag", "--title", f"Forebay {__version__}", "--notes-file", file.name)
        run("gh", "release", "create", repository.TAG, *options, *sorted(folder.iterdir()))


def release_notes(folder: Path, changelog: str, container: str) -> str:
    """Return the text of the release's page, in Markdown. Raises BuildError."""
    paragraphs = [
        f"**The preview image `{part.variant}` is missing from this release,** because it could not be built or has "
        "failed its check. Gateways with that image get no update from this release."
        for part in contents.absent_previews(folder)
    ]
    paragraphs += [
        repository.notes(changelog).strip(),
        f"The container is `{container}`.",
        f"The SHA-256 fingerprint of `{contents.AUTHORITY}` is `{fingerprint(folder / contents.AUTHORITY)}`.",
    ]
    return "\n\n".join(paragraphs) + "\n"


def require_complete(folder: Path) -> None:
    """Raise BuildError unless the folder has every expected file, unchanged since it was signed."""
    if missing := contents.missing_in(folder, contents.expected_files(folder)):
        raise BuildError(f"{folder} lacks {', '.join(missing)}")
    check(folder / contents.SUMS, folder / contents.SIGNATURE, folder / contents.AUTHORITY)
    run("sha256sum", "--check", "--quiet", contents.SUMS, cwd=folder)
