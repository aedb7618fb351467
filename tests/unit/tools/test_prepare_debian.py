"""tools/prepare-debian, with a folder in the place of the system, and scripts in the place of apt and systemctl."""

import subprocess

import pytest

from tests.support.process.harness import REPO

PACKAGES = """\
fast  dash     sh
fast  broker   no-such-program
gate  unknown  /no/such/*.h
gate  server   no-such-program
slow  other    no-such-program
"""
APT = """
case "$*" in *unknown*) exit 1 ;; esac
for name; do
    touch units/boot.wants/$name.service $name.installed
    ./policy
    [ $? = 101 ] || touch $name.started
done
"""


@pytest.fixture
def prepare(tmp_path):
    script = (REPO / "tools/prepare-debian").read_text()
    scripts = {
        "prepare": script.replace("/usr/sbin/policy-rc.d", "policy").replace("/etc/systemd/system", "units"),
        "apt": APT,
        "apt-get": "exit 1",
        "id": "echo $USER_ID",
        "sudo": "exit 1",
        "systemctl": '[ "$1" != disable ] || rm units/boot.wants/$2',
    }
    tools = tmp_path / "tools"
    tools.mkdir()
    for name, text in scripts.items():
        (tools / name).write_text(f"#!/bin/sh\n{text}\n")
        (tools / name).chmod(0o755)
    (tools / "debian-packages.txt").write_text(PACKAGES)
    (tmp_path / "units/boot.wants").mkdir(parents=True)
    (tmp_path / "units/boot.wants/own.service").touch()

    def run(*level, user_id="0"):
        env = {"PATH": f"{tools}:/usr/bin:/bin", "USER_ID": user_id}
        return subprocess.run([tools / "prepare", *level], env=env, capture_output=True, text=True, check=False)

    return run


def names(folder, pattern):
    return sorted(path.stem for path in folder.rglob(pattern))


def test_missing_packages_are_named_and_only_their_services_stay_off(prepare, tmp_path):
    done = prepare("fast")
    assert done.returncode == 0 and "Debian packages: broker\n" in done.stderr
    assert names(tmp_path, "*.installed") == ["broker"]
    assert names(tmp_path, "*.service") == ["own"]
    assert names(tmp_path, "*.started") == names(tmp_path, "policy") == []


def test_an_unknown_package_fails_but_keeps_out_no_other(prepare, tmp_path):
    done = prepare()
    assert done.returncode == 1 and "cannot install unknown\n" in done.stderr
    assert names(tmp_path, "*.installed") == ["broker", "server"]
    assert names(tmp_path, "*.service") == ["own"]


def test_a_user_without_sudo_gets_the_names(prepare, tmp_path):
    done = prepare("fast", user_id="1000")
    assert done.returncode == 1 and "broker" in done.stderr and "root or sudo" in done.stderr
    assert names(tmp_path, "*.installed") == []


def test_make_run_installs_the_libraries_for_plcs_and_postgresql():
    pinned = {line.partition("==")[0] for line in (REPO / "requirements/run.txt").read_text().splitlines()}
    assert {"asyncua", "psycopg", "psycopg-binary", "pylogix", "pymodbus", "pyserial", "python-snap7"} <= pinned
