"""The order of chains, the blocks beside them, and the child process that reads them."""

import itertools
import subprocess
import sys

import pytest

from gateway.common.util import certificate_files, pem
from gateway.common.util.certificate_files import parse
from tests.support.certificates import MIDDLE, OTHER, ROOT, Party

LEAF = Party("leaf", MIDDLE, ca=False)
CHAIN = LEAF.pem + MIDDLE.pem + ROOT.pem


def subjects(certificates):
    return [certificate.subject.removeprefix("cn=") for certificate in certificates]


def test_chain_is_ordered_without_duplicates_and_keeps_strangers():
    for shuffled in map(b"".join, itertools.permutations([LEAF.pem, MIDDLE.pem, ROOT.pem])):
        assert subjects(parse(shuffled + OTHER.pem + shuffled).certificates) == ["leaf", "middle", "root", "other"]
    *chain, other = parse(CHAIN + OTHER.pem).certificates
    assert pem.leaves([other, *chain]) == [other, chain[0]]
    assert pem.chain_order([other, *chain], chain[0]) == [*chain, other]


def test_chain_whose_last_block_is_cut_is_refused():
    with pytest.raises(pem.PemError, match="truncated"):
        parse(CHAIN[:-30])


def chain_with(label):
    return CHAIN + f"-----BEGIN {label}-----\nAAAA\n-----END {label}-----\n".encode()


@pytest.mark.parametrize("label", ["EC PARAMETERS", "PUBLIC KEY"])
def test_harmless_block_beside_a_chain_is_skipped(label):
    assert parse(chain_with(label)).pem().encode() == CHAIN


@pytest.mark.parametrize(
    ("label", "cause"),
    [
        ("OPENSSH PRIVATE KEY", "an OpenSSH key"),
        ("TRUSTED CERTIFICATE", "contains a TRUSTED"),
        ("CERTIFICATE", "a CERTIFICATE block is damaged"),
    ],
)
def test_unusable_block_beside_a_chain_is_named(label, cause):
    with pytest.raises(pem.PemError, match=cause):
        parse(chain_with(label))


def test_oversized_file_is_refused_and_not_cut(tmp_path):
    (tmp_path / "ca").write_bytes(CHAIN.ljust(certificate_files.BYTES_MAX + 1))
    with pytest.raises(pem.PemError, match="at most"):
        certificate_files.read(tmp_path / "ca")


def test_process_without_the_library_reads_a_file_once_and_stays_without_it():
    program = """
import sys
from gateway.common.util import certificate_files
data = sys.stdin.buffer.read()
first = certificate_files.normalized(data)
certificate_files.subprocess = None
assert certificate_files.normalized(data) == first and "cryptography" not in sys.modules
print(first, end="")
"""
    content = LEAF.with_key() + ROOT.crl(-1, 1)
    done = subprocess.run([sys.executable, "-P", "-c", program], input=content, capture_output=True, check=True)
    assert done.stdout.decode() == certificate_files.normalized(content)
    assert done.stdout.count(b"-----BEGIN") == 3
