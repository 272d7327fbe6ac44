"""A control centre made of c104, with its default timeouts: `iec104_centre_peer.py STATION PORT`.

It never interrogates, so it has only the gateway's events.
An input line `ADDRESS POSITION` operates a switch. The output is JSON lines.
Never import this module: c104 wraps a GPL library.
"""

import datetime
import json
import os
import sys
import threading
import time
from pathlib import Path

import c104

DOUBLE_COMMAND, TERMINATION, NEGATIVE = 46, 10, 0x40
SPONTANEOUS_CAUSES = {c104.Cot.SPONTANEOUS, c104.Cot.RETURN_INFO_REMOTE, c104.Cot.RETURN_INFO_LOCAL}
LOCK = threading.Lock()


def log(**fields):
    with LOCK:
        sys.stdout.write(json.dumps(fields | {"arrival_ms": time.time_ns() // 10**6}) + "\n")
        sys.stdout.flush()


def on_value(
    point: c104.Point, previous_info: c104.Information, message: c104.IncomingMessage
) -> c104.ResponseState:
    info = message.info
    stamp = info.recorded_at
    log(
        kind="event" if message.cot in SPONTANEOUS_CAUSES else "state",
        at=point.io_address,
        value=getattr(info.value, "value", info.value),
        is_good=info.quality.is_good(),
        time_ms=stamp and round(stamp.replace(tzinfo=datetime.UTC).timestamp() * 1000),
    )
    return c104.ResponseState.SUCCESS


def on_new_point(client: c104.Client, station: c104.Station, io_address: int, point_type: c104.Type) -> None:
    station.add_point(io_address=io_address, type=point_type).on_receive(callable=on_value)


def on_frame(connection: c104.Connection, data: bytes) -> None:
    """Log terminations, for which c104 has no callback, and hold confirmations until it waits for them."""
    if len(data) <= 15 or data[6] != DOUBLE_COMMAND:
        return
    if data[8] & 0x3F == TERMINATION:
        log(kind="termination", at=int.from_bytes(data[12:15], "little"), is_positive=not data[8] & NEGATIVE)
        return
    state = Path(f"/proc/self/task/{os.getpid()}/stat")  # c104 misses a confirmation that arrives too soon
    time.sleep(0.002)
    while state.read_text().rpartition(") ")[2][0] == "R":
        time.sleep(0.002)


def operate(at, position):
    """Send a direct command. After a selection, c104 would wait for the termination, and for only 10 s."""
    point = station.get_point(io_address=at) or station.add_point(io_address=at, type=c104.Type.C_DC_NA_1)
    point.info = c104.DoubleCmd(c104.Double(position))
    log(kind="response", at=at, is_positive=point.transmit(cause=c104.Cot.ACTIVATION))


def keep_started():
    """Send STARTDT on each new connection. c104 itself sometimes omits it."""
    while True:
        if connection.state == c104.ConnectionState.OPEN_MUTED:
            connection.unmute()
        time.sleep(0.2)


client = c104.Client()
client.on_new_point(callable=on_new_point)
connection = client.add_connection(ip="127.0.0.1", port=int(sys.argv[2]), init=c104.Init.NONE)
connection.on_receive_raw(callable=on_frame)
station = connection.add_station(common_address=int(sys.argv[1]))
client.start()
threading.Thread(target=keep_started, daemon=True).start()
log(kind="ready")
for line in sys.stdin:
    operate(*map(int, line.split()))
client.stop()
