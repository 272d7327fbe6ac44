"""virtual-plc on 127.0.0.1, as a `LinePeer`. Its arguments are the port and the profile.

Commands: `get DEVICE HEAD COUNT` and `set DEVICE HEAD VALUE…`, in points. Its D ends at D7999.
"""

import json
import sys

from virtual_plc.memory import Memory
from virtual_plc.server import Server

memory = Memory(sys.argv[2], {"D": (0, 7999)})
with Server("127.0.0.1", int(sys.argv[1]), sys.argv[2], memory, max_points=960) as server:
    for line in sys.stdin:
        verb, device, *numbers = line.split()
        head, *numbers = map(int, numbers)
        unit = "bits" if memory.profile.devices[device].kind == "bit" else "words"
        with server._request_lock:
            if verb == "get":
                print(json.dumps(list(getattr(memory, f"read_{unit}")(device, head, *numbers))), flush=True)
            else:
                print(json.dumps(getattr(memory, f"write_{unit}")(device, head, numbers)), flush=True)
