"""A PostgreSQL server that is not verified gets no plain password, and no weaker link than it has had."""

import contextlib
import dataclasses
import shutil

import pytest
import trustme

from gateway.common.settings.groups.output import Outputs
from gateway.common.settings.known_links import link_file
from gateway.common.status import failures
from gateway.connectors.outputs.database import UnavailableError
from gateway.connectors.outputs.database_types import open_connections
from gateway.manage.delivery import link_security
from tests.support.peers.databases import PASSWORD, USER, PgBouncer

pytestmark = pytest.mark.needs("postgres")
ELSEWHERE = "127.1"  # an address of this computer that the gateway takes for another


class Server:
    def __init__(self, database, folder):
        self.database, self.folder = database, folder
        authority, self.key = trustme.CA(), database.folder / "server.pem"
        authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(self.key)
        authority.cert_pem.write_to_path(folder / "ca.pem")
        self.key.chmod(0o600)
        if database.run_as:
            shutil.chown(self.key, database.run_as)

    def offer(self, method, tls=False):
        database, rules = self.database, self.database.folder / "rules.conf"
        encryption = "md5" if method == "md5" else "scram-sha-256"
        database.query(f"SET password_encryption = '{encryption}'; ALTER USER {USER} PASSWORD '{PASSWORD}'")
        rules.write_text(f"local all all trust\nhost all all all {method}\n")
        rules.chmod(0o644)
        database.stop()
        database.settings |= {"hba_file": rules, "ssl": tls, "ssl_cert_file": self.key, "ssl_key_file": self.key}
        database.start()

    def result(self, query="", host="127.0.0.1", port=None, **keys):
        """Return the cause of a refusal, or what the pages say of the link."""
        url = f"postgresql://{host}:{port or self.database.port}/plant{query}"
        given = {"name": "db", "type": "postgresql", "url": url, "topics": ["#"], "user": USER, "password": PASSWORD}
        row = dataclasses.replace(Outputs().row(given | keys, "output"), link_file=link_file(self.folder, "db"))
        with contextlib.closing(open_connections(row, "north")[0]) as client:
            try:
                client.check()
            except UnavailableError as error:
                return error.cause
        return link_security.link_of_output(row, self.folder)


@pytest.fixture
def server(postgresql, tmp_path):
    return Server(postgresql, tmp_path)


def test_a_plain_password_needs_a_verified_server_or_the_owners_choice(server):
    server.offer("password", tls=True)
    assert [server.result(query) for query in ("", "?sslmode=require", "?sslmode=disable")] == [failures.WEAK_LOGIN] * 3
    assert server.result(ca=str(server.folder / "ca.pem")) == link_security.VERIFIED
    assert server.result("?require_auth=password") == link_security.UNVERIFIED


@pytest.mark.parametrize(("verified", "later"), [("scram-sha-256", "md5"), ("password", "password")])
def test_a_verified_link_allows_nothing_weaker_without_verification(server, verified, later):
    server.offer(verified, tls=True)
    assert server.result(ca=str(server.folder / "ca.pem")) == link_security.VERIFIED
    server.offer(later, tls=True)
    assert server.result() == failures.WEAK_LOGIN


def test_the_method_in_the_address_binds_a_verified_server(server):
    server.offer("password", tls=True)
    assert server.result("?require_auth=scram-sha-256", ca=str(server.folder / "ca.pem")) == failures.WEAK_LOGIN


def test_a_login_without_a_password_keeps_the_known_method(server):
    for method in ("scram-sha-256", "trust"):
        server.offer(method)
        assert server.result() == link_security.PLAIN
    server.offer("md5")
    assert server.result() == failures.WEAK_LOGIN


def test_another_computer_needs_tls_or_the_owners_choice(server):
    server.offer("scram-sha-256")
    assert server.result(host=ELSEWHERE) == failures.NO_TLS
    assert server.result("?sslmode=disable", ELSEWHERE) == server.result() == link_security.PLAIN
    server.offer("md5", tls=True)
    assert server.result(host=ELSEWHERE) == link_security.UNVERIFIED


@pytest.mark.needs("pgbouncer")
def test_pgbouncer_works(server):
    with PgBouncer(server.database.port) as pooler:
        assert server.result(port=pooler.port) == link_security.PLAIN


@pytest.mark.parametrize("keys", [{}, {"strict_link": False}], ids=["new", "of an earlier release"])
def test_no_output_falls_back(server, keys):
    server.offer("scram-sha-256", tls=True)
    assert server.result(**keys) == link_security.UNVERIFIED
    for method, tls, cause in [
        ("scram-sha-256", False, failures.NO_TLS),
        ("md5", True, failures.WEAK_LOGIN),
        ("password", True, failures.WEAK_LOGIN),
    ]:
        server.offer(method, tls)
        assert server.result(**keys) == cause


def test_an_output_of_an_earlier_release_keeps_its_link_until_its_address_changes(server):
    server.offer("password")
    for _ in range(2):
        assert server.result(host=ELSEWHERE, strict_link=False) == link_security.PLAIN
    assert server.result(strict_link=False) == failures.WEAK_LOGIN
