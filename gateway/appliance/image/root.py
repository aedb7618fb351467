"""The root file system: Debian's packages and Forebay's, made into one read-only squashfs."""

import json
import os
import shutil
from collections.abc import Sequence
from pathlib import Path
from shlex import quote
from typing import Final

from gateway import __version__
from gateway.appliance.image.apt_sources import SUITE, Source
from gateway.appliance.image.build_tools import environment, run
from gateway.appliance.image.initrd import dependencies, module_name, modules_below, named
from gateway.appliance.image.plan import BuildError, ImagePlan

PACKAGES: Final = (
    "busybox-static",
    "ca-certificates",
    "chrony",
    "dbus",
    "dosfstools",
    "drbd-utils",  # only for a standby pair, like keepalived
    "e2fsprogs",
    "fdisk",
    "init-system-helpers",
    "initramfs-tools",  # the kernel package needs a generator, though none is run
    "keepalived",
    "kmod",
    "netbase",  # the names of protocols and services
    "nftables",
    "openssh-server",
    "rauc",
    "rauc-service",
    "rsyslog",  # only for forebay-syslog.service
    "systemd",
    "systemd-resolved",
    "systemd-sysv",
    "udev",
    "zstd",
)
UNITS: Final = ("systemd-networkd.service", "forebay-provision.service", "forebay-syslog.service")
_EXCLUDED: Final = (
    "/usr/share/doc/*",
    "/usr/share/man/*",
    "/usr/share/info/*",
    "/usr/share/locale/*",
    "/usr/share/i18n/*",
    "/usr/share/lintian/*",
    "/usr/share/bug/*",
    "/usr/share/bash-completion/*",
    "/usr/share/fish/*",
    "/usr/share/zsh/*",
    "/usr/lib/firmware/rt[lw]*",  # Realtek Wi-Fi and Bluetooth
)
_INCLUDED: Final = ("/usr/share/doc/*/copyright", "/usr/lib/firmware/rtl_nic*")
# of no use where nothing is ever installed, or different at each build
_REMOVED: Final = (
    "boot/*",
    "var/cache/*",
    "var/lib/apt",
    "var/lib/dpkg",
    "var/lib/systemd/*",
    "var/log/*",
    "var/lib/dbus/machine-id",
    "etc/machine-id",
    "etc/hostname",
    "etc/resolv.conf",
    "etc/apt",
    "etc/ssh/ssh_host_*",
    "etc/systemd/system/sshd.*",
    "etc/systemd/system/*.wants/ssh.*",
    "etc/systemd/system/*.wants/sshd*",
    "etc/systemd/system/ssh*.wants",
    "etc/systemd/system/syslog.service",
    "etc/systemd/system/*.wants/rsyslog.service",
    "usr/lib/modules-load.d/drbd.conf",
    "usr/lib/udev/rules.d/65-drbd.rules",
    "etc/passwd-",
    "etc/group-",
    "etc/shadow-",
    "etc/gshadow-",
    "etc/.pwd.lock",
    "root/.*",
    "tmp/*",
    "usr/lib/systemd/boot",
    "usr/lib/linux-image-*",
    "usr/lib/modules/*/dtb",
    "usr/lib/modules/*/vmlinuz*",
    "usr/lib/raspi-firmware",
    "bin/busybox",
    "initrd.img*",
    "vmlinuz*",
)


def bootstrap(plan: ImagePlan, sources: Sequence[Source], packages: Sequence[Path], root: Path, epoch: int) -> None:
    """Install Debian's packages and these .deb files into ``root``. Raises BuildError."""
    listed = root.with_name("sources.list")
    listed.write_text("".join(source.line() + "\n" for source in sources))
    setup = ["mkdir -p $1/forebay-packages", *(f"cp {quote(str(path))} $1/forebay-packages/" for path in packages)]
    hooks = [
        " && ".join(setup),
        'chroot "$1" sh -c "dpkg -i /forebay-packages/*.deb" && rm -r "$1/forebay-packages"' if packages else "true",
        f'chroot "$1" systemctl enable {" ".join(UNITS)}',
    ]
    command: list[str | Path] = ["mmdebstrap", "--mode=root", "--variant=apt", "--format=directory", "--quiet"]
    command += [f"--architectures={plan.arch}", f"--include={','.join([plan.kernel, *PACKAGES, *plan.packages])}"]
    command += [f"--dpkgopt=path-exclude={pattern}" for pattern in _EXCLUDED]
    command += [f"--dpkgopt=path-include={pattern}" for pattern in _INCLUDED]
    # the mirror may be a snapshot
    command += ['--aptopt=Acquire::Check-Valid-Until "false"', '--aptopt=APT::Install-Recommends "false"']
    command += [f"--include={_interpreter_needs(path)}" for path in packages]
    command += [f"--customize-hook={hook}" for hook in hooks]
    if plan.backports:
        pin = f"Package: {' '.join(plan.backports)}\nPin: release n={SUITE}-backports\nPin-Priority: 500\n"
        folder = '"$1/etc/apt/preferences.d"'
        command.append(f"--setup-hook=mkdir -p {folder} && printf %s {quote(pin)} >{folder}/backports")
    env = {"INITRD": "No"}  # the initrd is written here, not by the kernel's package
    if plan.arch == "arm64":
        # Debian 13 uses pointer authentication if the CPU has it, and QEMU emulates that very slowly
        env["QEMU_CPU"] = "cortex-a53"
    run([*command, SUITE, root, listed], environment(epoch, env))


