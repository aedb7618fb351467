"""A gateway takes the updates of a second CA once its admin says so. The real rauc checks the signatures."""

import json
import shutil

import pytest

from gateway.appliance.image.keys import create_signing, fingerprint
from gateway.appliance.updates import authorities, rauc
from gateway.appliance.updates.bundle import BundleError, read_bundle
from gateway.appliance.updates.update_history import Version
from gateway.appliance.updates.updater import UpdateError, Updater
from gateway.common.installation.slots import appliance
from tests.support.appliance.machine_root import machine_root
from tests.support.appliance.signed_bundles import authority, bundle, needs_rauc

NEW = Version("1.3.0", 4, 3)


@pytest.fixture
def own(tmp_path):
    return create_signing(tmp_path / "own")


@pytest.fixture
def theirs(tmp_path):
    return create_signing(tmp_path / "theirs")


@pytest.fixture
def root(tmp_path, own):
    root = machine_root(tmp_path / "root")
    boot_image_of(own, root)
    return root


def boot_image_of(keys, root):
    """An update replaces all of /etc."""
    shutil.rmtree(root / "etc/rauc")
    (root / "etc/rauc").mkdir()
    shutil.copy(keys.authority, root / authorities.BUILT_IN)


def takes(root, keys):
    file = keys.folder / "update.raucb"
    if not file.exists():
        bundle(file, keys.folder, NEW)
    try:
        read_bundle(file, [f"--conf={rauc.write_conf(appliance(root))}"])
    except BundleError as error:
        if "does not trust the CA" not in str(error):
            raise
        return False
    return True


@needs_rauc
def test_second_ca_is_taken_only_while_it_is_trusted(forebay, root, own, theirs, tmp_path):
    def update(*words, **options):
        return forebay("update", *map(str, words), "--root", str(root), **options)

    assert takes(root, own) and not takes(root, theirs)
    declined = update("trust", theirs.authority, stdin=b"n\n")
    assert declined.code and fingerprint(theirs.authority) in declined.err and not takes(root, theirs)
    assert update("trust", theirs.authority, stdin=b"y\n").code == 0
    assert update("trust", theirs.authority, "--yes").code == 0
    listed = [(row["fingerprint"], row["built_in"]) for row in json.loads(update("trusted", "--json").out)]
    assert listed == [(fingerprint(own.authority), True), (fingerprint(theirs.authority), False)]
    assert takes(root, own) and takes(root, theirs) and not takes(root, create_signing(tmp_path / "stranger"))
    assert "built into the running version" in update("distrust", fingerprint(own.authority)).err
    assert update("distrust", fingerprint(theirs.authority).replace(":", "").lower()).code == 0
    assert takes(root, own) and not takes(root, theirs)


@needs_rauc
def test_both_cas_outlast_updates_of_either(root, own, theirs):
    Updater(root).trust(theirs.authority.read_bytes())
    for image in (own, theirs):
        boot_image_of(image, root)
        assert takes(root, own) and takes(root, theirs)
    Updater(root).distrust(fingerprint(own.authority))
    assert not takes(root, own)


@needs_rauc
def test_damaged_list_leaves_the_built_in_ca(root, own, theirs):
    Updater(root).trust(theirs.authority.read_bytes())
    where = appliance(root)
    authorities.store(where, authorities.stored_pem(where)[:-100])
    assert takes(root, own) and not takes(root, theirs)


@pytest.mark.parametrize(
    ("files", "cause"),
    [
        (["theirs/signer.crt"], "does not belong to a root CA"),
        (["theirs/ca.crt", "theirs/ca.key"], "contains a private key"),
        (["theirs/ca.crt", "own/ca.crt"], "contains 2 certificates"),
        ([], "not a certificate"),
    ],
)
def test_wrong_file_is_refused(root, theirs, tmp_path, files, cause):
    with pytest.raises(UpdateError, match=cause):
        Updater(root).trust(b"".join((tmp_path / name).read_bytes() for name in files))
    assert len(Updater(root).trusted()) == 1


def test_number_of_cas_is_limited(root, tmp_path):
    files = [authority(tmp_path / str(number)) / "ca.crt" for number in range(authorities.AUTHORITIES_MAX)]
    for file in files[:-1]:
        Updater(root).trust(file.read_bytes())
    with pytest.raises(UpdateError, match="remove one first"):
        Updater(root).trust(files[-1].read_bytes())
    assert len(Updater(root).trusted()) == authorities.AUTHORITIES_MAX
