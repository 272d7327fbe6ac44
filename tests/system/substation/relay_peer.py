"""A feeder relay made of libiec61850, for `.venv-peers`: `relay_peer.py NAME PORT`.

It has a breaker, a disconnector that travels for 12 s, ten protection stages, twenty indications and eighteen
measurements, in two buffered blocks. An input line such as `PTOC1.Str.phsA=1 PTOC1.Op.general=1` makes these
changes a few milliseconds apart. The output is the relay's own log, as JSON lines.
"""

import ctypes as c
import importlib.util
import json
import sys
import threading
import time
from pathlib import Path

FOLDER = Path(importlib.util.find_spec("pyiec61850").origin).parents[1] / "pyiec61850_ng.libs"
LIBRARY = c.CDLL(str(next(FOLDER.glob("libiec61850*"))))
NAME, PORT = sys.argv[1], int(sys.argv[2])
BREAKER, DISCONNECTOR = "CSWI1.Pos.stVal", "CSWI2.Pos.stVal"
MOVING, OPEN, CLOSED = 0, 1, 2
TRAVEL_S = 12
PHASES = 7 << 18  # CDC_OPTION_PHASES_ABC
SELECT_ENHANCED, CAN_CANCEL = 4, 16
DONE, WAITING = 1, 2
TRIGGERS = 1 | 2 | 16 | 64  # data change, quality change, interrogation, and Owner
LOCK = threading.Lock()
arrivals = {}  # when each moving switch reaches its position


def call(name, *arguments):
    function = getattr(LIBRARY, name)
    function.restype = c.c_void_p
    return c.c_void_p(function(*[a.encode() if isinstance(a, str) else a for a in arguments]))


def node(reference):
    found = call("IedModel_getModelNodeByObjectReference", model, f"{NAME}LD0/{reference}")
    assert found, reference
    return found


def log(**fields):
    with LOCK:
        sys.stdout.write(json.dumps(fields) + "\n")
        sys.stdout.flush()


def now_ms():
    return time.time_ns() // 10**6


def change(at, value, time_ms, kind="change"):
    stamp = node(".".join([*at.split(".")[:2], "t"]))
    call("IedServer_updateUTCTimeAttributeValue", server, stamp, c.c_uint64(time_ms))
    if at.endswith(".f"):
        call("IedServer_updateFloatAttributeValue", server, node(at), c.c_float(value))
    elif at.startswith("CSWI"):
        call("IedServer_updateDbposValue", server, node(at), value)
    else:
        call("IedServer_updateBooleanAttributeValue", server, node(at), value)
    log(kind=kind, at=at, value=value, time_ms=time_ms)


@c.CFUNCTYPE(c.c_int, c.c_void_p, c.c_char_p, c.c_void_p, c.c_bool)
def operate(_action, switch, value, _test):
    """The library calls this again for as long as it returns WAITING."""
    at, position = switch.decode(), OPEN + ((call("MmsValue_getBoolean", c.c_void_p(value)).value or 0) & 1)
    if at not in arrivals:
        log(kind="command", at=at, value=position, time_ms=now_ms())
        arrivals[at] = time.monotonic() + (TRAVEL_S if at == DISCONNECTOR else 0.04)
        change(at, MOVING, now_ms())
    if time.monotonic() < arrivals[at]:
        return WAITING
    del arrivals[at]
    change(at, position, now_ms())
    return DONE


model = call("IedModel_create", NAME)
device = call("LogicalDevice_create", "LD0", model)
lln0, ggio = (call("LogicalNode_create", name, device) for name in ("LLN0", "GGIO1"))
status, values = (call("DataSet_create", name, lln0) for name in ("status", "values"))
initial = {BREAKER: CLOSED, DISCONNECTOR: OPEN}
for number in (1, 2):
    switch = call("LogicalNode_create", f"CSWI{number}", device)
    call("CDC_DPC_create", "Pos", switch, 0, SELECT_ENHANCED | CAN_CANCEL)
    call("DataSetEntry_create", status, f"CSWI{number}$ST$Pos", -1, None)
for number in range(1, 11):
    stage = call("LogicalNode_create", f"PTOC{number}", device)
    call("CDC_ACT_create", "Op", stage, 0)
    call("CDC_ACT_create", "Str", stage, PHASES)
    for name in ("Op", "Str"):  # a trip precedes its cause in the data set
        call("DataSetEntry_create", status, f"PTOC{number}$ST${name}", -1, None)
    for name in ("Op.general", "Str.general", "Str.phsA", "Str.phsB", "Str.phsC"):
        initial[f"PTOC{number}.{name}"] = 0
for number in range(1, 21):
    call("CDC_SPS_create", f"Ind{number}", ggio, 0)
    call("DataSetEntry_create", status, f"GGIO1$ST$Ind{number}", -1, None)
    initial[f"GGIO1.Ind{number}.stVal"] = 0
for number in range(1, 19):
    call("CDC_MV_create", f"AnIn{number}", ggio, 0, 0)
    call("DataSetEntry_create", values, f"GGIO1$MX$AnIn{number}", -1, None)
    initial[f"GGIO1.AnIn{number}.mag.f"] = 0
for name in ("status", "values"):
    call("ReportControlBlock_create", f"{name}01", lln0, None, 1, name, 1, TRIGGERS, 0, 20, 0)
config = call("IedServerConfig_create")
call("IedServerConfig_enableOwnerForRCB", config, 1)
call("IedServerConfig_setReportBufferSize", config, 1_000_000)
server = call("IedServer_createWithConfig", model, None, config)
switches = [c.c_char_p(at.encode()) for at in (BREAKER, DISCONNECTOR)]
for switch in switches:
    control = node(switch.value.decode().removesuffix(".stVal"))
    call("IedServer_setControlHandler", server, control, operate, switch)
started_ms = now_ms()
for at, value in initial.items():
    change(at, value, started_ms, "start")
call("IedServer_setLocalIpAddress", server, "127.0.0.1")
call("IedServer_start", server, PORT)
assert (call("IedServer_isRunning", server).value or 0) & 1, f"cannot listen on port {PORT}"
log(kind="ready")
for line in sys.stdin:
    for item in line.split():
        at, value = item.split("=")
        call("IedServer_lockDataModel", server)
        change(at, int(value), now_ms())
        call("IedServer_unlockDataModel", server)
        time.sleep(0.003)  # each change has a time of its own
    log(kind="done")
