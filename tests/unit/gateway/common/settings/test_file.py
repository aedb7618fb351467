"""Editing one key of the settings file preserves the rest."""

import tomllib
from pathlib import Path

import pytest

from gateway.common.settings.file import (
    HISTORY_MAX,
    changed_lines,
    check,
    create,
    edited,
    history,
    planned,
    read,
    write,
)
from gateway.common.settings.table import SettingsError

TEXT = """# of the plant
durability = "fsync"  # as the auditor wants it

[mqtt]
# the historian is slow
max_inflight = 20

[[client_type]]
client_id = "historian"
type = "APPLICATION"
"""


@pytest.mark.parametrize(
    ("text", "name", "value", "line"),
    [
        (TEXT, "mqtt.max_inflight", 30, "max_inflight = 30"),
        (TEXT, "durability", "os", 'durability = "os"  # as the auditor wants it'),
        (TEXT, "log.level", "debug", 'level = "debug"'),
        (TEXT, "sys_interval", "5s", 'sys_interval = "5s"'),
        ("", "mqtt.max_inflight", 30, "max_inflight = 30"),
        ("mqtt.max_inflight = 3\n", "mqtt.max_inflight", 30, "mqtt.max_inflight = 30"),
        ("mqtt = {max_inflight = 3}\n", "mqtt.max_inflight", 30, "mqtt = {max_inflight = 30}"),
        (TEXT, "mqtt.buffered-delivery.session-cache-max-size", 9, "session-cache-max-size = 9"),
    ],
)
def test_editing_one_key_leaves_the_rest_of_the_file_unchanged(text: str, name: str, value: object, line: str) -> None:
    changed = edited(text, {name: value})
    assert line in changed.splitlines()
    assert [kept for kept in text.splitlines() if kept.startswith("#")] == [
        kept for kept in changed.splitlines() if kept.startswith("#")
    ]
    found: object = tomllib.loads(changed)
    for key in name.split("."):
        assert isinstance(found, dict)
        found = found[key]
    assert found == value
    assert edited(changed, {name: value}) == changed


def test_removing_a_key_keeps_the_comments() -> None:
    changed = edited(TEXT, {"mqtt.max_inflight": None, "log.level": None})
    assert "max_inflight" not in changed
    assert "# the historian is slow" in changed


def test_unsafe_edit_is_refused() -> None:
    mixed = "mqtt.max_inflight = 3\nmqtt.receive_maximum = 4\n"
    with pytest.raises(ValueError, match="cannot be changed in place"):
        edited(mixed, {"mqtt.buffered-delivery.session-cache-max-size": 9})
    with pytest.raises(ValueError, match="cannot be changed in place"):
        edited('mqtt = "oops"\n', {"mqtt.max_inflight": 9})
    with pytest.raises(ValueError, match="Expected"):
        edited("no toml", {"durability": "os"})


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "forebay.toml"
    path.write_text('durability = "fsync"\n')
    path.chmod(0o640)
    return path


def test_write_keeps_the_previous_version(file: Path) -> None:
    settings = write(file, planned(file, {"durability": "os"}), "1")
    assert settings.durability == "os"
    assert read(file) == 'durability = "os"\n'
    assert [kept.read_text() for kept in history(file)] == ['durability = "fsync"\n']
    assert file.stat().st_mode & 0o777 == history(file)[0].stat().st_mode & 0o777 == 0o640
    write(file, planned(file, {"durability": "fsync"}), "1")
    assert [kept.name for kept in history(file)] == ["1-01.toml", "1-02.toml"]


def test_new_file_is_readable_only_by_the_owner(tmp_path: Path) -> None:
    path = tmp_path / "new.toml"
    write(path, planned(path, {"durability": "os"}), "1")
    assert path.stat().st_mode & 0o777 == 0o600
    assert history(path) == []


