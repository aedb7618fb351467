"""Real InfluxDB 1.x and PostgreSQL servers from Debian, on loopback ports.

Both have the database ``plant``, which the user ``writer`` may write to, and the same methods.
Tests get them from the fixtures in shared_databases.py.
"""

import contextlib
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import urllib.parse
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import NamedTuple

from tests.support.process.harness import free_port
from tests.support.process.waiting import wait_for

USER, PASSWORD = "writer", "first-s3cret"
WAIT_S = 90


class Row(NamedTuple):
    source: str
    name: str
    time_ms: int
    value: object
    unit: str | None = None


class Database(contextlib.ExitStack):
    type = ""
    run_as = None
    login = f"--user {USER} --password-file password"  # options of its output; that file has PASSWORD
    has_fields = False  # its output has the layout "fields"

    def __init__(self):
        super().__init__()
        self.port, self.process = free_port(), None
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix=f"forebay-{self.type}-")))
        if self.run_as:
            shutil.chown(self.folder, self.run_as)
        self.callback(self.kill)

    def __enter__(self):
        try:
            self.create()
            self.reset()
            self._as_created = self._configuration()
        except BaseException:
            self.close()
            raise
        return self

    @classmethod
    def why_missing(cls):
        return "" if cls.program else f"{cls.type} is not installed"

    def is_reusable(self):
        """Return whether ``reset`` is enough to make it as new, which it is not after a kill or a reconfiguration."""
        return self.process.poll() is None and self._configuration() == self._as_created

    def _configuration(self):
        files = [*self.folder.glob("*.conf"), *self.folder.glob("data/*.conf")]
        return self.process, self.command(), {path: path.read_bytes() for path in files}

    def start(self):
        with (self.folder / "log").open("ab") as log:
            self.process = subprocess.Popen(self.command(), stdout=log, stderr=log, cwd=self.folder, user=self.run_as)

        def is_up():
            assert self.process.poll() is None, (self.folder / "log").read_text()[-2000:]
            return self.answers()

        wait_for(is_up, f"{self.type} answers", WAIT_S)

    def kill(self):
        """Kill the server and its children, as a crash would."""
        if self.process is None or self.process.poll() is not None:
            return
        self.process.send_signal(signal.SIGSTOP)
        children = subprocess.run(["ps", "-o", "pid=", "--ppid", str(self.process.pid)], capture_output=True, text=True)
        pids = [int(pid) for pid in children.stdout.split()]
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        wait_for(lambda: not any(map(_is_running, pids)), "its children end", WAIT_S)
        self.process.kill()
        self.process.wait()


