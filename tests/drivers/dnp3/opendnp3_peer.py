"""Run opendnp3 in a separate process: `outstation PORT` listens, `master PORT` connects.

An optional third argument selects another transport: `called` for a master that listens on PORT, `calling`
for an outstation that connects, `udp=ITS_PORT`, `tls=CA,CERTIFICATE,KEY` or `serial=PATH`. For a master, a
fourth argument gives its address, optionally followed by a slash and the outstation's. The defaults are 1 for
the master and 10 for the outstation.

Each line on stdin is a command, and each line on stdout is JSON. Every handler is bound to a variable,
because the library does not keep handlers alive.
"""

import json
import sys
import threading
import time
from typing import Any

import opendnp3 as dnp3

POINTS = 5
EVENTS_MAX = 40  # per event type
MASTER, OUTSTATION = 1, 10
FILES = {"a.txt": b"a file of more than one block"}
_LOCK = threading.Lock()


def emit(**fields: Any) -> None:
    with _LOCK:
        sys.stdout.write(json.dumps(fields) + "\n")
        sys.stdout.flush()


def seconds(count: float) -> Any:
    return dnp3.TimeDuration.Milliseconds(int(count * 1000))


def command_fields(command: Any) -> dict[str, Any]:
    if isinstance(command, dnp3.ControlRelayOutputBlock):
        return {
            "operation": command.opType.name,
            "trip_close": command.tcc.name,
            "count": command.count,
            "on_ms": command.onTimeMS,
            "off_ms": command.offTimeMS,
        }
    return {"kind": type(command).__name__, "value": command.value}


class Commands(dnp3.ICommandHandler):
    """Command handler that accepts every point except 4."""

    def Begin(self) -> None: ...
    def End(self) -> None: ...

    def Select(self, command: Any, index: int) -> Any:
        emit(select=index, **command_fields(command))
        return dnp3.CommandStatus.OUT_OF_RANGE if index == 4 else dnp3.CommandStatus.SUCCESS

    def Operate(self, command: Any, index: int, handler: Any, operate_type: Any) -> Any:
        emit(operate=index, how=operate_type.name, **command_fields(command))
        return dnp3.CommandStatus.LOCAL if index == 4 else dnp3.CommandStatus.SUCCESS


class Files(dnp3.IFileHandler):
    """File handler that serves one file in blocks of ten octets."""

    def OpenFile(
        self, name: str, key: int, permissions: Any, mode: Any, block_size: int, request: int
    ) -> Any:
        emit(opened=name, mode=mode.name, key=key)
        result = dnp3.FileOpenResult()
        result.status = dnp3.FileStatus.SUCCESS if name in FILES else dnp3.FileStatus.FILE_NOT_FOUND
        result.fileHandle, result.fileSize, result.maxBlockSize = 7, len(FILES.get(name, b"")), 10
        return result

    def ReadBlock(self, handle: int, number: int) -> Any:
        result = dnp3.FileBlockResult()
        result.status = dnp3.FileStatus.SUCCESS
        result.data = list(FILES["a.txt"][number * 10 : number * 10 + 10])
        result.lastBlock = number * 10 + 10 >= len(FILES["a.txt"])
        return result

    def CloseFile(self, handle: int, request: int) -> Any:
        emit(closed=handle)
        return dnp3.FileStatus.SUCCESS

    def DeleteFile(self, name: str) -> Any:
        emit(deleted=name)
        return dnp3.FileStatus.PERMISSION_DENIED

    def GetFileInfo(self, name: str) -> Any:
        result = dnp3.FileCommandResult()
        result.status = dnp3.FileStatus.SUCCESS
        result.info.fileName, result.info.size = name, len(FILES[name])
        result.info.type = dnp3.FileType.SIMPLE_FILE
        return result

    def AuthenticateFile(self, user: str, password: str) -> Any:
        result = dnp3.OutstationFileAuthResult()
        result.status = dnp3.FileStatus.SUCCESS
        result.authKey = 99 if (user, password) == ("me", "secret") else 0
        return result

    def AbortFile(self, handle: int) -> Any:
        return dnp3.FileStatus.SUCCESS


