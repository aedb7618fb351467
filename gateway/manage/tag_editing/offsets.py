"""Let the offset of a counter follow its scale. That of a measurement, such as -40 °C, is no count and stays."""

from gateway.common.settings.groups.counts import number_text
from gateway.common.settings.plc.scaling import number_of


def rescaled_offset(offset: str, scale: str, new_scale: str) -> str:
    """Raises TagError."""
    if not offset or scale == new_scale:
        return offset
    return number_text(
        number_of("offset", offset) * number_of("scale", new_scale or "1") / number_of("scale", scale or "1")
    )