def _interpreter_needs(package: Path) -> str:
    """Return the names of the Debian packages that the Python in Forebay's package needs."""
    return run(["dpkg-deb", "--field", package, "Interpreter-Needs"], environment(0)).decode().strip()


def kernel_release(root: Path) -> str:
    """Return the release of the only kernel in the root. Raises BuildError."""
    found = sorted(path.name for path in (root / "lib/modules").iterdir())
    if len(found) != 1:
        raise BuildError(f"{root}/lib/modules: expected one kernel, found {', '.join(found) or 'none'}")
    return found[0]


def require_drivers(plan: ImagePlan, root: Path) -> None:
    """Raise BuildError for a listed driver that the kernel has neither as a module nor built in, and for another
    version of DRBD than the pair's commands are written for.
    """
    folder = root / "lib/modules" / kernel_release(root)
    built_in = (folder / "modules.builtin").read_text().split()
    present = dependencies((folder / "modules.dep").read_text())
    present |= {path: [] for path in built_in}
    missing = [name for name in plan.modules_early if not named(present, [name])]
    missing += [prefix for prefix in plan.modules_keep if not modules_below(present, [prefix])]
    if missing:
        raise BuildError(f"{plan.folder}/image.toml: the kernel {folder.name} has no {', '.join(missing)}")
    for module in (path for path in named(present, ["drbd"]) if module_name(path) == "drbd"):
        version = run(["modinfo", "--field=version", folder / module], environment(0)).decode().strip()
        if not version.startswith("8.4."):
            raise BuildError(f"the kernel {folder.name} has DRBD {version or '?'}, but a standby pair needs DRBD 8.4")


def trim_modules(plan: ImagePlan, root: Path, epoch: int) -> None:
    """Remove the kernel modules that the image description neither lists nor needs."""
    release = kernel_release(root)
    folder = root / "lib/modules" / release
    needs = dependencies((folder / "modules.dep").read_text())
    stay = modules_below(needs, plan.modules_keep).union(named(needs, plan.modules_early))
    for path in needs.keys() - stay:
        (folder / path).unlink()
    run(["depmod", "-b", root, release], environment(epoch))


def finish(plan: ImagePlan, root: Path, overlay: Path, keyring: bytes, disk_id: str) -> None:
    """Add Forebay's files, and remove those that an appliance does not need."""
    for pattern in _REMOVED:
        for path in sorted(root.glob(pattern)):
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)
            else:
                path.unlink()
    for name in ("boot", "settings", "data", "etc/forebay", "etc/rauc", "var/lib"):
        (root / name).mkdir(parents=True, exist_ok=True)
    copy_tree(overlay, root)
    copy_tree(plan.folder / "overlay", root)
    lists = filter(Path.exists, (overlay.with_name("links.txt"), plan.folder / "links.txt"))
    for line in (line for path in lists for line in path.read_text().splitlines()):
        if line and not line.startswith("#"):
            name, target = line.split()
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            _link(root / name, target)
    (root / "etc/machine-id").touch()
    (root / "etc/hostname").write_text("forebay\n")
    (root / "usr/lib/clock-epoch").touch()  # systemd advances the clock to its mtime: the time of the build
    (root / "etc/fstab").write_text("")
    (root / "etc/rauc/keyring.pem").write_bytes(keyring)
    about = {"board": plan.board, "version": __version__, "compatible": plan.compatible, "boot": plan.boot}
    (root / "usr/lib/forebay").mkdir(exist_ok=True)
    about["serial_ports"] = " ".join(plan.serial_ports)
    about["disk_id"] = disk_id  # as shipped: a disk that still has it was never started
    (root / "usr/lib/forebay/image.json").write_text(json.dumps(about, indent=2) + "\n")


def copy_tree(source: Path, target: Path) -> None:
    """Copy files and links into the root, world-readable, and executable if the source is."""
    for path in sorted(source.rglob("*")):
        to = target / path.relative_to(source)
        if path.is_symlink():
            to.parent.mkdir(parents=True, exist_ok=True)
            _link(to, os.readlink(path))
        elif path.is_dir():
            if not to.is_dir():
                to.mkdir(parents=True)
        else:
            to.parent.mkdir(parents=True, exist_ok=True)
            to.unlink(missing_ok=True)
            shutil.copyfile(path, to)
            to.chmod(0o755 if path.stat().st_mode & 0o100 else 0o644)


def _link(path: Path, to: str) -> None:
    if path.is_dir() and not path.is_symlink():
        path.rmdir()
    else:
        path.unlink(missing_ok=True)
    path.symlink_to(to)


def squash(root: Path, out: Path, epoch: int) -> None:
    """Pack the root into a reproducible squashfs."""
    out.unlink(missing_ok=True)
    command: list[str | Path] = [
        "mksquashfs",
        root,
        out,
        "-comp",
        "zstd",
        "-Xcompression-level",
        "15",
        "-b",
        "256K",
        "-no-progress",
    ]
    command += ["-noappend", "-all-time", str(epoch), "-quiet", "-no-exports"]
    env = environment(epoch)
    del env["SOURCE_DATE_EPOCH"]  # mksquashfs takes it or options, not both
    run([*command, "-mkfs-time", str(epoch)], env)
