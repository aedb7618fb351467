"""The server behind fork_server.py: import the program, then fork once for each request on standard input."""

import asyncio
import atexit
import contextlib
import gc
import importlib
import json
import os
import runpy
import select
import signal
import socket
import subprocess
import sys
import threading

BROKERS = ("gateway.broker.server.broker", "gateway.server.broker")  # the second is that of 0.2.0 to 0.4.0
DIAGNOSIS = ("gateway.manage.doctor.doctor", "gateway.manage.doctor.health")  # status and doctor import them late
WEB = "gateway.web.main"
WEB_AT_FIRST_USE = ("gateway.web.page_routes", "gateway.web.forms.routes", "gateway.web.metrics")
# The programs that try out a PLC or a database, each with the costliest module that it imports late.
PROBES = {"gateway.connectors.inputs": "asyncua", "gateway.connectors.outputs": "psycopg"}
STAND_IN = os.path.join(os.path.dirname(__file__), "stand_in.py")
PIDFD = os.path.join(os.path.dirname(__file__), "pidfd.py")  # this script may run without the tests on its path
REQUEST_BYTES_MAX = 1 << 18
real_execve = os.execve


class Exec(BaseException):
    """Unwinds the command. Its arguments are the broker's command line and environment."""


def requests():
    """Yield the channel, each request and its file descriptors."""
    with socket.socket(fileno=os.dup(0)) as channel:
        while True:
            request, descriptors, _, _ = socket.recv_fds(channel, REQUEST_BYTES_MAX, 5)
            if not request:
                return
            yield channel, json.loads(request), descriptors
            for descriptor in descriptors:
                os.close(descriptor)


def serve_tests() -> tuple[dict, list[int]]:
    """Return the request and its descriptors, in each new process."""
    for channel, request, descriptors in requests():
        if not (between := os.fork()):
            if not (pid := os.fork()):
                return request, descriptors
            channel.send(b"%d" % pid)
            os._exit(0)  # so that the test process adopts the new one
        os.waitpid(between, 0)
        channel.send(b".")
    os._exit(0)


def serve_stand_ins() -> tuple[dict, list[int]]:
    """Like ``serve_tests``, for stand_in.py. Each program is imported at its first request."""
    for channel, request, (*descriptors, link) in requests():
        with contextlib.suppress(ChildProcessError):
            while os.waitpid(-1, os.WNOHANG)[0]:
                pass
        preload(module_of(request["words"]))
        if not os.fork():
            channel.close()
            os.setpgrp()
            if not (pid := os.fork()):
                os.close(link)
                os.umask(request["umask"])
                return request, descriptors
            for descriptor in (0, *descriptors):  # the channel must end with the server, and a stream with the program
                os.close(descriptor)
            supervise(pid, socket.socket(fileno=link))
            os._exit(0)
    os._exit(0)


def supervise(pid: int, stand_in: socket.socket) -> None:
    """Give a process the signals of its stand-in, and the stand-in its exit code."""
    ended = runpy.run_path(PIDFD)["pidfd_open"](pid)
    with contextlib.suppress(ConnectionError):
        stand_in.send(b"started")
        while ended not in select.select([stand_in, ended], [], [])[0]:
            number = stand_in.recv(32)
            if not number:
                break
            os.kill(pid, int(number))
    os.kill(pid, signal.SIGKILL)  # it still runs if its stand-in was killed
    exit_code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    with contextlib.suppress(ConnectionError):
        stand_in.send(b"%d" % exit_code)
        while stand_in.recv(32):  # leaving a late signal unread would reset the connection
            pass


def module_of(words: list[str]) -> str:
    return words[words.index("-m") + 1] if words[0] == sys.executable and "-m" in words else ""


