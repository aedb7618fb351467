"""The topics of decoded Sparkplug data: PREFIX/GROUP/NODE/DEVICE, followed by the metric's name.

The first four parts always identify the source, so that no name can reach another source's topics and the ACL of the
source can be applied to readers. Characters that a topic cannot have are percent-encoded.
"""

from typing import Final

NO_DEVICE: Final = "_"  # the device level of a node's own metrics

DEFAULT_PREFIX: Final = "uns"


def source_topic(prefix: str, group: str, node: str, device: str | None) -> str:
    if device is None:
        level: str = NO_DEVICE
    elif device == NO_DEVICE:
        level = "%5F"  # a device that really has this name
    else:
        level = device.replace("%", "%25")
    return f"{prefix}/{group}/{node}/{level}"


def metric_levels(name: str, most: int) -> str:
    """Encode a metric's name as topic levels, split at its slashes into at most ``most`` levels; 0 = no limit."""
    levels = name.split("/", most - 1)
    if name.isprintable() and "/" not in levels[-1] and "%" not in name and "+" not in name and "#" not in name:
        return name
    return "/".join(["".join([_encoded(character) for character in level]) for level in levels])


def _encoded(character: str) -> str:
    if character in "%+#/" or not character.isprintable():
        return "".join([f"%{byte:02X}" for byte in character.encode()])
    return character


def sources_of(prefix: str, filter: str) -> list[str]:
    """Return the Sparkplug filters for the births and data behind a decoded topic or filter. Other topics have none."""
    levels = filter.split("/")
    depth = prefix.count("/") + 1
    if "#" in levels:
        levels = levels[:-1] + ["+"] * (depth + 3)
    if len(levels) < depth + 3 or filter.startswith("$"):
        return []
    for level, own in zip(levels, prefix.split("/"), strict=False):
        if level != "+" and level != own:
            return []
    group, node, device = levels[depth], levels[depth + 1], levels[depth + 2]
    found: list[str] = []
    if device in (NO_DEVICE, "+"):
        found += [f"spBv1.0/{group}/{kind}/{node}" for kind in ("NBIRTH", "NDATA")]
    if device != NO_DEVICE:
        device = NO_DEVICE if device == "%5F" else device.replace("%25", "%")
        found += [f"spBv1.0/{group}/{kind}/{node}/{device}" for kind in ("DBIRTH", "DDATA")]
    return found