def _is_running(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


class Influx(Database):
    type = "influxdb"
    program = shutil.which("influxd")
    stored_in = ("meta", "data", "wal")
    _ADMIN = (("u", "admin"), ("p", "admin"))

    def create(self):
        (self.folder / "influxdb.conf").write_text(
            f'reporting-enabled = false\nreporting-disabled = true\nbind-address = "127.0.0.1:{free_port()}"\n'
            f'[meta]\ndir = "meta"\n[data]\ndir = "{self.folder}/data"\nwal-dir = "{self.folder}/wal"\n'
            "query-log-enabled = false\n[monitor]\nstore-enabled = false\n"
            f'[http]\nbind-address = "127.0.0.1:{self.port}"\nlog-enabled = false\nauth-enabled = true\n'
        )
        self.start()
        self.query("CREATE USER admin WITH PASSWORD 'admin' WITH ALL PRIVILEGES")

    def reset(self):
        self.has_fields = False
        for database in self.query("SHOW DATABASES"):
            self.query(f'DROP DATABASE "{database["name"]}"')
        for user in self.query("SHOW USERS"):
            if user["user"] != "admin":
                self.query(f'DROP USER "{user["user"]}"')
        self.query("CREATE DATABASE plant")
        self.query(f"CREATE USER {USER} WITH PASSWORD '{PASSWORD}'")
        self.query(f"GRANT ALL ON plant TO {USER}")

    def command(self):
        return [self.program, "-config", "influxdb.conf"]

    def url(self, port=None):
        return f"http://127.0.0.1:{port or self.port}"

    def back_up(self):
        self._copy_files(self.folder, self.folder / "backup")

    def restore(self):
        self._copy_files(self.folder / "backup", self.folder)

    def _copy_files(self, source, target):
        self.kill()
        for name in self.stored_in:
            shutil.rmtree(target / name, ignore_errors=True)
            shutil.copytree(source / name, target / name)
        self.start()

    def telegraf_output(self, password=PASSWORD):
        """Return the table of Telegraf's settings that writes to this server."""
        return (
            f'[[outputs.influxdb]]\nurls = ["{self.url()}"]\ndatabase = "plant"\n'
            f'username = "{USER}"\npassword = "{password}"\nskip_database_creation = true\n'
        )

    def request(self, path, body=b"", method="POST", **parameters):
        with contextlib.closing(HTTPConnection("127.0.0.1", self.port, timeout=WAIT_S)) as link:
            link.request(method, f"{path}?" + urllib.parse.urlencode([*self._ADMIN, *parameters.items()]), body)
            response = link.getresponse()
            return response.status, response.read()

    def answers(self):
        with contextlib.suppress(OSError, HTTPException):
            return self.request("/query", q="SHOW DATABASES")[0] in (200, 401, 403)
        return False

    def query(self, text):
        (result,) = json.loads(self.request("/query", db="plant", epoch="ms", q=text)[1])["results"]
        assert "error" not in result, result
        series = result.get("series", ())
        return [dict(zip(table["columns"], row, strict=True)) for table in series for row in table.get("values", ())]

    def rows(self):
        if self.has_fields:
            return [row for point in self.query("SELECT * FROM history_fields") for row in _rows_in_fields(point)]
        found = []
        for point in self.query("SELECT * FROM history_values"):
            fields = (point.get(field) for field in ("value", "value_bool", "value_string", "payload"))
            value = int(point["digits"]) if point.get("digits") else next((x for x in fields if x is not None), None)
            name = urllib.parse.unquote(point.get("metric") or "")
            found.append(Row(point["topic"], name, point["time"], value, point.get("unit")))
        return found

    def set_password(self, password):
        self.query(f"SET PASSWORD FOR {USER} = '{password}'")

    def refuse_booleans(self, time_ms, names=("running",)):
        """Give their field another type, for the week of this time. In the layout "fields", each name has a field."""
        if self.has_fields:
            fields = ",".join(f"{name}:bool=1i" for name in names)
            self.write(f"history_fields,topic=conflict {fields} {time_ms * 10**6}")
        else:
            self.write(f"history_values,topic=conflict value_bool=1i {time_ms * 10**6}")

    def write(self, line):
        assert self.request("/write", line.encode(), db="plant")[0] == 204


def _rows_in_fields(point):
    fields_by_name = {}
    for key, content in point.items():
        if content is not None and key not in ("time", "topic", "gateway", "part", "error"):
            name, kind = re.fullmatch(r"(.*?)(?::(number|bool|text|digits|quality|unit))?", key).groups("number")
            fields_by_name.setdefault("" if key == "payload" else urllib.parse.unquote(name), {})[kind] = content
    for name, fields in fields_by_name.items():
        value = next((fields[kind] for kind in ("number", "bool", "text") if kind in fields), None)
        value = int(fields["digits"]) if "digits" in fields else value
        yield Row(point["topic"], name, point["time"], value, fields.get("unit"))


class Postgres(Database):
    type = "postgresql"
    program = max(Path("/usr/lib/postgresql").glob("*/bin/postgres"), default=None)
    run_as = "nobody" if os.getuid() == 0 else None  # it refuses to run as root

    def create(self):
        options = ["-D", "data", "-U", "admin", "-E", "UTF8", "--no-locale", "--no-sync"]
        options += ["--auth-local=trust", "--auth-host=scram-sha-256"]
        initdb = [self.program.with_name("initdb"), *options]
        subprocess.run(initdb, cwd=self.folder, user=self.run_as, check=True, capture_output=True)
        self.settings = {
            "port": self.port,
            "listen_addresses": "127.0.0.1",
            "unix_socket_directories": self.folder,
            "dynamic_shared_memory_type": "mmap",  # in its folder, so that a kill leaves nothing behind
        }
        self.start()

    def reset(self):
        databases = "SELECT datname FROM pg_database WHERE NOT datistemplate AND datname <> 'postgres'"
        for (name,) in self.query(databases, "postgres"):
            self.query(f'DROP DATABASE "{name}" WITH (FORCE)', "postgres")
        for (name,) in self.query("SELECT rolname FROM pg_roles WHERE rolname !~ '^(pg_|admin$)'", "postgres"):
            self.query(f'DROP ROLE "{name}"', "postgres")
        self.query(f"CREATE USER {USER} PASSWORD '{PASSWORD}'", "postgres")
        self.query(f"CREATE DATABASE plant OWNER {USER}", "postgres")

    def command(self):
        return [self.program, "-D", "data", *(f"--{key}={value}" for key, value in self.settings.items())]

    def __exit__(self, *error):
        self.stop()  # which frees its shared memory
        return super().__exit__(*error)

    def stop(self):
        if self.process is not None and self.process.poll() is None:
            self.process.send_signal(signal.SIGQUIT)
            self.process.wait()

    def url(self, port=None):
        return f"postgresql://127.0.0.1:{port or self.port}"

    def connect(self, database="plant"):
        import psycopg

        return psycopg.connect(host=str(self.folder), port=self.port, user="admin", dbname=database, autocommit=True)

    def answers(self):
        import psycopg

        with contextlib.suppress(psycopg.OperationalError), self.connect("postgres"):
            return True
        return False

    def query(self, text, database="plant"):
        with self.connect(database) as connection:
            cursor = connection.execute(text)
            return cursor.fetchall() if cursor.description else []

    def tool(self, name, *arguments):
        command = [self.program.with_name(name), "-h", self.folder, "-p", str(self.port), "-U", "admin", *arguments]
        done = subprocess.run(command, cwd=self.folder, user=self.run_as, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr

    def back_up(self):
        self.tool("pg_dump", "-Fc", "-f", "dump", "plant")

    def restore(self):
        self.query("DROP DATABASE plant WITH (FORCE)", "postgres")
        self.query(f"CREATE DATABASE plant OWNER {USER}", "postgres")
        self.tool("pg_restore", "-d", "plant", "dump")

    def has_table(self):
        return self.query("SELECT to_regclass('forebay_values') IS NOT NULL")[0][0]

    def rows(self):
        if not self.has_table():
            return []
        columns = "source, name, extract(epoch FROM time) * 1000, unit, value_integer, value, value_bool, value_text"
        return [
            Row(source, name, int(time), next((value for value in values if value is not None), None), unit)
            for source, name, time, unit, *values in self.query(f"SELECT {columns} FROM forebay_values")
        ]

    def set_password(self, password):
        self.query(f"ALTER USER {USER} PASSWORD '{password}'")
        self.query(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{USER}'")

    def refuse_booleans(self, time_ms, names=()):
        from gateway.connectors.outputs.postgresql.schema import Names, create_partitioned

        self.query(f"SET ROLE {USER}; {create_partitioned(Names('forebay_values'))}")
        self.query("ALTER TABLE forebay_values_data ADD CONSTRAINT no_booleans CHECK (value_bool IS NULL)")
        self.query("ALTER TABLE forebay_values_sets ADD CONSTRAINT no_booleans CHECK (value_bool IS NULL)")


class Standby(Postgres):
    """Streams from a primary until ``lag``. It is not a context of its own: the primary ends it."""

    def __init__(self, primary):
        super().__init__()
        primary.push(self)
        primary.tool("pg_basebackup", "-D", self.folder / "data", "-R", "-N", "-c", "fast")
        self.settings = primary.settings | {"port": self.port, "unix_socket_directories": self.folder}
        self.start()

    def lag(self):
        self.query("ALTER SYSTEM SET primary_conninfo = ''")
        self.query("SELECT pg_reload_conf()")
        wait_for(lambda: not self.query("SELECT 1 FROM pg_stat_wal_receiver"), "the replication stops", WAIT_S)


class PgBouncer(Database):
    """In transaction mode, in front of a port."""

    type = "pgbouncer"
    program = shutil.which("pgbouncer", path=f"{os.environ['PATH']}:/usr/sbin")
    run_as = Postgres.run_as

    def __init__(self, target_port):
        super().__init__()
        (self.folder / "users").write_text(f'"{USER}" "{PASSWORD}"\n')
        (self.folder / "ini").write_text(
            f"[databases]\nplant = host=127.0.0.1 port={target_port}\n[pgbouncer]\nlisten_addr = 127.0.0.1\n"
            f"listen_port = {self.port}\nunix_socket_dir =\nauth_type = md5\nauth_file = users\n"
            "pool_mode = transaction\nserver_login_retry = 0.2\nserver_round_robin = 1\n"
        )

    def __enter__(self):
        self.start()
        return self

    def command(self):
        return [self.program, "ini"]

    def answers(self):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0
