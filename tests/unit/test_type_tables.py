"""What differs between products or protocols stands in their table, so other code does not compare their names."""

import re
from pathlib import Path

from gateway.common.settings.plc.protocols import PROTOCOLS
from gateway.common.settings.products import PRODUCTS

SOURCE = Path(__file__).parents[2] / "gateway"
NAMES = "|".join(re.escape(f'"{name}"') for name in (*PRODUCTS, *PROTOCOLS) if name != "other")
COMPARISON = re.compile(rf"(?:[=!]= |in [({{]|startswith\(+)(?:{NAMES}|(?:OPCUA|MODBUS|MODBUS_RTU|S7|ENIP)\b)")
ALLOWED = {
    "connectors/presets/collector_config.py": "it writes each product's own configuration",
    "connectors/inputs/modbus/link.py": "it is the protocol's own module",
    "broker/services/inputs/earlier_s7.py": "it keeps a former default of S7",
    "common/settings/groups/input.py": "it names what an earlier release refuses for OPC UA",
    "manage/tag_import/tag_import.py": "it chooses among the vendors' file formats",
    "manage/tag_import/kepware_export.py": "that format writes Allen-Bradley tags differently",
    "manage/tag_import/own_layout.py": "it must not complete the name of an Allen-Bradley tag to an address",
}


def test_only_their_own_modules_compare_products_and_protocols():
    texts = {path.relative_to(SOURCE).as_posix(): path.read_text() for path in SOURCE.rglob("*.py")}
    likely = {name: text for name, text in texts.items() if "product" in text or "scheme" in text or "plc." in text}
    assert {name for name, text in likely.items() if COMPARISON.search(text)} == ALLOWED.keys()