def use_stand_ins(channel: int) -> None:
    """Let the server behind ``channel`` fork the web process and the probes that this process starts."""
    os.set_inheritable(channel, False)
    stand_in = [sys.executable, "-I", "-S", STAND_IN, str(channel)]
    real_start, real_run = asyncio.create_subprocess_exec, subprocess.run

    def start(*words, **options):
        if module_of(words) == WEB:
            return real_start(*stand_in, *words, **options | {"pass_fds": [channel]})
        return real_start(*words, **options)

    def run_to_end(words, **options):
        if module_of(words) in PROBES:
            return real_run([*stand_in, *words], pass_fds=[channel], **options)
        return real_run(words, **options)

    def start_child(words, descriptors):
        if module_of(words) == WEB:
            return real_start_child([*stand_in, *words], [channel])
        return real_start_child(words, descriptors)

    asyncio.create_subprocess_exec, subprocess.run = start, run_to_end
    child_process = sys.modules.get("gateway.common.system.child_process")
    if real_start_child := getattr(child_process, "start_process", None):  # the releases call asyncio themselves
        child_process.start_process = start_child


def become(request: dict, descriptors: list[int]) -> None:
    *streams, children_channel = descriptors
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    use_stand_ins(children_channel)
    words, env = request["words"], request["env"]
    sys.path[:0] = request["first_path"]
    os.chdir(request["folder"])
    os.execve = execve
    while True:
        try:
            return run(words, env)
        except Exec as replaced:
            words, env = replaced.args
            os.execve = real_execve


def execve(path: str, words: list[str], env: dict[str, str]) -> None:
    """Continue in this interpreter when ``forebay run`` replaces itself by the broker."""
    if any(words[-3:-1] == ["-m", broker] for broker in BROKERS):
        raise Exec(words, env)
    real_execve(path, words, env)


def run(words: list[str], env: dict[str, str]) -> None:
    sys.orig_argv = words
    module, *sys.argv[1:] = words[words.index("-m") + 1 :]
    os.environ.clear()
    os.environ.update(env)
    if module in (*BROKERS, WEB):
        del sys.modules[module]  # it runs again, as __main__
    sys.modules.pop(f"{module}.__main__", None)
    runpy.run_module(module, run_name="__main__", alter_sys=True)


def leave(exit_code: int) -> None:
    """End as Python does, but free no modules: that would copy all their pages, which costs more than most commands."""
    threading._shutdown()
    atexit._run_exitfuncs()
    with contextlib.suppress(OSError, ValueError):  # Python's own exit reports it
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(exit_code)


def preload(program: str) -> None:
    gc.disable()
    if program == WEB:
        importlib.import_module(WEB)
        for module in WEB_AT_FIRST_USE:
            with contextlib.suppress(ModuleNotFoundError):
                importlib.import_module(module)
    elif program in PROBES:
        importlib.import_module(f"{program}.__main__")
        importlib.import_module(PROBES[program])
    else:
        import_gateway(program)
    gc.freeze()  # otherwise each process copies the pages of these objects when it collects
    gc.enable()


def import_gateway(program: str) -> None:
    """Import what ``broker``, ``run`` or any other ``command`` needs, in the code under test or in a release."""
    if program != "broker":
        importlib.import_module("gateway.cli.main")
        parse_an_option()
    for broker in BROKERS:
        with contextlib.suppress(ModuleNotFoundError):
            importlib.import_module(broker)
            break
    if program == "command" and "gateway.cli.tree" in sys.modules:  # without it, all are imported already
        for source in sys.modules["gateway.cli.tree"].SOURCES.values():
            importlib.import_module(f"gateway.cli.{source.partition(':')[0]}")
        for module in DIAGNOSIS:
            with contextlib.suppress(ModuleNotFoundError):
                importlib.import_module(module)


def parse_an_option() -> None:
    """Typer imports pydantic at its first option, which takes longer than most commands."""
    import typer

    def nothing(number: int = 0) -> None:
        pass

    app = typer.Typer(add_completion=False)
    app.command()(nothing)
    app(["--number", "1"], standalone_mode=False)


def main(program: str) -> None:
    if program == "children":
        request, descriptors = serve_stand_ins()
    else:
        preload(program)
        request, descriptors = serve_tests()
    try:
        become(request, descriptors)
    except SystemExit as end:
        if isinstance(end.code, int | None):
            leave(end.code or 0)
        raise
    leave(0)


if __name__ == "__main__":
    main(sys.argv[1])
