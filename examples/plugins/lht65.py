"""The uplinks of a Dragino LHT65, as ChirpStack publishes them."""

import base64
import json
import struct

from gateway.kit.functions import decoder


@decoder
def decode(payload: bytes) -> dict[str, object] | None:
    uplink = json.loads(payload)
    if uplink.get("fPort") != 2:  # not a measurement
        return None
    battery, temperature, humidity = struct.unpack_from(">HhH", base64.b64decode(uplink["data"]))
    fields = {"battery": (battery & 0x3FFF) / 1000, "temperature": temperature / 100}
    return {"time": uplink["time"], "humidity": humidity / 10, **fields}
