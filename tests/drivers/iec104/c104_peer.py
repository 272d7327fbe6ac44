"""Run c104 as a subprocess: `server PORT` or `client PORT [T3]`.

Each line on stdin is a command and each line on stdout is JSON. Never import this module: c104 wraps a GPL
library and must stay out of other processes. Annotations are not postponed here, because c104 compares them.
"""

import datetime
import json
import os
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import c104

STATION = 47
WHEN = datetime.datetime(2026, 3, 4, 5, 6, 7, 890_000, tzinfo=datetime.UTC)
PATIENCE_S = 4.0
_LOCK = threading.Lock()


def emit(**fields: Any) -> None:
    with _LOCK:
        sys.stdout.write(json.dumps(fields) + "\n")
        sys.stdout.flush()


def to_json_value(value: Any) -> Any:
    """Convert a c104 value to a JSON value."""
    if value is None or isinstance(value, bool | int | float | str):
        return value
    if isinstance(value, c104.Byte32):
        return int.from_bytes(bytes(value), sys.byteorder)
    if isinstance(value, c104.NormalizedFloat):
        return float(value)
    return int(value.value) if hasattr(value, "value") else int(value)


def info_attributes(info: Any) -> dict[str, Any]:
    """Return the attributes of a c104 information object."""
    attributes: dict[str, Any] = {}
    for name in dir(info):
        if name.startswith("_") or name in {"is_readonly", "processed_at", "value"}:
            continue
        value = getattr(info, name)
        attributes[name] = (
            value.isoformat()[:23] if isinstance(value, datetime.datetime) else to_json_value(value)
        )
    return attributes


QUALITY = c104.Quality.Invalid | c104.Quality.Substituted


def informations(timestamp: datetime.datetime | None, quality: Any = QUALITY) -> dict[str, Any]:
    """Return one information object of each kind, with bad quality by default."""
    counted = c104.BinaryCounterQuality
    is_bad = quality == QUALITY
    return {
        "SP": c104.SingleInfo(True, quality, timestamp),
        "DP": c104.DoubleInfo(c104.Double.ON, quality, timestamp),
        "ST": c104.StepInfo(c104.Int7(-5), True, quality, timestamp),
        "BO": c104.BinaryInfo(c104.Byte32(0xDEADBEEF), quality, timestamp),
        "ME_A": c104.NormalizedInfo(c104.NormalizedFloat(-0.25), quality, timestamp),
        "ME_B": c104.ScaledInfo(c104.Int16(-1234), quality, timestamp),
        "ME_C": c104.ShortInfo(3.5, quality, timestamp),
        "IT": c104.BinaryCounterInfo(
            -77, c104.UInt5(9), counted.Carry | counted.Invalid if is_bad else counted.Carry, timestamp
        ),
        "EP_D": c104.ProtectionEventInfo(c104.EventState.ON, c104.UInt16(321), quality, timestamp),
        "EP_E": c104.ProtectionStartInfo(
            c104.StartEvents.General | c104.StartEvents.PhaseL2, c104.UInt16(322), quality, timestamp
        ),
        "EP_F": c104.ProtectionCircuitInfo(c104.OutputCircuits.PhaseL3, c104.UInt16(323), quality, timestamp),
        "PS": c104.StatusAndChanged(
            c104.PackedSingle.I0 | c104.PackedSingle.I15, c104.PackedSingle.I3, quality, timestamp
        ),
    }


MONITOR = {
    "M_SP_NA_1": "SP", "M_DP_NA_1": "DP", "M_ST_NA_1": "ST", "M_BO_NA_1": "BO", "M_ME_NA_1": "ME_A",
    "M_ME_NB_1": "ME_B", "M_ME_NC_1": "ME_C", "M_IT_NA_1": "IT", "M_PS_NA_1": "PS", "M_SP_TB_1": "SP",
    "M_DP_TB_1": "DP", "M_ST_TB_1": "ST", "M_BO_TB_1": "BO", "M_ME_TD_1": "ME_A", "M_ME_TE_1": "ME_B",
    "M_ME_TF_1": "ME_C", "M_IT_TB_1": "IT", "M_EP_TD_1": "EP_D", "M_EP_TE_1": "EP_E", "M_EP_TF_1": "EP_F",
}  # fmt: skip
COMMANDS = [
    "C_SC_NA_1", "C_DC_NA_1", "C_RC_NA_1", "C_SE_NA_1", "C_SE_NB_1", "C_SE_NC_1", "C_BO_NA_1",
    "C_SC_TA_1", "C_DC_TA_1", "C_RC_TA_1", "C_SE_TA_1", "C_SE_TB_1", "C_SE_TC_1", "C_BO_TA_1",
]  # fmt: skip


