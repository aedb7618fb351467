"""``make release`` on stand-ins for the built parts, and the apt wrapper of the build scripts."""

import functools
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from cyclonedx.model.component import ComponentType

from gateway import __version__
from gateway.appliance.image import sbom
from gateway.appliance.image.keys import create_signing
from gateway.appliance.image.manifest import describe, digest
from gateway.appliance.image.plan import BuildError, boards, read_plan
from gateway.appliance.image.signing import sign
from tools.packing import interpreter
from tools.releasing import assembly, building, contents, publishing, repository, sources
from tools.releasing.contents import STEM

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]
DOWNLOADS = f"https://git.example/Some/Where/releases/download/v{__version__}"
CHANGELOG = f"## {__version__}\n\n- New\n"
SHIPPED = [
    sbom.Part("libc6", "2.41", "pkg:deb/debian/libc6@2.41", sources=("glibc=2.41",)),
    sbom.Part("psycopg_binary", "3.3", "pkg:pypi/psycopg-binary@3.3", "LGPL-3.0-only"),
    sbom.Part("asyncua", "2.2", "pkg:pypi/asyncua@2.2", licence_names=("GNU Lesser General Public License v3",)),
    sbom.Part("rich", "15", "pkg:pypi/rich@15", "MIT"),
]


@pytest.fixture
def parts(tmp_path, monkeypatch):
    """Every part, with signed manifests. The sources archive lists the sources instead of downloading them."""
    keys = create_signing(tmp_path / "keys")
    monkeypatch.setenv("FOREBAY_SIGNING", str(keys.folder))
    monkeypatch.setenv("GITHUB_SERVER_URL", "https://git.example")
    monkeypatch.setenv("GITHUB_REPOSITORY", "Some/Where")
    monkeypatch.setenv("CONTAINER_REGISTRY", "registry.example")
    monkeypatch.setattr(repository, "revision", lambda: "current")
    monkeypatch.setattr(sources, "write_archive", lambda needed, archive: archive.write_text(json.dumps(needed)))
    bill = sbom.bill(sbom.Subject("forebay", "", ComponentType.APPLICATION), __version__, SHIPPED)
    (tmp_path / "disk").write_bytes(bytes(4096))
    for part in contents.parts():
        folder = tmp_path / "parts" / part.name
        folder.mkdir(parents=True)
        (folder / "revision").write_text("current")
        for pattern in part.files:
            (folder / pattern.replace("*", "_2_28")).write_text(bill if pattern.endswith(contents.BILL) else pattern)
        if part.kind == "image":
            plan, manifest = read_plan(ROOT / "images", part.variant), folder / f"{STEM}-{part.variant}.manifest.json"
            manifest.write_text(describe(plan, __version__, 86_400, tmp_path / "disk", list(folder.glob("*.img.*"))))
            sign(keys, manifest, manifest.with_suffix(".sig"))
    return tmp_path / "parts"


def assemble(parts, is_partial=False):
    assembly.assemble(parts.parent / "out", parts, parts.parent / "images", is_partial)
    return parts.parent / "out"


def test_complete_release_passes_the_documented_check(parts):
    out = assemble(parts)
    names = {path.name for path in out.iterdir()}
    assert names == {pattern.replace("*", "_2_28") for pattern in contents.expected_files(out)}
    assert f"{STEM}-rpi5.img.xz" in names and "missing" not in publishing.release_notes(out, CHANGELOG, "name")
    listed = {row.split()[1] for row in (out / "SHA256SUMS").read_text().splitlines()}
    assert listed == names - {"SHA256SUMS", "SHA256SUMS.sig"}
    assert f"registry.example/some/where:{__version__}" in (out / "compose.yaml").read_text()
    assert json.loads((out / contents.SOURCES).read_text()) == [["glibc=2.41"], ["asyncua==2.2", "psycopg-c==3.3"]]
    publishing.require_complete(out)

    page = (ROOT / "docs/install/choose.md").read_text()
    verify = " && ".join(row for row in page.splitlines() if row.startswith(("openssl", "sha256sum")))
    assert "SHA256SUMS.sig" in verify and subprocess.run(verify, shell=True, cwd=out).returncode == 0
    for name in (f"{STEM}-rpi.raucb", "SHA256SUMS"):
        original = (out / name).read_bytes()
        (out / name).write_bytes(original + b"\n")
        assert subprocess.run(verify, shell=True, cwd=out).returncode
        with pytest.raises(BuildError):
            publishing.require_complete(out)
        (out / name).write_bytes(original)


