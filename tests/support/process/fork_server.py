"""Start ``python -m gateway`` and the broker by forking a process that has already imported them.

Imports take most of the time of a command or a start, and the tests make thousands of them. Inside ``forking()``,
``subprocess.Popen`` forks these programs wherever that gives the same result as a new interpreter. The process is
the caller's own child, with its own arguments, environment, folder and standard streams.

It differs in its memory figures, its command line in /proc and its hash seed, which does not change at a restart.
A command other than ``run`` also finds the modules of all commands imported.
Its web process and its probes of PLCs and databases are forked too, each behind a stand_in.py, which is its child.
They find each other's modules imported, and have the resource limits of the test.
Tests that depend on those carry the marker ``no_fork``.
"""

import atexit
import contextlib
import ctypes
import functools
import inspect
import json
import os
import re
import socket
import subprocess
import sys
import sysconfig
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final
from unittest import mock

from tests.support.process.forked import PROBES

SCRIPT: Final = Path(__file__).with_name("forked.py")
REPO: Final = str(SCRIPT.resolve().parents[3])
USUAL_PATHS: Final = tuple(sys.path)
BROKER: Final = "gateway.broker.server.broker"
PROGRAMS: Final = ("gateway", BROKER, *PROBES)
READ_AT_START: Final = ("PYTHON", "MALLOC_", "LANG", "LC_", "TZ")  # by the interpreter or libc
SPECIAL: Final = ("executable", "preexec_fn", "pass_fds", "shell", "start_new_session", "uid", "gid", "gids")
SERVERS_MAX: Final = 20
PR_SET_CHILD_SUBREAPER: Final = 36

_execute_child: Final = subprocess.Popen._execute_child
_signature: Final = inspect.signature(_execute_child)
_servers: dict[str, tuple[subprocess.Popen[bytes], socket.socket]] = {}
_lock: Final = threading.RLock()


def forking() -> contextlib.AbstractContextManager[object]:
    return mock.patch.object(subprocess.Popen, "_execute_child", _fork_or_execute)


def not_forking() -> contextlib.AbstractContextManager[object]:
    """Like the marker ``no_fork``, for a fixture that tests without the marker share."""
    return mock.patch.object(subprocess.Popen, "_execute_child", _execute_child)


def is_forked(pid: int) -> bool:
    return bytes(SCRIPT) in Path(f"/proc/{pid}/cmdline").read_bytes()


def _fork_or_execute(process: subprocess.Popen[Any], *arguments: Any) -> None:
    given = _signature.bind(process, *arguments).arguments
    pid = _fork(given)
    if not pid:
        return _execute_child(process, *arguments)
    process.pid, process._child_created = pid, True
    process._close_pipe_fds(*(given[end] for end in "p2cread p2cwrite c2pread c2pwrite errread errwrite".split()))


def _fork(given: dict[str, Any]) -> int:
    """Return the new process's id, or 0 if it needs a new interpreter."""
    words = list(map(os.fsdecode, given["args"])) if isinstance(given["args"], list | tuple) else []
    rest = words[2:] if words[1:2] == ["-P"] else words[1:]
    if words[:1] != [sys.executable] or len(rest) < 2 or rest[0] != "-m" or rest[1] not in PROGRAMS:
        return 0
    if any(given[name] for name in SPECIAL) or (given["umask"], given["process_group"]) != (-1, -1):
        return 0
    env = {name: os.fsdecode(value) for name, value in (os.environ if given["env"] is None else given["env"]).items()}
    folder = Path(given["cwd"] or ".").absolute()
    first_path = [] if words[1] == "-P" or env.get("PYTHONSAFEPATH") else [str(folder)]
    streams = [fd if given[end] == -1 else given[end] for fd, end in enumerate(("p2cread", "c2pwrite", "errwrite"))]
    if (
        "LD_PRELOAD" in env
        or not folder.is_dir()
        or any(map(os.isatty, streams))
        or any(Path(path, "gateway/__init__.py").exists() for path in first_path)
        or any(_changes_start(Path(path)) for path in env.get("PYTHONPATH", "").split(os.pathsep) if path)
        or _namespaces("thread-self") != _HOME
        or not _can_adopt()
    ):
        return 0
    request = json.dumps({"words": words, "env": env, "folder": str(folder), "first_path": first_path}).encode()
    with _lock, _adopting():
        children_channel = _server("children", _server_env(env))
        channel = _server(_program(rest[1:]), _server_env(env))
        try:
            socket.send_fds(channel, [request], [*streams, children_channel.fileno()])
            pid = int(channel.recv(32) or 0)
            channel.recv(1)  # the process in between has ended
        except ConnectionError:
            return 0  # an import has failed, which a new interpreter will report
        except BaseException:
            _stop_all()  # its answer would be taken for that of the next request
            raise
    return pid