def on_command(
    point: c104.Point, previous_info: c104.Information, message: c104.IncomingMessage
) -> c104.ResponseState:
    emit(
        command=point.type.name,
        address=point.io_address,
        select=message.is_select_command,
        **info_attributes(message.info),
    )
    return c104.ResponseState.FAILURE if point.io_address == 2999 else c104.ResponseState.SUCCESS


def on_clock_sync(server: c104.Server, ip: str, date_time: datetime.datetime) -> c104.ResponseState:
    emit(clock=date_time.isoformat()[:23])
    return c104.ResponseState.SUCCESS


def security(ca: str, cert: str, key: str) -> Any:
    """Return TLS settings that require a peer certificate from the same CA."""
    tls = c104.TransportSecurity(validate=True, only_known=False)
    tls.set_ca_certificate(cert=ca)
    tls.set_certificate(cert=cert, key=key)
    return tls


def serve(port: int, *files: str) -> None:
    """Run a server. For TLS, `files` are the CA, certificate and key."""
    tls = {"transport_security": security(*files)} if files else {}
    server = c104.Server(ip="127.0.0.1", port=port, tick_rate_ms=50, **tls)
    server.on_clock_sync(callable=on_clock_sync)
    station = server.add_station(common_address=STATION)
    points = {}
    for name, kind in MONITOR.items():
        kind_of = getattr(c104.Type, name)
        points[name] = station.add_point(io_address=1000 + int(kind_of.value), type=kind_of)
        points[name].info = informations(WHEN if 30 <= int(kind_of.value) <= 40 else None)[kind]
    for name in COMMANDS:
        kind_of = getattr(c104.Type, name)
        point = station.add_point(io_address=2000 + int(kind_of.value), type=kind_of)
        point.on_receive(callable=on_command)
    failing = station.add_point(io_address=2999, type=c104.Type.C_SC_NA_1)
    failing.on_receive(callable=on_command)
    careful = station.add_point(
        io_address=2998, type=c104.Type.C_DC_NA_1, command_mode=c104.CommandMode.SELECT_AND_EXECUTE
    )
    careful.on_receive(callable=on_command)
    server.start()
    emit(ready=True)
    for line in sys.stdin:
        order, *arguments = line.split()
        if order == "spontaneous":
            for name in MONITOR:
                emit(sent=name, ok=points[name].transmit(cause=c104.Cot.SPONTANEOUS))
        elif order == "good":
            for name, kind in MONITOR.items():
                has_time = 30 <= int(getattr(c104.Type, name).value) <= 40
                points[name].info = informations(WHEN if has_time else None, c104.Quality())[kind]
            emit(good=True)
        elif order == "count":
            point = points["M_ME_NC_1"]
            for number in range(int(arguments[0])):
                point.value = float(number)
                point.transmit(cause=c104.Cot.SPONTANEOUS)
            emit(counted=int(arguments[0]))
    server.stop()


def on_value(
    point: c104.Point, previous_info: c104.Information, message: c104.IncomingMessage
) -> c104.ResponseState:
    emit(
        value=point.type.name,
        address=point.io_address,
        cause=int(message.cot.value),
        **info_attributes(message.info),
    )
    return c104.ResponseState.SUCCESS


def on_new_point(client: c104.Client, station: c104.Station, io_address: int, point_type: c104.Type) -> None:
    point = station.add_point(io_address=io_address, type=point_type)
    point.on_receive(callable=on_value)