def test_imager_list_describes_the_pi_images(parts, tmp_path):
    out = assemble(parts)
    listed = json.loads((out / contents.IMAGER_LIST).read_text())
    pi, pi5 = listed["os_list"]
    assert (pi["url"], pi["icon"]) == (f"{DOWNLOADS}/{STEM}-rpi.img.xz", f"{DOWNLOADS}/forebay.svg")
    assert (pi["extract_size"], pi["extract_sha256"]) == (4096, digest(tmp_path / "disk"))
    assert pi["image_download_size"] == (out / f"{STEM}-rpi.img.xz").stat().st_size
    assert (pi["release_date"], pi["init_format"]) == ("1970-01-02", "none")
    assert "preview" in pi5["name"] and "preview" not in pi["name"]
    assert [device["tags"][0] for device in listed["imager"]["devices"]] == pi["devices"] + pi5["devices"]


@pytest.mark.parametrize(
    ("spoil", "cause"),
    [
        (shutil.rmtree, "image-rpi: not built"),
        (lambda part: (part / f"{STEM}-rpi.raucb").unlink(), f"image-rpi: lacks {STEM}-rpi.raucb"),
        (lambda part: (part / f"{STEM}-rpi.raucb").write_text(""), f"image-rpi: lacks {STEM}-rpi.raucb"),
        (lambda part: (part / "revision").write_text("older"), "image-rpi: built from other sources"),
    ],
)
def test_release_without_a_file_fails_and_a_partial_one_is_not_published(parts, spoil, cause, capsys):
    spoil(parts / "image-rpi")
    with pytest.raises(BuildError, match=cause):
        assemble(parts)
    assert not (parts.parent / "out").exists()
    out = assemble(parts, is_partial=True)
    assert cause in capsys.readouterr().err
    with pytest.raises(BuildError, match=f"lacks .*{STEM}-rpi.raucb"):
        publishing.publish(out, "")


@pytest.mark.parametrize(
    "spoil",
    [shutil.rmtree, lambda part: (part / "revision").unlink(), lambda part: (part / f"{STEM}-rpi5.raucb").unlink()],
    ids=["no folder", "failed its check", "lacks a file"],
)
def test_release_goes_without_a_failed_preview_and_says_so(parts, spoil, capfd):
    spoil(parts / "image-rpi5")
    out = assemble(parts)
    assert "goes without the preview image-rpi5" in capfd.readouterr().err
    assert list(out.glob("*rpi5*")) == [] and "pi5" not in (out / contents.IMAGER_LIST).read_text()
    publishing.require_complete(out)
    notes = publishing.release_notes(out, CHANGELOG, "name")
    assert notes.startswith("**The preview image `rpi5` is missing") and "\n\n- New\n\n" in notes


@pytest.mark.parametrize("pattern", [f"{STEM}-rpi5.raucb", "*rpi5*"])
def test_preview_that_is_removed_after_signing_stops_the_publication(parts, pattern):
    out = assemble(parts)
    for path in out.glob(pattern):
        path.unlink()
    with pytest.raises(BuildError):
        publishing.require_complete(out)


def planned(tmp_path, pythons):
    """Run the plan beside a channel that has these versions of Python, and no other package."""
    found = json.dumps({"result": {"pkgs": [{"version": version} for version in pythons]}})
    none = json.dumps({"result": {"pkgs": []}})
    micromamba = tmp_path / "micromamba"
    micromamba.write_text(f"#!/bin/sh\ncase $* in *python=*) echo '{found}' ;; *) echo '{none}' ;; esac\n")
    micromamba.chmod(0o755)
    env = {**os.environ, "PYTHONPATH": str(ROOT), "PATH": f"{tmp_path}:{os.environ['PATH']}"}
    command = [sys.executable, ROOT / "tools/release.py", "plan"]
    return subprocess.run(command, env=env, capture_output=True, text=True, check=True)


def test_plan_reports_only_a_newer_patch_version_of_the_carried_python(tmp_path):
    pinned, series = interpreter.PINS["packages"]["python"]["version"], interpreter.VERSION
    assert planned(tmp_path, [f"{series}.0", pinned, f"{series}.99rc1"]).stderr == ""
    report = planned(tmp_path, [pinned, f"{series}.100", f"{series}.99"]).stderr
    assert f"has python {series}.100, but images/interpreter.toml pins {pinned}" in report


def test_plan_gives_each_part_one_job_and_lets_only_previews_fail(tmp_path):
    lines = planned(tmp_path, []).stdout.splitlines()
    plan = {name: json.loads(value) for name, value in (line.split("=") for line in lines)}
    assert sorted(plan["python"] + plan["debian"]) == sorted(part.name for part in contents.parts())
    described = [
        board for board in boards(ROOT / "images") if "preview" in read_plan(ROOT / "images", board).description
    ]
    assert plan["previews"] == [f"image-{board}" for board in described] == ["image-rpi5"]
    jobs = yaml.safe_load((ROOT / ".github/workflows/release.yml").read_text())["jobs"]
    assert set(jobs["plan"]["outputs"]) == set(plan)
    assert [name for name, job in jobs.items() if "outputs.previews" in job.get("continue-on-error", "")] == ["debian"]


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("deb-bookworm-arm64", ["package TASK=check DEBIAN=bookworm ARCH=arm64"]),
        ("container-amd64", ["container TASK=check ARCH=amd64"]),
        ("container-arm64", ["container TASK=check ARCH=arm64", "container TASK=core ARCH=arm64"]),
        ("image-rpi", ["image TASK=check BOARD=rpi"]),
    ],
)
def test_each_kind_of_part_is_started(name, expected):
    (part,) = (part for part in contents.parts() if part.name == name)
    assert [" ".join(arguments) for arguments in building.checks_of(part)] == expected


