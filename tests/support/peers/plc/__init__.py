"""Servers that stand in for PLCs: node-opcua, Eclipse Milo, open62541, gopcua, libmodbus, Snap7 and cpppo.

Each OPC UA server has a folder Line with the counters v0, v1, ..., which step together. At a step, counter N takes the
logged value plus N * STRIDE. Except for gopcua, a ``plan`` says how the server behaves from its next start:

count, period_ms   the number of counters, and the time between two steps
queue              the longest queue that it grants
operations         the most nodes in one Read or CreateMonitoredItems
channel_ms         the lifetime of a secure channel's token
decoys             namespaces before that of the counters, with the same identifiers and the value -1
source_ahead_ms    the error of the source times
source_frozen_at   one source time for all values
clock_ahead_ms     the error of the server's own clock (only open62541)
"""

import hashlib
import json
import signal
import socket
import ssl
import sys
import time
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from tests.support.peers import toolchains
from tests.support.peers.plc import programs
from tests.support.process.harness import REPO, START_TIMEOUT_S, Server, build_c
from tests.support.process.waiting import wait_for

HERE = Path(__file__).parent
NODE_MODULES = REPO / "tests/system/node/node_modules"
STRIDE = 10**9
SINCE = 1_750_000_000_000  # the source time of node-opcua's constants


class Plc(Server):
    scheme = "opc.tcp"

    def __init__(self, folder):
        super().__init__(folder)
        folder.mkdir(parents=True, exist_ok=True)

    @property
    def address(self):
        return f"{self.scheme}://127.0.0.1:{self.port}"

    def wait_ready(self, timeout=START_TIMEOUT_S):
        def listens():
            assert self.running(), self.log()
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", self.port)) == 0

        wait_for(listens, self.log, timeout)

    def lines(self, name):
        path = self.data_dir / name
        return path.read_text().splitlines() if path.exists() else []

    def steps(self):
        """Return the time and value of each step of the counters."""
        return {int(at): float(value) for value, at in map(str.split, self.lines("steps"))}

    def hold(self):
        """Stop the counters."""
        (self.data_dir / "hold").touch()
        time.sleep(0.1)


class NodeOpcua(Plc):
    """See opcua_server.js for further keys of ``plan``."""

    def __init__(self, folder, count=3, period_ms=200, **plan):
        super().__init__(folder)
        self.plan = {"count": count, "period_ms": period_ms, "since": SINCE, **plan}
        self.env = {"NODE_PATH": str(NODE_MODULES), "HOME": str(folder)}

    @staticmethod
    def missing():
        is_installed = (NODE_MODULES / "node-opcua").exists()
        return toolchains.missing("node") or ("" if is_installed else "node-opcua is not installed")

    def command(self):
        plan = self.plan | {"port": self.port, "folder": str(self.data_dir)}
        quick_start = ["--min-semi-space-size=64", "--max-semi-space-size=64", "--single-threaded-gc"]
        quick_start += ["--initial-old-space-size=512"]
        if plan["count"] * 1000 / plan["period_ms"] < 1000:  # too few values per second to repay the optimiser
            quick_start += ["--no-opt"]
        self._write_keys()
        return ["node", *quick_start, str(HERE / "opcua_server.js"), json.dumps(plan)]

    def _write_keys(self):
        """node-opcua would take seconds to generate them."""
        for store in ("pki", "users"):
            file = self.data_dir / store / "own/private/private_key.pem"
            if not file.exists():
                file.parent.mkdir(parents=True, exist_ok=True)
                key = rsa.generate_private_key(65537, 2048)
                file.touch(0o600)
                file.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))

    def trust_rejected(self):
        """Trust the client certificates that it has rejected, as its operator would."""
        done = self.data_dir / "trusted"
        done.unlink(missing_ok=True)
        self.process.send_signal(signal.SIGHUP)
        wait_for(done.exists, self.log)

    def fingerprint(self):
        pem = (self.data_dir / "pki/own/certs/certificate.pem").read_text()
        return hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem.strip())).hexdigest()