class OutstationApplication(dnp3.IOutstationApplication):
    """Outstation application that indicates NEED_TIME until the time is written."""

    def __init__(self) -> None:
        super().__init__()
        self.needs_time = True

    def SupportsWriteAbsoluteTime(self) -> bool:
        return True

    def WriteAbsoluteTime(self, timestamp: Any) -> bool:
        emit(time_ms=timestamp.msSinceEpoch, at_ms=int(time.time() * 1000))
        self.needs_time = False
        return True

    def SupportsAssignClass(self) -> bool:
        return True

    def RecordClassAssignment(self, kind: Any, event_class: Any, start: int, stop: int) -> None:
        emit(assigned=event_class.name, kind=kind.name, start=start, stop=stop)

    def GetApplicationIIN(self) -> Any:
        indications = dnp3.ApplicationIIN()
        indications.needTime = self.needs_time
        return indications

    def ColdRestartSupport(self) -> Any:
        return dnp3.RestartMode.SUPPORTED_DELAY_COARSE

    def WarmRestartSupport(self) -> Any:
        return dnp3.RestartMode.SUPPORTED_DELAY_FINE

    def ColdRestart(self) -> int:
        return 7

    def WarmRestart(self) -> int:
        return 250

    def OnConfirmProcessed(self, is_unsolicited: bool, *left: int) -> None:
        emit(confirmed=is_unsolicited, left=left)

    def Now(self) -> Any:
        return dnp3.DNPTime(int(time.time() * 1000))


MEASUREMENTS = {
    "binary": lambda value: dnp3.Binary(bool(value)),
    "double": lambda value: dnp3.DoubleBitBinary(dnp3.DoubleBit(int(value))),
    "analog": dnp3.Analog,
    "counter": lambda value: dnp3.Counter(int(value)),
    "binary_output": lambda value: dnp3.BinaryOutputStatus(bool(value)),
    "analog_output": dnp3.AnalogOutputStatus,
}


def add_channel(manager: Any, port: int, transport: str, *, is_called: bool) -> Any:
    kind, _, more = transport.partition("=")
    endpoint = dnp3.IPEndpoint("127.0.0.1", port)
    common = ("wire", dnp3.levels.NOTHING)
    retry = dnp3.ChannelRetry(seconds(0.1), seconds(0.5))
    newest = dnp3.ServerAcceptMode.CloseExisting
    if kind == "udp":
        return manager.AddUDPChannel(*common, retry, dnp3.IPEndpoint("127.0.0.1", int(more)), endpoint, None)
    if kind == "serial":
        settings = dnp3.SerialSettings()
        settings.deviceName, settings.baud = more, 115_200
        return manager.AddSerial(*common, retry, settings, None)
    if kind == "tls":
        files = dnp3.TLSConfig(*more.split(","))
        if is_called:
            return manager.AddTLSServer(*common, newest, endpoint, files, None)
        return manager.AddTLSClient(*common, retry, [endpoint], "0.0.0.0", files, None)
    if is_called:
        return manager.AddTCPServer(*common, newest, endpoint, None)
    return manager.AddTCPClient(*common, retry, [endpoint], "0.0.0.0", None)


