"""Build the OPC UA servers into the tests' cache, once for each version of their sources."""

import fcntl
import functools
import json
import os
import shutil
import subprocess
import tempfile
import zlib
from pathlib import Path
from typing import NamedTuple

from tests.support.peers import maven, toolchains
from tests.support.peers.cache import CACHE
from tests.support.peers.go import UNOPTIMISED, go
from tests.support.process.harness import REPO

HERE = Path(__file__).parent
GOPCUA = "github.com/gopcua/opcua@v0.9.7"
MILO_POM, MILO_CACHE = HERE / "milo/pom.xml", REPO / "build/milo"


class Program(NamedTuple):
    path: str
    missing: str = ""  # why it cannot be built


def _run(folder, *words):
    return subprocess.run(words, cwd=folder, capture_output=True, text=True, check=True).stdout


def _built(name, sources, build, *tools):
    """Return a cached file or folder. ``build(work)`` makes it as ``work / "result"``, with these programs."""
    version = zlib.crc32(b"".join(source.read_bytes() for source in sources))
    target = CACHE / "plc" / f"{name}-{version:08x}"
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
        with (target.parent / f"{name}.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)  # several processes test at once
            if not target.exists():
                if why := toolchains.missing(*tools):
                    return Program("", f"{name} cannot be built: {why}")
                with tempfile.TemporaryDirectory(dir=target.parent) as work:
                    build(Path(work))
                    Path(work, "result").rename(target)
    except OSError as error:
        return Program("", f"{name} cannot be built: {error}")
    except subprocess.CalledProcessError as error:
        return Program("", f"{name} cannot be built: {error.stderr[-3000:]}")
    return Program(str(target))


@functools.cache
def gopcua():
    source = HERE / "opcua_server.go"

    def build(work):
        shutil.copy(source, work)
        go(work, "mod", "init", "plc")
        go(work, "get", GOPCUA)
        go(work, "build", *UNOPTIMISED, "-mod=mod", "-o", "result")

    return _built(f"gopcua-{GOPCUA.rpartition('@')[2]}", [source], build, "go")


@functools.cache
def milo():
    """The path is a class path."""
    if why := maven.missing(MILO_POM, MILO_CACHE, "Eclipse Milo"):
        return Program("", why)
    jars, source = maven.classpath(MILO_POM, MILO_CACHE), HERE / "milo/MiloServer.java"
    compiling = [*toolchains.JAVAC, "-cp", jars, "-d", "result", source]
    classes = _built("milo", [MILO_POM, source], lambda work: _run(work, *compiling), "javac")
    return classes._replace(path=f"{classes.path}{os.pathsep}{jars}")


@functools.cache
def open62541():
    manifest, source = HERE / "open62541/Cargo.toml", HERE / "open62541/server.c"

    def build_library(work):
        shutil.copy(manifest, work)
        packages = json.loads(_run(work, "cargo", "metadata", "--format-version=1"))["packages"]
        crate = next(
            Path(package["manifest_path"]).parent for package in packages if package["name"] == "open62541-sys"
        )
        shutil.copytree(crate / "open62541", work / "source")  # its build writes beside the sources
        unoptimised = ["-DCMAKE_BUILD_TYPE=None", "-DCMAKE_INTERPROCEDURAL_OPTIMIZATION=OFF"]  # builds much faster
        features = ["-DUA_ENABLE_PUBSUB=OFF", "-DUA_ENABLE_PUBSUB_INFORMATIONMODEL=OFF", "-DUA_MULTITHREADING=0"]
        _run(work, "cmake", "-S", "source", "-B", "objects", "-DCMAKE_INSTALL_LIBDIR=lib", *unoptimised, *features)
        _run(work, "cmake", "--build", "objects", "--parallel", "2")
        _run(work, "cmake", "--install", "objects", "--prefix", work / "result")

    library = _built("libopen62541", [manifest], build_library, "cargo", "cmake", "cc")
    if library.missing:
        return library
    flags = [f"-I{library.path}/include", f"-L{library.path}/lib", "-lopen62541", "-lm"]
    compiling = ["cc", toolchains.C_STANDARD, "-o", "result", source, *flags]
    return _built("open62541", [manifest, source], lambda work: _run(work, *compiling), "cc")
