"""Update bundles with the built system under another version. Only their initrd differs."""

import shutil
import stat

from gateway.appliance.image.boot_partition import loader_entry
from gateway.appliance.image.bundling import ROOT, manifest, pack
from gateway.appliance.image.initrd import CpioEntry, newc
from gateway.appliance.image.keys import find_signing
from gateway.appliance.image.plan import read_plan
from gateway.appliance.updates.update_history import Version
from tests.image.agent import HANDOVER
from tests.image.bundles import ABOUT, NOW, REPO

# `forebay run` exits at once, whoever starts it, and the trial does not wait long for it.
# The overlay's changes need a file system of their own, because switch_root empties the initrd.
BROKER_FAILS = """
mount -t tmpfs fault /run
packages=$(echo /root/opt/forebay/lib/python3*/site-packages)
over $packages $packages packages
echo 'import os, sys; "run" in sys.orig_argv and os._exit(1)' >$packages/fault.pth
unit=systemd/system/forebay-confirm.service
sed 's/update confirm/& --wait 30/' /root/usr/lib/$unit >/root/etc/$unit
"""


def make_bundle(folder, built, version, fault=""):
    """``fault`` is a script that the initrd runs before the system starts."""
    plan, slot, content = read_plan(REPO / "images", "x86-64"), built.folder / "slot", folder / "content"
    (content / "boot").mkdir(parents=True)
    shutil.copyfile(slot / ROOT, content / ROOT)
    shutil.copyfile(slot / "vmlinuz", content / "boot/vmlinuz")
    (content / "boot/initrd.img").write_bytes(_initrd((slot / "initrd.img").read_bytes(), version, fault))
    (content / "boot/entry.conf").write_text(loader_entry(plan, version, "@"))
    (content / "manifest.raucm").write_text(manifest(plan.compatible, Version(version, *NOW)))
    bundle = folder / f"forebay-{version}-x86-64.raucb"
    pack(content, bundle, find_signing(None, built.folder.parent, print))
    shutil.rmtree(content)
    return bundle


def _initrd(original, version, fault):
    ending = f"""sed 's/"version": "[^"]*"/"version": "{version}"/' /root/{ABOUT} >/run/about
mount -o bind /run/about /root/{ABOUT}
{fault}
{HANDOVER}"""
    init = (REPO / "images/initramfs/init").read_text().replace(HANDOVER, ending)
    return original + bytes(-len(original) % 4) + newc([CpioEntry("init", stat.S_IFREG | 0o755, init.encode())])
