import stat

from gateway.common.system.private_folder import make_private


def mode_of(path):
    return stat.S_IMODE(path.stat().st_mode)


def filled(folder, mode):
    (folder / "history").mkdir(0o755, parents=True)
    folder.chmod(mode)
    for name in ("forebay.db", "history/1.fbh", "../outside"):
        (folder / name).touch()
        (folder / name).chmod(0o644)
    (folder / "link").symlink_to(folder / "../outside")
    return folder


def test_a_start_closes_the_folder_and_its_files_and_follows_no_link(tmp_path):
    data = filled(tmp_path / "data", 0o755)
    make_private(data)
    modes = [mode_of(data / name) for name in (".", "history", "forebay.db", "history/1.fbh", "../outside")]
    assert modes == [0o700, 0o700, 0o600, 0o600, 0o644]


def test_the_users_own_files_in_the_folder_keep_their_modes(tmp_path):
    data = filled(tmp_path / "home", 0o755)
    own = filled(data / "project", 0o755)
    make_private(data)
    assert [mode_of(path) for path in (own, own / "forebay.db", data / "outside")] == [0o755, 0o644, 0o644]


def test_a_shared_folder_stays_open(tmp_path):
    data = filled(tmp_path / "data", 0o1777)
    make_private(data)
    assert (mode_of(data), mode_of(data / "forebay.db")) == (0o1777, 0o600)