def test_invalid_settings_are_refused_and_change_nothing(file: Path) -> None:
    for text in ('durability = "maybe"\n', "listen = []\n", "nonsense = 1\n", "[", 'listen = ["a"]\n', "# \ud800"):
        with pytest.raises(SettingsError) as refused:
            write(file, text, "1")
        assert str(refused.value).startswith((f"{file}: ", "listen = []")) and "\n" not in str(refused.value)
        with pytest.raises(SettingsError):
            check(file, text)
    assert read(file) == 'durability = "fsync"\n'
    assert [path.name for path in file.parent.iterdir()] == [file.name]


def test_history_of_previous_settings_files_is_bounded(file: Path) -> None:
    for number in range(HISTORY_MAX + 5):
        write(file, f"# {number}\n", f"{number:03}")
    kept = history(file)
    assert len(kept) == HISTORY_MAX
    assert kept[-1].read_text() == f"# {HISTORY_MAX + 3}\n"


def test_unreadable_file_gives_a_one_line_error(tmp_path: Path) -> None:
    (tmp_path / "bad").write_bytes(b"\xff\xfea")
    with pytest.raises(SettingsError, match="line 1 is not UTF-8"):
        planned(tmp_path / "bad", {"durability": "os"})
    with pytest.raises(SettingsError, match="cannot be read"):
        read(tmp_path)
    with pytest.raises(SettingsError, match="cannot be written"):
        check(tmp_path / "nowhere" / "x.toml", "")


def test_settings_history_keeps_its_order_when_the_clock_is_set_back(tmp_path: Path) -> None:
    path = tmp_path / "forebay.toml"
    for number, stamp in enumerate(("2030", "2031", "2027"), 1):
        write(path, f"sys_interval = {number}\n", stamp)
    assert [old.read_text() for old in history(path)] == ["sys_interval = 1\n", "sys_interval = 2\n"]


def test_diff_hides_a_password_of_several_lines():
    assert changed_lines("a = 1\n", "password = '''\nhush\n'''\n", Path("f"))[-2:] == ["-a = 1", "+password ***"]


def test_generated_file_replaces_only_on_request_and_a_secret_one_is_private(file):
    with pytest.raises(FileExistsError):
        create(file, "new", replacing=False)
    for is_secret, mode in ((False, 0o640), (True, 0o600)):
        create(file, "new", replacing=True, is_secret=is_secret)
        assert (file.read_text(), file.stat().st_mode & 0o777) == ("new", mode)


def test_history_does_not_follow_a_link(tmp_path: Path) -> None:
    path = tmp_path / "forebay.toml"
    path.write_text("")
    write(path, TEXT, "1")
    folder = history(path)[0].parent
    folder.symlink_to(folder.rename(tmp_path / "elsewhere"))
    assert history(path) == []
    with pytest.raises(SettingsError, match="link"):
        write(path, "", "2")
    assert path.read_text() == TEXT


def test_diff_of_very_many_lines_is_one_hunk(tmp_path):
    tags = [f"T{number}" for number in range(1200)]
    before, after = ("\n".join(["first", *lines, "last"]) for lines in (tags, tags[1::2]))
    _, _, hunk, *lines = changed_lines(before, after, tmp_path)
    assert hunk == "@@ -2,1199 +2,599 @@"
    assert lines == [*(f"-{tag}" for tag in tags[:-1]), *(f"+{tag}" for tag in tags[1:-1:2])]


@pytest.mark.parametrize(
    "key",
    ["pasword", "passwrod", "Passwort", "passwd", "smtp_pasword", '"pwd"', "pass", "db_pass", "api_token", "secret"],
)
@pytest.mark.parametrize("value", ['"hush"', '"""\nhush\n"""'])
def test_diff_hides_a_secret_whose_key_is_misspelt(key, value):
    assert "hush" not in "".join(changed_lines(f"{key} = {value}\n", "", Path("f")))


@pytest.mark.parametrize("line", ['password_file = "users"', "bypass = true", 'name = "secret"'])
def test_diff_shows_a_line_that_only_resembles_a_secret(line):
    assert changed_lines("", line, Path("f"))[-1] == f"+{line}"