@pytest.mark.parametrize("status", [0, 1])
def test_part_is_released_only_if_it_passes_its_check(parts, tmp_path, monkeypatch, status):
    """Scripts stand in for the image's build, which has left its files, and for make."""
    (part,) = (part for part in contents.parts() if part.name == "image-rpi")
    shutil.copytree(parts / part.name, tmp_path / "images/rpi")
    (tmp_path / "tools").mkdir()
    for script, code in (("tools/image", 0), ("make", status)):
        (tmp_path / script).write_text(f"#!/bin/sh\nexit {code}\n")
        (tmp_path / script).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr(building, "run", functools.partial(building.run, cwd=tmp_path))
    if status == 0:
        building.build_part(part, parts, tmp_path / "images", None)
        assert (assemble(parts) / f"{STEM}-rpi.img.xz").is_file()
    else:
        with pytest.raises(BuildError, match="make image TASK=check BOARD=rpi"):
            building.build_part(part, parts, tmp_path / "images", None)
        with pytest.raises(BuildError, match="image-rpi: not built, or it has failed its check"):
            assemble(parts)


def test_image_of_another_ca_fails_the_release(parts, tmp_path, monkeypatch):
    monkeypatch.setenv("FOREBAY_SIGNING", str(create_signing(tmp_path / "other").folder))
    with pytest.raises(BuildError, match="signed under another CA"):
        assemble(parts)


def test_file_that_github_would_refuse_fails_the_release(parts, monkeypatch):
    monkeypatch.setattr(assembly, "FILE_BYTES_MAX", 100)
    with pytest.raises(BuildError, match="only files under 2 GiB"):
        assemble(parts)


def test_release_needs_the_address_of_its_repository(parts, monkeypatch):
    monkeypatch.delenv("GITHUB_REPOSITORY")
    with pytest.raises(BuildError, match="set GITHUB_SERVER_URL and GITHUB_REPOSITORY"):
        assemble(parts)


def test_tag_needs_the_version_and_its_notes(monkeypatch):
    monkeypatch.setenv("GITHUB_SERVER_URL", "https://git.example")
    monkeypatch.setenv("GITHUB_REPOSITORY", "a/b")
    tag, changelog = f"v{__version__}", f"## {__version__}\n\n- [New](docs/new.md)\n\n## 0.0.1\n\n- Old\n"
    repository.check_tag(tag, changelog)
    assert repository.notes(changelog) == f"- [New](https://git.example/a/b/blob/{tag}/docs/new.md)\n"
    with pytest.raises(BuildError, match=f"the tag is v0.0.1, .* expected {tag}"):
        repository.check_tag("v0.0.1", changelog)
    with pytest.raises(BuildError, match="unreleased"):
        repository.check_tag(tag, changelog.replace(__version__, f"{__version__} (unreleased)"))


@pytest.mark.parametrize(
    ("variables", "cause"),
    [({"TAG": "v0.0.1"}, "the tag is v0.0.1"), ({"CA_CERTIFICATE": "text"}, "SIGNER_CERTIFICATE is empty")],
)
def test_workflow_with_wrong_variables_stops_at_once(variables, cause):
    env = {**os.environ, "PYTHONPATH": str(ROOT), **variables}
    done = subprocess.run([sys.executable, ROOT / "tools/release.py", "plan"], env=env, capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (1, "") and cause in done.stderr


def test_apt_wrapper_waits_for_a_busy_lock(tmp_path):
    fake = tmp_path / "apt-get"
    fake.write_text(
        f'#!/bin/sh\necho "$@" >>{tmp_path}/calls\n[ $(wc -l <{tmp_path}/calls) = 2 ] && exit\n'
        "echo 'E: Could not get lock /var/lib/dpkg/lock-frontend' >&2; exit 100\n"
    )
    fake.chmod(0o755)
    subprocess.run([ROOT / "tools/apt", "mosquitto"], env={"PATH": f"{tmp_path}:/usr/bin:/bin"}, check=True)
    assert (tmp_path / "calls").read_text() == "-qq install --no-install-recommends -y mosquitto\n" * 2