def hold_confirmation(connection: c104.Connection, data: bytes) -> None:
    """Delay a confirmation while the main thread runs: c104 misses one that arrives before it waits."""
    if len(data) > 8 and data[8] & 0x3F == 7:
        state = Path(f"/proc/self/task/{os.getpid()}/stat")
        time.sleep(0.002)
        while state.read_text().rpartition(") ")[2][0] == "R":
            time.sleep(0.002)


def went_well(order: Callable[[], bool]) -> bool:
    """Run a command, and retry once if c104 still missed the response."""
    started = time.monotonic()
    return order() or (time.monotonic() - started >= PATIENCE_S and order())


def run_client(port: int, t3_s: str = "60") -> None:
    """Run a client.

    `t3_s` is the seconds between test frames; c104 disconnects after three unconfirmed ones.
    """
    client = c104.Client(tick_rate_ms=50, command_timeout_ms=round(PATIENCE_S * 1000))
    client.on_new_point(callable=on_new_point)
    connection = client.add_connection(ip="127.0.0.1", port=port, init=c104.Init.NONE)
    connection.protocol_parameters.keep_alive_interval = int(t3_s)
    connection.on_receive_raw(callable=hold_confirmation)
    station = connection.add_station(common_address=STATION)
    timestamp = WHEN
    orders = {
        "C_SC_NA_1": c104.SingleCmd(True, c104.Qoc.SHORT_PULSE), "C_DC_NA_1": c104.DoubleCmd(c104.Double.ON),
        "C_RC_NA_1": c104.StepCmd(c104.Step.HIGHER, c104.Qoc.LONG_PULSE),
        "C_SE_NA_1": c104.NormalizedCmd(c104.NormalizedFloat(0.5), c104.UInt7(3)),
        "C_SE_NB_1": c104.ScaledCmd(c104.Int16(-99)), "C_SE_NC_1": c104.ShortCmd(2.25),
        "C_BO_NA_1": c104.BinaryCmd(c104.Byte32(0x12345678)),
        "C_SC_TA_1": c104.SingleCmd(False, c104.Qoc.PERSISTENT, timestamp),
        "C_DC_TA_1": c104.DoubleCmd(c104.Double.OFF, c104.Qoc.NONE, timestamp),
        "C_RC_TA_1": c104.StepCmd(c104.Step.LOWER, c104.Qoc.NONE, timestamp),
        "C_SE_TA_1": c104.NormalizedCmd(c104.NormalizedFloat(-0.5), c104.UInt7(0), timestamp),
        "C_SE_TB_1": c104.ScaledCmd(c104.Int16(99), c104.UInt7(0), timestamp),
        "C_SE_TC_1": c104.ShortCmd(-2.25, c104.UInt7(0), timestamp),
        "C_BO_TA_1": c104.BinaryCmd(c104.Byte32(0x12345678), timestamp),
    }  # fmt: skip
    points = {}
    for name, info in orders.items():
        kind_of = getattr(c104.Type, name)
        points[name] = station.add_point(io_address=2000 + int(kind_of.value), type=kind_of)
        points[name].info = info
    careful = station.add_point(
        io_address=2998, type=c104.Type.C_DC_NA_1, command_mode=c104.CommandMode.SELECT_AND_EXECUTE
    )
    careful.info = c104.DoubleCmd(c104.Double.ON)
    to_station = {"common_address": STATION}
    actions = {
        "interrogation": partial(connection.interrogation, **to_station),
        "counters": partial(connection.counter_interrogation, **to_station),
        "clock": partial(connection.clock_sync, **to_station),
        "test": partial(connection.test, **to_station),
        "mute": connection.mute,
        "unmute": connection.unmute,
        "careful": partial(careful.transmit, cause=c104.Cot.ACTIVATION),
        **{name: partial(point.transmit, cause=c104.Cot.ACTIVATION) for name, point in points.items()},
    }
    client.start()
    emit(ready=True)
    for line in sys.stdin:
        order = line.strip()
        emit(order=order, done=went_well(actions[order]))
    client.stop()


if __name__ == "__main__":
    {"server": serve, "client": run_client}[sys.argv[1]](int(sys.argv[2]), *sys.argv[3:])