def run_outstation(port: int, transport: str = "tcp") -> None:
    manager = dnp3.DNP3Manager(1)
    channel = add_channel(manager, port, transport, is_called=transport != "calling")
    config = dnp3.OutstationStackConfig(dnp3.DatabaseConfig(POINTS))
    config.outstation.eventBufferConfig = dnp3.EventBufferConfig.AllTypes(EVENTS_MAX)
    config.outstation.params.allowUnsolicited = True
    config.outstation.params.selectTimeout = seconds(20)
    config.outstation.params.unsolConfirmTimeout = seconds(1)
    config.outstation.params.solConfirmTimeout = seconds(1)
    config.link.LocalAddr, config.link.RemoteAddr = OUTSTATION, MASTER
    commands, application, files = Commands(), OutstationApplication(), Files()
    outstation = channel.AddOutstation("outstation", commands, application, config, files)
    outstation.Enable()
    emit(ready=True)
    for line in sys.stdin:
        order, *rest = line.split()
        if order == "set":  # kind index value flags time_ms, repeated
            builder = dnp3.UpdateBuilder()
            for at in range(0, len(rest), 5):
                kind, index, value, flags, timestamp = rest[at : at + 5]
                measurement = MEASUREMENTS[kind](float(value))
                state = measurement.flags.value & 0xC0 if kind[0] in "bd" else 0
                measurement.flags = dnp3.Flags(int(flags) | state)
                measurement.time = dnp3.DNPTime(int(timestamp))
                builder.Update(measurement, int(index), dnp3.EventMode.Force)
            outstation.Apply(builder.Build())
        elif order == "freeze":
            builder = dnp3.UpdateBuilder()
            builder.FreezeCounter(int(rest[0]), False, dnp3.EventMode.Force)
            outstation.Apply(builder.Build())
        elif order == "restart":
            outstation.SetRestartIIN()
    manager.Shutdown()


class Values(dnp3.ISOEHandler):
    """Handler that prints every received value."""

    def BeginFragment(self, info: Any) -> None: ...
    def EndFragment(self, info: Any) -> None: ...

    def OnDeviceAttribute(self, info: Any, number: int, variation: int, value: Any) -> None:
        names = {1: "stringValue", 2: "unsignedValue", 3: "signedValue", 4: "floatValue", 5: "rawValue"}
        content = getattr(value, names[value.type.value])
        emit(attribute=variation, is_=content if isinstance(content, int | float | str) else list(content))

    def Process(self, info: Any, values: Any) -> None:
        for item in values:
            value = item.value
            content = (
                value.ToBytes() if isinstance(value, dnp3.OctetString) else getattr(value, "value", None)
            )
            if isinstance(content, bytes | bytearray):
                content = bytes(content).decode()
            elif hasattr(content, "value"):
                content = content.value
            timestamp = getattr(value, "time", None)
            emit(
                value=type(value).__name__, gv=str(info.gv), index=item.index, is_event=info.isEventVariation,
                is_=content, flags=value.flags.value if hasattr(value, "flags") else None,
                time_ms=getattr(timestamp, "value", None),
                status=value.status.name if hasattr(value, "status") else None,
            )  # fmt: skip


class MasterApplication(dnp3.IMasterApplication):
    """Master application that prints task results and the outstation's internal indications."""

    def OnReceiveIIN(self, iin: Any) -> None:
        emit(iin=[iin.LSB, iin.MSB])

    def OnTaskStart(self, kind: Any, identity: Any) -> None: ...

    def OnTaskComplete(self, info: Any) -> None:
        emit(task=info.type.name, result=info.result.name)

    def OnOpen(self) -> None: ...
    def OnClose(self) -> None: ...

    def AssignClassDuringStartup(self) -> bool:
        return False

    def Now(self) -> Any:
        return dnp3.UTCTimestamp(int(time.time() * 1000))


def control(kind: str, value: str) -> Any:
    if kind == "crob":
        return dnp3.ControlRelayOutputBlock(
            dnp3.OperationType(int(value)), dnp3.TripCloseCode.NUL, False, 2, 300, 400
        )
    return getattr(dnp3, kind)(int(value) if "Int" in kind else float(value))


