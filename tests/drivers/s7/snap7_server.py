"""Snap7's C++ server on 127.0.0.1 and the given port. Runs with python-snap7 2, as a `LinePeer`.

Commands: `set AREA OFFSET HEX`, `get AREA OFFSET SIZE`, `add AREA SIZE` and `mode NUMBER`. Areas are I, Q, M,
DB10 and so on. `add` replaces an area that exists.
"""

import ctypes
import json
import sys

from snap7.server import Server
from snap7.type import SrvArea

server, memory = Server(log=False), {}


def add(area, size):
    kind = {"I": SrvArea.PE, "Q": SrvArea.PA, "M": SrvArea.MK, "T": SrvArea.TM, "C": SrvArea.CT}.get(
        area, SrvArea.DB
    )
    if area in memory:
        server.unregister_area(kind, int(area[2:] or 0))
    memory[area] = (ctypes.c_uint8 * size)()
    server.register_area(kind, int(area[2:] or 0), memory[area])


for name, size in (("I", 16), ("Q", 16), ("M", 64), ("T", 64), ("C", 64), ("DB10", 2000)):
    add(name, size)
server.start_to("127.0.0.1", int(sys.argv[1]))
for line in sys.stdin:
    verb, area, *words = line.split()
    answer = None
    if verb == "set":
        data = bytes.fromhex("".join(words[1:]))
        memory[area][int(words[0]) : int(words[0]) + len(data)] = data
    elif verb == "get":
        answer = bytes(memory[area][int(words[0]) : int(words[0]) + int(words[1])]).hex()
    elif verb == "add":
        add(area, int(words[0]))
    else:
        server.set_cpu_status(int(area))
    print(json.dumps(answer), flush=True)
