"""Decode APDUs with scapy, in a separate process because it is under the GPL.

`python scapy_reader.py` reads one hexadecimal APDU per line and prints one line of JSON for each.
"""

import json
import sys

from scapy.contrib.scada.iec104 import IEC104_APDU


def to_json_value(value: object) -> object:
    """Convert a value for JSON."""
    return value.hex() if isinstance(value, bytes) else value


for line in sys.stdin:
    frame = IEC104_APDU(bytes.fromhex(line))
    found = [{name: to_json_value(value) for name, value in element.fields.items()} for element in frame.io]
    print(json.dumps({"type": frame.type_id, "rest": bytes(frame.payload).hex(), "objects": found}))
