"""A pair of boxes in its plant."""

from gateway.common.status.pair import PROTECTED
from tests.image.laptop import Laptop
from tests.image.pair.api import Api
from tests.image.pair.box import LINK, PLANT, Box
from tests.image.pair.cards import gateway_sections, pair_card
from tests.image.pair.clients import Collector, Device
from tests.image.pair.network import FLOATING
from tests.image.pair.progress import BOOT_S, say, wait_until

FILLER = "/etc/forebay/filler"  # on the volume, but not in the store


class Plant:
    def __init__(self, folder, built, network, historian):
        self.folder, self.built, self.network, self.historian = folder, built, network, historian
        self.boxes = {}  # those of the pair, by letter
        self.flashed = []
        self.api = None

    def flash(self, letter, card):
        self.flashed.append(Box(self.folder, self.built, letter, card))
        return self.flashed[-1]

    def found_pair(self):
        """Set up a new pair from two blank boxes, with an empty database."""
        for box in self.boxes.values():
            box.power_off()
        self.historian.reset()
        self.boxes = {"a": self.flash("a", pair_card("a") + gateway_sections()), "b": self.flash("b", pair_card("b"))}
        for box in self.boxes.values():
            box.power_on()
        self.expect_protected()
        assert self.active().letter == "a"
        self.api = self.log_in(self.boxes["a"], FLOATING)
        self.historian.add_output(self.api)
        with self.device("first") as device:
            device.expect_service()
        self.historian.expect_acknowledged(device)

    def log_in(self, box, address):
        ca = wait_until("the CA is on the card", lambda: box.attempt("cat /settings/ca.crt").stdout, BOOT_S)
        return Api(address, ca)

    def replace(self, box, sections=""):
        """Destroy a box with its disk, and return its blank spare, which is still off."""
        box.destroy()
        self.boxes[box.letter] = self.flash(box.letter, pair_card(box.letter) + sections)
        return self.boxes[box.letter]

    def serving(self):
        return [box for box in self.boxes.values() if box.serves()]

    def active(self):
        serving = self.serving()
        assert len(serving) == 1, [box.name for box in serving]
        return serving[0]

    def other(self, box):
        return self.boxes["b" if box.letter == "a" else "a"]

    def standby(self):
        return self.other(self.active())

    def statuses(self):
        return [box.status() for box in self.boxes.values()]

    def expect_protected(self):
        def is_protected():
            return all(status.get("state") == PROTECTED for status in self.statuses())

        wait_until("both boxes say protected", is_protected, BOOT_S, 4, self.statuses)

    def set_link(self, up):
        say("connecting the direct link" if up else "cutting the direct link")
        for box in self.boxes.values():
            box.set_carrier(LINK, up)

    def heal(self):
        """Undo every fault, and wait for the pair to recover."""
        for box in self.flashed:
            if box not in self.boxes.values():
                box.destroy()
        self.network.connect_uplink()
        self.historian.connect_cable()
        for box in self.boxes.values():
            box.attach()
            if box.has_disk_errors or not box.machine.is_running():
                box.power_off()
                box.power_on()
            else:
                box.thaw()
                box.set_carrier(PLANT, True)
                box.set_carrier(LINK, True)
                box.attempt(f"rm -f {FILLER}")
        self.expect_protected()

    def save_diagnoses(self, label):
        for box in self.flashed:
            if box.machine.is_running():
                box.save_diagnoses(label)

    def device(self, name, side="a", **options):
        return Device(self.network.sides[side], name, **options)

    def collector(self, name):
        """Return a stopped TLS collector that has a session for the devices ``NAME/...``."""
        added = self.api.call("POST", "/collectors", product="other", name=name, topics=[f"plant/{name}/#"])
        login = {"user": name, "password": added["password"], "tls": self.api.tls}
        with Collector(self.network.sides["a"], name, **login) as collector:
            wait_until("the collector has subscribed", lambda: collector.is_subscribed, explain=lambda: collector.error)
        return collector

    def cli(self, line):
        """Run a command on the owner's laptop, and return the finished process."""
        (self.folder / "ca.crt").write_text(self.api.ca)
        (self.folder / "token").touch(0o600)
        (self.folder / "token").write_text(self.api.token)
        return Laptop(self.folder).attempt(f"--url https://{FLOATING}:8443 --token-file token --ca ca.crt {line}")