def run_master(port: int, transport: str = "tcp", address: str = str(MASTER)) -> None:
    manager = dnp3.DNP3Manager(1)
    channel = add_channel(manager, port, transport, is_called=transport == "called")
    config = dnp3.MasterStackConfig()
    config.master.responseTimeout = seconds(20)  # generous for a busy machine; no test waits for it
    config.master.timeSyncMode = dnp3.TimeSyncMode.LAN
    local, _, other = address.partition("/")
    config.link.LocalAddr, config.link.RemoteAddr = int(local), int(other or OUTSTATION)
    values, application = Values(), MasterApplication()
    master = channel.AddMaster("master", values, application, config)
    callbacks = []

    def done(order: str) -> Any:
        def call(result: Any) -> None:
            points = [[point.index, point.state.name, point.status.name] for point in result.to_list()]
            emit(done=order, summary=result.summary.name, points=points)

        callbacks.append(call)
        return call

    def file_callback(order: str) -> Any:
        """Return a callback that prints the result of a file operation."""

        def call(result: Any) -> None:
            attributes = {name: getattr(result, name) for name in dir(result) if not name.startswith("_")}
            fields = {name: value for name, value in attributes.items() if isinstance(value, int | str)}
            if isinstance(attributes.get("data"), bytes | list):
                fields["data"] = bytes(attributes["data"]).decode()
            entries = [
                *attributes.get("entries", ()),
                *([attributes["info"]] if "info" in attributes else ()),
            ]
            fields["entries"] = [[entry.fileName, entry.type.name, entry.size] for entry in entries]
            emit(done=order, summary=result.summary.name, status=result.statusCode.name, **fields)

        callbacks.append(call)
        return call

    def restarted(result: Any) -> None:
        emit(done="restart", summary=result.summary.name)

    def write_deadband(point: str, value: str) -> None:
        deadband = dnp3.IndexedAnalogInputDeadband(dnp3.AnalogInputDeadband(float(value)), int(point))
        master.WriteDeadBands([deadband], file_callback("deadband"))

    def write_interval(point: str, time_ms: str, minutes: str) -> None:
        interval = dnp3.TimeAndInterval(dnp3.DNPTime(int(time_ms)), int(minutes), dnp3.IntervalUnits.Minutes)
        master.Write(interval, int(point))

    def assign(group: str, number: str) -> None:
        headers = [dnp3.Header.AllObjects(60, int(number) + 1), dnp3.Header.AllObjects(int(group), 0)]
        master.PerformFunction("assign", dnp3.FunctionCode.ASSIGN_CLASS, headers)

    orders = {
        "assign": assign,
        "scan": lambda: master.ScanClasses(dnp3.ClassField.AllClasses(), values),
        "attributes": lambda: master.Scan([dnp3.Header.Range8(0, 254, 0, 0)], values),
        "restart": lambda: master.Restart(dnp3.RestartType.COLD, restarted),
        "freeze": lambda kind="FreezeAndClear": master.Freeze(
            getattr(dnp3.FreezeType, kind), [dnp3.Header.AllObjects(20, 0)]
        ),
        "deadband": write_deadband,
        "interval": write_interval,
        "WriteFile": lambda name, text: master.WriteFile(
            name, text.encode(), dnp3.FilePermissions(), file_callback("WriteFile")
        ),
    }
    master.Enable()
    emit(ready=True)
    for line in sys.stdin:
        order, *rest = line.split()
        if order in {"sbo", "direct"}:
            act = master.SelectAndOperate if order == "sbo" else master.DirectOperate
            act(control(rest[0], rest[2]), int(rest[1]), done(line.strip()))
        elif order in orders:
            orders[order](*rest)
        else:  # ReadFile, ReadDirectory, GetFileInfo, DeleteFile, AuthenticateFile
            getattr(master, order)(*rest, file_callback(order))
    manager.Shutdown()


if __name__ == "__main__":
    {"outstation": run_outstation, "master": run_master}[sys.argv[1]](int(sys.argv[2]), *sys.argv[3:])
