"""A control centre made of opendnp3, with its default timeouts: `dnp3_centre_peer.py OUTSTATION PORT`.

It reads everything at each connect, and then relies on unsolicited responses. An input line `INDEX POSITION`
selects and operates a switch. The output is JSON lines. Handlers are bound to variables, because the library
does not keep them alive.
"""

import json
import sys
import threading
import time

import opendnp3 as dnp3

CLOSED = 2
ONLINE = 1
PREFIXES = {"Binary": "bi", "DoubleBitBinary": "dbi", "Analog": "ai", "BinaryOutputStatus": "bo"}
LOCK = threading.Lock()


def log(**fields):
    with LOCK:
        sys.stdout.write(json.dumps(fields | {"arrival_ms": time.time_ns() // 10**6}) + "\n")
        sys.stdout.flush()


class Values(dnp3.ISOEHandler):
    def BeginFragment(self, info): ...
    def EndFragment(self, info): ...

    def Process(self, info, items):
        for item in items:
            point = item.value
            log(
                kind="event" if info.isEventVariation else "state",
                at=f"{PREFIXES[type(point).__name__]}:{item.index}",
                value=getattr(point.value, "value", point.value),
                is_good=point.flags.value & 0x3F == ONLINE,
                time_ms=point.time.value,
            )


class Application(dnp3.IMasterApplication):
    def OnReceiveIIN(self, iin): ...
    def OnTaskStart(self, kind, identity): ...
    def OnTaskComplete(self, info): ...
    def OnOpen(self): ...
    def OnClose(self): ...

    def AssignClassDuringStartup(self):
        return False

    def Now(self):
        return dnp3.UTCTimestamp(time.time_ns() // 10**6)


def on_response(result):
    for point in result.to_list():
        is_positive = result.summary.name == point.state.name == point.status.name == "SUCCESS"
        log(kind="response", at=point.index, is_positive=is_positive)


manager = dnp3.DNP3Manager(1)
endpoints = [dnp3.IPEndpoint("127.0.0.1", int(sys.argv[2]))]
retry = dnp3.ChannelRetry.Default()
channel = manager.AddTCPClient("wire", dnp3.levels.NOTHING, retry, endpoints, "127.0.0.1", None)
config = dnp3.MasterStackConfig()
config.link.LocalAddr, config.link.RemoteAddr = 1, int(sys.argv[1])
values, application = Values(), Application()
master = channel.AddMaster("master", values, application, config)
master.Enable()
log(kind="ready")
for line in sys.stdin:
    index, position = map(int, line.split())
    code = dnp3.TripCloseCode.CLOSE if position == CLOSED else dnp3.TripCloseCode.TRIP
    control = dnp3.ControlRelayOutputBlock(dnp3.OperationType.PULSE_ON, code, False, 1, 100, 100)
    master.SelectAndOperate(control, index, on_response)
manager.Shutdown()