class _PlanInArguments(Plc):
    def __init__(self, folder, count=3, period_ms=200, **plan):
        super().__init__(folder)
        self.plan = {"count": count, "period_ms": period_ms, **plan}

    def arguments(self):
        return [f"{key}={value}" for key, value in (self.plan | {"port": self.port, "folder": self.data_dir}).items()]


class Milo(_PlanInArguments):
    @staticmethod
    def missing():
        return programs.milo().missing

    def command(self):
        quick_start = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m"]
        return ["java", *quick_start, "-cp", programs.milo().path, "MiloServer", *self.arguments()]

    def fingerprint(self):
        return hashlib.sha256((self.data_dir / "certificate.der").read_bytes()).hexdigest()


class Open62541(_PlanInArguments):
    @staticmethod
    def missing():
        return programs.open62541().missing

    def command(self):
        return [programs.open62541().path, *self.arguments()]


class Gopcua(Plc):
    """It has one counter, and no queue."""

    @staticmethod
    def missing():
        return programs.gopcua().missing

    def command(self):
        return [programs.gopcua().path, str(self.port), str(self.data_dir)]


class Libmodbus(Plc):
    scheme = "modbus"

    @staticmethod
    def missing():
        is_installed = Path("/usr/include/modbus/modbus.h").exists()
        return toolchains.missing("cc") or ("" if is_installed else "libmodbus-dev is not installed")

    def command(self):
        program = self.data_dir / "server"
        if not program.exists():
            build_c(HERE / "modbus_server.c", program, "-lmodbus")
        return [str(program), str(self.port), str(self.data_dir)]

    def delay(self, ms):
        (self.data_dir / "delay").write_text(str(ms))


class LibmodbusRtu(Libmodbus):
    """On a pseudo-terminal. A restart gives a new one under the same name, like a replugged adapter."""

    @property
    def address(self):
        return f"modbus-rtu://{self.data_dir / 'tty'}"

    def command(self):
        (self.data_dir / "tty").unlink(missing_ok=True)
        program, _, folder = super().command()
        return [program, "rtu", folder]

    def wait_ready(self, timeout=START_TIMEOUT_S):
        wait_for((self.data_dir / "tty").exists, "the pseudo-terminal exists", timeout)


class Snap7(Plc):
    """The original C++ Snap7 server. ``areas`` has the bytes of "I", "Q", "M" and of blocks such as "DB1"."""

    scheme = "s7"
    LIBRARY = REPO / "build/peers/snap7/snap7/lib/libsnap7.so"

    def __init__(self, folder, areas):
        super().__init__(folder)
        self.areas = areas

    @classmethod
    def missing(cls):
        return "" if cls.LIBRARY.exists() else "Snap7 is not installed: make test-slow does that"

    def command(self):
        areas = [f"{name}={data.hex()}" for name, data in self.areas.items()]
        return [sys.executable, str(HERE / "s7_server.py"), str(self.LIBRARY), str(self.port), *areas]

    def switch_mode(self):
        """Switch the CPU from RUN to STOP, or back."""
        self.process.send_signal(signal.SIGUSR1)


class Cpppo(Plc):
    """cpppo's simulator of a Logix controller, with tags such as ``Level=REAL[10]``. They are 0 after each start."""

    scheme = "enip"
    FOLDER = REPO / "build/peers/cpppo"

    def __init__(self, folder, *tags):
        super().__init__(folder)
        self.tags = tags
        self.env = {"PYTHONPATH": str(self.FOLDER)}

    @classmethod
    def missing(cls):
        return "" if (cls.FOLDER / "cpppo").exists() else "cpppo is not installed: make test-slow does that"

    def command(self):
        listen = ["--address", f"127.0.0.1:{self.port}", "--no-udp", "--no-config"]
        return [sys.executable, "-m", "cpppo.server.enip", *listen, *self.tags]

    def write(self, tag, value):
        """Set a tag, or the elements from one on, as the controller's program would."""
        import pylogix

        with pylogix.PLC("127.0.0.1", timeout=60, port=self.port) as plc:
            assert plc.Write(tag, value).Status == "Success"
