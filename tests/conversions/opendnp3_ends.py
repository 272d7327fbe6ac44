"""Run opendnp3 as a `Device` or a `Client`, with the calls of `c104_ends.py`."""

import json
import queue
import sys

import opendnp3 as dnp3

from tests.drivers.dnp3.opendnp3_peer import MASTER, MEASUREMENTS, OUTSTATION, add_channel, seconds

TYPES = {"bi": "binary", "dbi": "double", "bo": "binary_output", "breaker": "binary_output",
         "ctr": "counter", "ai": "analog", "ao": "analog_output"}  # fmt: skip
ONLINE = 0x01
FLAGS = {"good": 0, "stale": 0x04, "substituted": 0x08, "blocked": 0x20, "overflow": 0x20}
CONTROLS = {
    "on": ("LATCH_ON", "NUL"),
    "off": ("LATCH_OFF", "NUL"),
    "close": ("PULSE_ON", "CLOSE"),
    "trip": ("PULSE_ON", "TRIP"),
}


class Device(dnp3.ICommandHandler):
    def __init__(self, port, points):
        super().__init__()
        self.commands, self.manager = [], dnp3.DNP3Manager(1)
        self.channel = add_channel(self.manager, port, "tcp", is_called=True)
        config = dnp3.OutstationStackConfig(dnp3.DatabaseConfig(max(at for _, at, _ in points) + 1))
        config.outstation.eventBufferConfig = dnp3.EventBufferConfig.AllTypes(100)
        config.outstation.params.solConfirmTimeout = seconds(60)
        config.link.LocalAddr, config.link.RemoteAddr = OUTSTATION, MASTER
        self.application = dnp3.IOutstationApplication()
        self.outstation = self.channel.AddOutstation("outstation", self, self.application, config)
        for point in points:
            self.set(*point, "good", dnp3.EventMode.Suppress)
        self.outstation.Enable()

    def Begin(self): ...
    def End(self): ...

    def Select(self, command, index):
        return dnp3.CommandStatus.SUCCESS

    def Operate(self, command, index, handler, operate_type):
        if isinstance(command, dnp3.ControlRelayOutputBlock):
            words = {code: word for word, code in CONTROLS.items()}
            words["PULSE_ON", "NUL"] = f"{command.onTimeMS} ms"
            self.commands += [(index, words.get((command.opType.name, command.tcc.name)))] * command.count
        else:
            self.commands.append((index, command.value))
        return dnp3.CommandStatus.SUCCESS

    def set(self, name, at, raw, quality, mode=dnp3.EventMode.Force):
        measurement = MEASUREMENTS[TYPES[name]](float(raw))
        flags = 0 if quality == "invalid" else ONLINE | FLAGS[quality]
        measurement.flags = dnp3.Flags(flags | measurement.flags.value & 0xC0)
        builder = dnp3.UpdateBuilder()
        builder.Update(measurement, at, mode)
        self.outstation.Apply(builder.Build())

    def take_commands(self):
        return [self.commands.pop(0) for _ in range(len(self.commands))]


class Tasks(dnp3.IMasterApplication):
    def __init__(self):
        super().__init__()
        self.results = queue.Queue()

    def OnTaskComplete(self, info):
        self.results.put((info.type.name, info.result.name))

    def Now(self):
        return dnp3.UTCTimestamp(0)


class Client(dnp3.ISOEHandler):
    def __init__(self, port, timeout_s):
        super().__init__()
        self.timeout_s, self.readings, self.tasks = timeout_s, {}, Tasks()
        self.manager = dnp3.DNP3Manager(1)
        self.channel = add_channel(self.manager, port, "tcp", is_called=False)
        config = dnp3.MasterStackConfig()
        config.master.responseTimeout = seconds(timeout_s)
        config.link.LocalAddr, config.link.RemoteAddr = MASTER, OUTSTATION
        self.master = self.channel.AddMaster("master", self, self.tasks, config)
        self.master.Enable()
        self._finish("ENABLE_UNSOLICITED")

    def BeginFragment(self, info): ...
    def EndFragment(self, info): ...

    def Process(self, info, values):
        for item in values:
            if not isinstance(item.value, dnp3.FrozenCounter):
                value, bits = item.value.value, item.value.flags.value
                other = "blocked" if isinstance(value, float) else "overflow"  # they share a bit
                flags = [name for name, bit in FLAGS.items() if bits & bit and name != other]
                flags += [] if bits & ONLINE else ["invalid"]
                self.readings[item.index] = (getattr(value, "value", value), flags)

    def _finish(self, awaited):
        while (task := self.tasks.results.get(timeout=self.timeout_s))[0] != awaited:
            pass
        assert task[1] == "SUCCESS", task

    def read(self, points):
        self.readings.clear()
        self.master.ScanClasses(dnp3.ClassField.AllClasses(), self)
        self._finish("USER_TASK")
        return [self.readings[at] for _, at in points]

    def command(self, name, at, raw):
        if name == "bo":
            operation, code = CONTROLS.get(raw, ("PULSE_ON", "NUL"))
            control = dnp3.ControlRelayOutputBlock(
                getattr(dnp3.OperationType, operation), getattr(dnp3.TripCloseCode, code), False, 1, 30, 0
            )
        else:
            control = dnp3.AnalogOutputFloat32(raw)
        statuses = queue.Queue()
        self.master.DirectOperate(control, at, lambda result: statuses.put(result.to_list()[0].status.name))
        self._finish("USER_TASK")
        return statuses.get(timeout=self.timeout_s) == "SUCCESS"


if __name__ == "__main__":
    end = {"Device": Device, "Client": Client}[sys.argv[1]](*json.loads(input()))
    print("null", flush=True)
    for method, *rest in map(json.loads, sys.stdin):
        print(json.dumps(getattr(end, method)(*rest)), flush=True)
