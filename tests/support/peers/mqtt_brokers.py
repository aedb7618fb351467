"""Other makers' MQTT brokers, with their default limits. Each is fetched when a test first starts it."""

import fcntl
import subprocess
from pathlib import Path

from tests.support.peers import maven
from tests.support.peers.cache import CACHE
from tests.support.peers.engines import NatsServer, nats_binary
from tests.support.peers.required import require
from tests.support.process.harness import Mosquitto, Server

HIVEMQ = Path(__file__).with_name("hivemq")
AEDES = "aedes@1.2.0"  # it lacks MQTT 5, unlike version 2, and so tests the fallback to 3.1.1


class HiveMq(Server):
    def command(self):
        pom, cache = HIVEMQ / "pom.xml", CACHE / "hivemq"
        require(missing=maven.missing(pom, cache, "HiveMQ"))
        for name in ("data", "extensions"):
            (self.data_dir / name).mkdir(parents=True, exist_ok=True)
        (self.data_dir / "config.xml").write_text(
            f"""<hivemq>
              <listeners>
                <tcp-listener><port>{self.port}</port><bind-address>127.0.0.1</bind-address></tcp-listener>
              </listeners>
              <anonymous-usage-statistics><enabled>false</enabled></anonymous-usage-statistics>
            </hivemq>"""
        )
        jars = maven.classpath(pom, cache)
        return ["java", *maven.QUICK_START, "-cp", jars, str(HIVEMQ / "Run.java"), str(self.data_dir)]

    def wait_ready(self, timeout=240):
        super().wait_ready(timeout)


class Aedes(Server):
    def command(self):
        require("node", "npm")
        folder = CACHE / AEDES
        folder.mkdir(parents=True, exist_ok=True)
        script = folder / "broker.mjs"  # written last, so it shows that the installation is complete
        with (folder / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not script.exists():
                line = ["npm", "install", "--prefix", str(folder), "--no-audit", "--no-fund", "--ignore-scripts", AEDES]
                done = subprocess.run(line, capture_output=True, text=True, timeout=600, check=False)
                require(missing=f"npm could not install {AEDES}: {done.stderr[-200:]}" if done.returncode else "")
                script.write_text(
                    'import { Aedes } from "aedes";\n'
                    'import { createServer } from "node:net";\n'
                    'createServer((await Aedes.createBroker()).handle).listen(Number(process.argv[2]), "127.0.0.1");\n'
                )
        return ["node", str(script), str(self.port)]


class NatsMqtt(Server):
    def command(self):
        require(missing=nats_binary()[1])
        return NatsServer(self.data_dir, sync="", lines=f'mqtt {{ listen: "127.0.0.1:{self.port}" }}').command()


def default_mosquitto(folder):
    return Mosquitto(folder, {"set_tcp_nodelay": False})


BROKERS = {"mosquitto": default_mosquitto, "hivemq": HiveMq, "nats": NatsMqtt, "aedes": Aedes}
