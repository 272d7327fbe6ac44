"""Run c104 as a `Device` or a `Client`. Each input line is a call in JSON, and each output line its result.

Never import this module: c104 wraps a GPL library. Annotations are not postponed, because c104 compares them.
"""

import json
import queue
import sys
import time

import c104

COMMAND_OFFSET = 10_000
TYPES = {  # monitor type, command type, their information objects, and the constructor of a value
    "single": ("M_SP_NA_1", "C_SC_NA_1", c104.SingleInfo, c104.SingleCmd, bool),
    "double": ("M_DP_NA_1", "C_DC_NA_1", c104.DoubleInfo, c104.DoubleCmd, c104.Double),
    "step": ("M_ST_NA_1", "C_RC_NA_1", c104.StepInfo, c104.StepCmd, c104.Int7),
    "bitstring": ("M_BO_NA_1", "C_BO_NA_1", c104.BinaryInfo, c104.BinaryCmd,
                  lambda raw: c104.Byte32(raw.to_bytes(4, sys.byteorder))),  # it turns small integers into 0
    "normalized": ("M_ME_NA_1", "C_SE_NA_1", c104.NormalizedInfo, c104.NormalizedCmd,
                   lambda raw: c104.NormalizedFloat(raw / 2**15)),
    "scaled": ("M_ME_NB_1", "C_SE_NB_1", c104.ScaledInfo, c104.ScaledCmd, c104.Int16),
    "float": ("M_ME_NC_1", "C_SE_NC_1", c104.ShortInfo, c104.ShortCmd, float),
    "counter": ("M_IT_NA_1", None, c104.BinaryCounterInfo, None, int),
}  # fmt: skip
WORDS = {
    "C_SC_NA_1": {"on": True, "off": False},
    "C_DC_NA_1": {"on": c104.Double.ON, "off": c104.Double.OFF},
    "C_RC_NA_1": {"raise": c104.Step.HIGHER, "lower": c104.Step.LOWER},
}
FLAGS = {
    "invalid": c104.Quality.Invalid,
    "stale": c104.Quality.NonTopical,
    "substituted": c104.Quality.Substituted,
    "blocked": c104.Quality.Blocked,
    "overflow": c104.Quality.Overflow,
}
CONFIRMATION, TERMINATION, NEGATIVE = 7, 10, 0x40


def to_number(value):
    if isinstance(value, c104.Byte32):
        return int.from_bytes(bytes(value), sys.byteorder)
    if isinstance(value, c104.NormalizedFloat):
        return round(float(value) * 2**15)
    return value if isinstance(value, bool | float) else int(value)


class Device:
    def __init__(self, port, points):
        self.server = c104.Server(ip="127.0.0.1", port=port, tick_rate_ms=50)
        self.station = self.server.add_station(common_address=1)
        self.commands = []
        for name, at, raw in points:
            monitor, command, *_ = TYPES[name]
            self.station.add_point(io_address=at, type=getattr(c104.Type, monitor))
            self._store(name, at, raw, "good")
            if command:
                point = self.station.add_point(
                    io_address=at + COMMAND_OFFSET, type=getattr(c104.Type, command)
                )
                point.on_receive(callable=self._on_command)
        self.server.start()

    def _store(self, name, at, raw, quality):
        _, _, info, _, make = TYPES[name]
        arguments = [FLAGS.get(quality, c104.Quality())]
        if name == "step":
            arguments.insert(0, False)
        elif name == "counter":
            flags = c104.BinaryCounterQuality
            arguments = [c104.UInt5(0), flags() if quality == "good" else flags.Invalid]
        self.station.get_point(at).info = info(make(raw), *arguments)

    def _on_command(
        self, point: c104.Point, previous_info: c104.Information, message: c104.IncomingMessage
    ) -> c104.ResponseState:
        info = message.info
        effect = to_number(info.value)
        for word, value in WORDS.get(point.type.name, {}).items():
            if value == info.value:
                effect = f"{word} {info.qualifier.name}".removesuffix(" NONE")
        self.commands.append((point.io_address - COMMAND_OFFSET, effect))
        return c104.ResponseState.SUCCESS

    def set(self, name, at, raw, quality):
        self._store(name, at, raw, quality)
        assert self.station.get_point(at).transmit(cause=c104.Cot.SPONTANEOUS)

    def take_commands(self):
        return [self.commands.pop(0) for _ in range(len(self.commands))]


class Client:
    """A control centre. It takes confirmations from the frames, as c104 misses those that arrive early."""

    def __init__(self, port, timeout_s):
        self.timeout_s, self.causes, self.readings = timeout_s, queue.Queue(), {}
        self.client = c104.Client(tick_rate_ms=50, command_timeout_ms=1)
        self.connection = self.client.add_connection(ip="127.0.0.1", port=port, init=c104.Init.NONE)
        self.connection.on_receive_raw(callable=self._on_frame)
        self.client.on_new_point(callable=self._on_point)
        self.station = self.connection.add_station(common_address=1)
        self.client.start()
        deadline = time.monotonic() + timeout_s
        while self.connection.state != c104.ConnectionState.OPEN:
            assert time.monotonic() < deadline, self.connection.state
            time.sleep(0.05)
            if self.connection.state == c104.ConnectionState.OPEN_MUTED:
                self.connection.unmute()

    def _on_frame(self, connection: c104.Connection, data: bytes) -> None:
        if len(data) > 8:
            self.causes.put((data[6], data[8]))

    def _on_point(
        self, client: c104.Client, station: c104.Station, io_address: int, point_type: c104.Type
    ) -> None:
        station.add_point(io_address=io_address, type=point_type).on_receive(callable=self._on_value)

    def _on_value(
        self, point: c104.Point, previous_info: c104.Information, message: c104.IncomingMessage
    ) -> c104.ResponseState:
        flags = [name for name, flag in FLAGS.items() if message.info.quality.value & flag.value]
        self.readings[point.io_address] = (to_number(message.info.value), flags)
        return c104.ResponseState.SUCCESS

    def _is_positive(self, kind, awaited):
        while True:
            found, cause = self.causes.get(timeout=self.timeout_s)
            if awaited == CONFIRMATION and cause == TERMINATION | NEGATIVE:
                continue  # of an earlier command: `Device` does not move its switches by itself
            if found == kind.value and (cause == awaited or cause & NEGATIVE):
                return cause == awaited

    def read(self, points):
        self.readings.clear()
        self.connection.interrogation(common_address=1, wait_for_response=False)
        assert self._is_positive(c104.Type.C_IC_NA_1, TERMINATION)
        self.connection.counter_interrogation(common_address=1, wait_for_response=False)
        assert self._is_positive(c104.Type.C_CI_NA_1, TERMINATION)
        return [self.readings[at] for _, at in points]

    def command(self, name, at, raw):
        _, command, _, info, make = TYPES[name]
        kind, at = getattr(c104.Type, command), at + COMMAND_OFFSET
        point = self.station.get_point(at) or self.station.add_point(io_address=at, type=kind)
        if isinstance(raw, str):
            word, _, qualifier = raw.partition(" ")
            point.info = info(WORDS[command][word], getattr(c104.Qoc, qualifier or "NONE"))
        else:
            point.info = info(make(raw))
        point.transmit(cause=c104.Cot.ACTIVATION)
        return self._is_positive(kind, CONFIRMATION)


if __name__ == "__main__":
    end = {"Device": Device, "Client": Client}[sys.argv[1]](*json.loads(input()))
    print("null", flush=True)
    for method, *rest in map(json.loads, sys.stdin):
        print(json.dumps(getattr(end, method)(*rest)), flush=True)
