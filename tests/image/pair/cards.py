"""The sections of the boxes' cards. Every gateway setting keeps its default."""

from tests.image.pair.network import BOXES, FLOATING, SERVERS

ADMIN, DEVICE, PASSWORD = "admin", "device", "correct horse"
PAIR_PASSWORD = "battery staple of line 4"


def host_sections(hostname, address):
    return f"""hostname = "{hostname}"
[[network]]
interface = "enp0s2"
allow = ["ssh"]
[[network]]
interface = "enp0s8"
address = "{address}/24"
ntp = ["{SERVERS}"]
"""


def user_section(name, role):
    return f'[[user]]\nname = "{name}"\nrole = "{role}"\npassword = "{PASSWORD}"\n'


def gateway_sections():
    return user_section(ADMIN, "admin") + user_section(DEVICE, "device")


def pair_card(letter, password=PAIR_PASSWORD):
    return f"""{host_sections(f"box-{letter}", BOXES[letter])}
[pair]
box = "{letter}"
address = "{FLOATING}/24"
interface = "enp0s8"
link = "enp0s9"
password = "{password}"
"""
