"""Read TBMQ settings from KEY=value lines, the service's YAML file, a Compose file or a ConfigMap."""

import re
from collections.abc import Iterator
from typing import Final

import yaml

from gateway.broker.imports.table import FileSetting, ImportFileError, plain
from gateway.common.settings.kinds import quoted

_DEPTH: Final = 30  # the deepest nesting that is read
_MOST: Final = 20_000  # settings in one file
_LINE: Final = re.compile(r"(?:export\s+)?([A-Za-z_][A-Za-z0-9_.-]*)\s*=\s*(.*)")
_NO_BREAK: Final = re.compile(r"^[ \u00a0]*[\w.-]+:[ \u00a0]*", re.MULTILINE)  # YAML that was pasted from a web page
_NAME: Final = re.compile(r"[A-Z][A-Z0-9_]+")
_SPRING: Final = re.compile(r"\$\{([A-Za-z_][A-Za-z0-9_.-]*)(?::(.*))?\}", re.DOTALL)
_SHELL: Final = re.compile(r"\$\{[A-Za-z_][A-Za-z0-9_]*(?::?-(.*))?\}|\$[A-Za-z_][A-Za-z0-9_]*", re.DOTALL)


def read(text: str) -> list[FileSetting]:
    """Return the settings in ``text``, named by environment variable where they have one. Raises ImportFileError."""
    text = _NO_BREAK.sub(lambda match: match[0].replace("\u00a0", " "), text)
    for line in text.splitlines():
        if line.strip() and not line.lstrip().startswith("#"):
            return list(_lines(text) if _LINE.fullmatch(line.strip()) else _documents(text))
    return []


def _lines(text: str) -> Iterator[FileSetting]:
    for number, line in enumerate(text.splitlines(), 1):
        line = line.strip()
        if not line or line.startswith("#"):
            continue
        match = _LINE.fullmatch(line)
        if match is None:
            raise ImportFileError(f"line {number}: {quoted(line[:40])}: expected KEY=value")
        name, value = match.group(1, 2)
        yield FileSetting(name, _resolved_value(_unquoted(value)), number)


def _unquoted(value: str) -> str:
    if value[:1] in ('"', "'"):
        end = value.find(value[0], 1)
        if end > 0:
            return value[1:end]
    return re.sub(r"(?:^|\s+)#.*", "", value)


def _resolved_value(value: str) -> str | None:
    """Return a variable's value. For a reference to another variable, return its default or None."""
    match = _SHELL.fullmatch(value)
    return match[1] if match else value


def _documents(text: str) -> Iterator[FileSetting]:
    try:
        documents = list(yaml.compose_all(text, Loader=yaml.SafeLoader))
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        line = mark.line + 1 if mark else 1
        raise ImportFileError(f"line {line}: expected YAML or KEY=value lines: {error.problem}") from None
    except yaml.YAMLError as error:
        raise ImportFileError(f"expected YAML or KEY=value lines: {str(error).partition(chr(10))[0]}") from None
    except RecursionError:
        raise ImportFileError(f"expected YAML or KEY=value lines of at most {_DEPTH} levels") from None
    count = 0
    for root in documents:
        if isinstance(root, yaml.ScalarNode):
            if not root.value:
                continue
            raise ImportFileError(f"line 1: {quoted(root.value[:40])}: expected YAML or KEY=value lines")
        deploys = isinstance(root, yaml.MappingNode) and {"services", "kind"} & {k.value for k, _ in root.value}
        for given in _walk(root, "", 0):
            count += 1
            if count > _MOST:
                raise ImportFileError(f"line {given.line}: expected at most {_MOST} settings")
            # of a deployment only the environment: images, ports and volumes are not the broker's
            if not deploys or _NAME.fullmatch(given.name):
                yield given


def _walk(node: yaml.Node, path: str, depth: int) -> Iterator[FileSetting]:
    if depth > _DEPTH:
        raise ImportFileError(f"line {node.start_mark.line + 1}: {plain(path)}: expected at most {_DEPTH} levels")
    if isinstance(node, yaml.MappingNode):
        pairs: list[tuple[yaml.Node, yaml.Node]] = sorted(node.value, key=lambda pair: pair[0].value != "<<")
        for key, value in pairs:
            name = str(key.value) if isinstance(key, yaml.ScalarNode) else "?"
            if name == "<<":
                merged = value.value if isinstance(value, yaml.SequenceNode) else [value]
                for part in reversed(merged):
                    yield from _walk(part, path, depth + 1)
            else:
                yield from _walk(value, f"{path}.{name}" if path else name, depth + 1)
    elif isinstance(node, yaml.SequenceNode):
        for number, item in enumerate(node.value):
            yield from _item(item, f"{path}.{number}", depth)
    elif isinstance(node, yaml.ScalarNode):
        yield _scalar(node, path)


def _item(item: yaml.Node, path: str, depth: int) -> Iterator[FileSetting]:
    """Read a list item: KEY=value, a table with name and value, or a nested structure."""
    line = item.start_mark.line + 1
    if isinstance(item, yaml.ScalarNode) and (match := _LINE.fullmatch(item.value.strip())):
        yield FileSetting(match[1], _resolved_value(match[2]), line)
        return
    if isinstance(item, yaml.MappingNode):
        table = {key.value: value for key, value in item.value if isinstance(key, yaml.ScalarNode)}
        name = table.get("name")
        if isinstance(name, yaml.ScalarNode) and _NAME.fullmatch(name.value) and table.keys() - {"name"}:
            value = table.get("value")
            yield FileSetting(
                name.value, _resolved_value(value.value) if isinstance(value, yaml.ScalarNode) else None, line
            )
            return
    yield from _walk(item, path, depth + 1)


def _scalar(node: yaml.ScalarNode, path: str) -> FileSetting:
    """Read ``KEY: value``, where the key is a variable or a YAML setting, optionally with ${VARIABLE:default}."""
    text, line = str(node.value), node.start_mark.line + 1
    last = path.rpartition(".")[2]
    if _NAME.fullmatch(last):
        return FileSetting(last, _resolved_value(text), line)
    name = path
    value: str | None = text
    while value is not None and (match := _SPRING.fullmatch(value)):
        variable, value = match.group(1, 2)  # the default may be such an expression again
        if name == path:
            name = variable
    return FileSetting(name, value, line)
