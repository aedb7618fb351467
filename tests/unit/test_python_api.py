"""Check that the Python API page and the modules' ``__all__`` agree."""

import importlib
import re

from tests.support.process.harness import REPO


def test_python_api_page_lists_exactly_the_exported_names() -> None:
    page = (REPO / "docs/reference/python-api.md").read_text()
    documented: dict[str, set[str]] = {}
    for module, names in re.findall(r"(?m)^\| `(\w+\.[\w.]+)` \|(.*?)\|", page):
        documented.setdefault(module, set()).update(re.findall(r"\w+", names))
    modules = [
        ".".join(path.relative_to(REPO).with_suffix("").parts).removesuffix(".__init__")
        for package in ("sparkplug", "gateway/client", "gateway/consumer", "gateway/link", "gateway/mqtt")
        for path in (REPO / package).rglob("*.py")
        if "\n__all__" in path.read_text()
    ]
    assert documented
    assert documented == {module: set(importlib.import_module(module).__all__) for module in modules}
