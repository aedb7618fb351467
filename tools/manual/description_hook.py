"""Give the wheel the README as its description, with links that also work outside the repository.

The repository's address comes from the variables that GitHub Actions sets. Without them, the links stay relative.
"""

import os
import re
from pathlib import Path
from typing import Any, Final

from hatchling.metadata.plugin.interface import MetadataHookInterface

_RELATIVE_LINK: Final = re.compile(r"(?P<picture>!?)\[(?P<text>[^\]]*)\]\((?![a-z]+:|#)(?P<path>[^)]+)\)")


def with_absolute_links(markdown: str, address: str, tag: str) -> str:
    def absolute(link: re.Match[str]) -> str:
        view = "raw" if link["picture"] else "blob"  # the file itself, or the page that shows it
        return f"{link['picture']}[{link['text']}]({address}/{view}/{tag}/{link['path']})"

    return _RELATIVE_LINK.sub(absolute, markdown)


class DescriptionHook(MetadataHookInterface):
    def update(self, metadata: dict[str, Any]) -> None:
        text = Path(self.root, "README.md").read_text(encoding="utf-8")
        server, name = os.environ.get("GITHUB_SERVER_URL"), os.environ.get("GITHUB_REPOSITORY")
        if server and name:
            text = with_absolute_links(text, f"{server}/{name}", f"v{metadata['version']}")
        metadata["readme"] = {"content-type": "text/markdown", "text": text}