def _program(words: list[str]) -> str:
    """Name what forked.py must import for this module and its arguments."""
    if words[0] == BROKER:
        return "broker"
    if words[0] in PROBES:
        return words[0]
    return "run" if words[1:2] == ["run"] else "command"


def _server_env(env: dict[str, str]) -> dict[str, str]:
    """Return the variables that a server must start with. Those with the same effect are spelt alike, to share one."""
    result = {name: value for name, value in env.items() if name.startswith(READ_AT_START)}
    if not result.get("PYTHONDONTWRITEBYTECODE"):
        result.pop("PYTHONDONTWRITEBYTECODE", None)
    paths = [path for path in result.get("PYTHONPATH", "").split(os.pathsep) if path]
    roots = [path for path in [*paths, sysconfig.get_path("purelib")] if Path(path, "gateway/__init__.py").exists()]
    if roots and set(paths) <= {roots[0], REPO, *USUAL_PATHS}:
        result["PYTHONPATH"] = os.pathsep.join([roots[0], REPO])
    return result


def _changes_start(path: Path) -> bool:
    return not path.is_absolute() or (path / "sitecustomize.py").exists()


def _namespaces(process: str) -> list[str]:
    return [os.readlink(f"/proc/{process}/ns/{kind}") for kind in ("net", "mnt")]


_HOME: Final = _namespaces("self")


def _inherited() -> list[object]:
    status = Path("/proc/thread-self/status").read_text()
    attributes = re.findall(r"^(?:Umask|Uid|Gid|SigIgn|SigBlk|Cpus_allowed):.*", status, re.MULTILINE)
    return [attributes, Path("/proc/self/limits").read_text(), os.getpriority(os.PRIO_PROCESS, 0)]


def _server(program: str, env: dict[str, str]) -> socket.socket:
    """Return the channel to the server for this program and environment, which is started if necessary."""
    key = repr((program, sorted(env.items()), _inherited()))
    if key in _servers:
        _servers[key] = _servers.pop(key)  # the least recently used one stays first
    else:
        if len(_servers) == SERVERS_MAX:
            _stop(next(iter(_servers)))
        ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with theirs:
            # Python remembers whether its streams can seek, so they must be of a kind that cannot.
            line, pipe = [sys.executable, "-P", SCRIPT, program], subprocess.PIPE
            _servers[key] = subprocess.Popen(line, env=env, stdin=theirs, stdout=pipe, stderr=pipe), ours
    return _servers[key][1]


def _stop(key: str) -> None:
    process, channel = _servers.pop(key)
    with process, channel:
        process.kill()


@atexit.register
def _stop_all() -> None:
    for key in list(_servers):
        _stop(key)


@functools.cache
def _can_adopt() -> bool:
    """qemu-user refuses the call of ``_adopting``."""
    return bool(ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0) == 0)


@contextlib.contextmanager
def _adopting() -> Iterator[None]:
    """Become the parent of the descendants that lose theirs meanwhile."""
    prctl = ctypes.CDLL(None).prctl
    prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    try:
        yield
    finally:
        prctl(PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)
