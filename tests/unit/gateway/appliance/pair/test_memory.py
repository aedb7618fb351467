import pytest

from gateway.appliance.pair import memory


def test_memory_outlasts_a_boot(tmp_path):
    known = memory.Memory("volume", 5, served_alone=True, peer_hostname="right")
    memory.save(tmp_path, known)
    assert memory.load(tmp_path) == known


@pytest.mark.parametrize("content", [b"", b"\xff\0", b"null", b'{"of_a_later_release": 1}'])
def test_damage_and_unknown_keys_are_ignored(tmp_path, content):
    (tmp_path / "memory.json").write_bytes(content)
    assert memory.load(tmp_path) == memory.Memory()
