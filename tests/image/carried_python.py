"""What the Python in /opt/forebay must do in every form. That Python runs this file, as root.

It adds a CA to the system's store, so it belongs in a system that is thrown away afterwards.
"""

import importlib
import socket
import ssl
import subprocess
import sys
import sysconfig
import tempfile
import threading
import zoneinfo
from datetime import datetime, timedelta
from pathlib import Path

from gateway.common.util.tls_client import system_context

MODULES = (
    "argon2",
    "asyncua",
    "cryptography.x509",
    "openpyxl",
    "pdb",
    "psycopg",
    "sparkplug.payload",
    "uvloop",
    "yaml",
)


def check_that_each_extension_loads():
    extensions = [path.name.partition(".")[0] for path in Path(sysconfig.get_path("stdlib")).glob("lib-dynload/*.so")]
    assert "_ssl" in extensions
    for name in (*extensions, *MODULES):
        importlib.import_module(name)


def check_the_time_zones():
    assert Path(zoneinfo.TZPATH[0]).resolve() == Path("/usr/share/zoneinfo")
    assert Path(zoneinfo.TZPATH[0], "Europe/Berlin").is_file()
    assert datetime(2030, 7, 1, tzinfo=zoneinfo.ZoneInfo("Europe/Berlin")).utcoffset() == timedelta(hours=2)


def certify(folder, name, *options):
    files = ("-keyout", folder / f"{name}.key", "-out", folder / f"{name}.crt", "-subj", f"/CN={name}")
    key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc")
    subprocess.run(["openssl", "req", "-x509", *key, *files, *options], check=True, capture_output=True)


def is_trusted(server, client):
    own_end, other_end = socket.socketpair()
    served = server.wrap_socket(other_end, server_side=True, do_handshake_on_connect=False)
    threading.Thread(target=serve, args=(served,), daemon=True).start()
    try:
        with client.wrap_socket(own_end, server_hostname="historian") as link:
            return link.recv(1) == b"!"
    except ssl.SSLCertVerificationError:
        return False


def serve(link):
    with link:
        try:
            link.sendall(b"!")
        except OSError:
            return  # the client has refused the certificate


def check_the_store_of_cas(folder):
    certify(folder, "plant")
    issuer = ("-CA", folder / "plant.crt", "-CAkey", folder / "plant.key")
    certify(folder, "historian", *issuer, "-addext", "subjectAltName=DNS:historian")
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(folder / "historian.crt", folder / "historian.key")
    assert not is_trusted(server, system_context())

    added = folder / "added"  # in place of /usr/local/share/ca-certificates, which is read-only on an image
    added.mkdir()
    (folder / "plant.crt").copy_into(added)
    subprocess.run(["/usr/sbin/update-ca-certificates", "--localcertsdir", added], check=True, capture_output=True)
    assert is_trusted(server, system_context())
    # The output to PostgreSQL gives that bundle to libpq.
    assert (folder / "plant.crt").read_text() in Path(ssl.get_default_verify_paths().cafile).read_text()


assert sys.version_info >= (3, 15) and sys.base_prefix == "/opt/forebay"
check_that_each_extension_loads()
check_the_time_zones()
check_the_store_of_cas(Path(tempfile.mkdtemp()))
print(f"Python {sys.version.split()[0]} with {ssl.OPENSSL_VERSION} uses the system's CAs and time zones")
