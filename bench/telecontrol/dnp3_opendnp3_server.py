"""An opendnp3 outstation that generates analog events continuously, run as a separate process.

python -m bench.telecontrol.dnp3_opendnp3_server PORT
"""

import sys
import time
from typing import Any

import opendnp3 as dnp3

POINTS = 100
EVENTS_MAX = 20_000  # event buffer size; events that do not fit are dropped
BURST = 100  # changes per point in one update


class RejectingCommandHandler(dnp3.ICommandHandler):
    """A command handler that rejects all commands."""

    def Begin(self) -> None: ...
    def End(self) -> None: ...

    def Select(self, command: Any, index: int) -> Any:  # noqa: ARG002 - library API
        return dnp3.CommandStatus.NOT_SUPPORTED

    def Operate(self, command: Any, index: int, handler: Any, how: Any) -> Any:  # noqa: ARG002 - as above
        return dnp3.CommandStatus.NOT_SUPPORTED


class OutstationApplication(dnp3.IOutstationApplication):
    """An outstation application that records how many events remain unconfirmed."""

    def __init__(self) -> None:
        super().__init__()
        self.left = 0

    def OnConfirmProcessed(self, is_unsolicited: bool, *left: int) -> None:  # noqa: ARG002, FBT001 - as above
        self.left = sum(left)

    def Now(self) -> Any:
        return dnp3.DNPTime(int(time.time() * 1000))


def main() -> None:
    """Generate events until terminated."""
    manager = dnp3.DNP3Manager(1)
    channel = manager.AddTCPServer(
        "server", dnp3.levels.NOTHING, dnp3.ServerAcceptMode.CloseExisting,
        dnp3.IPEndpoint("127.0.0.1", int(sys.argv[1])), None,
    )  # fmt: skip
    config = dnp3.OutstationStackConfig(dnp3.DatabaseConfig(POINTS))
    config.outstation.eventBufferConfig = dnp3.EventBufferConfig.AllTypes(EVENTS_MAX)
    config.outstation.params.allowUnsolicited = True
    config.link.LocalAddr, config.link.RemoteAddr = 10, 1
    commands, application = RejectingCommandHandler(), OutstationApplication()
    outstation = channel.AddOutstation("outstation", commands, application, config, None)
    outstation.Enable()
    number = 0
    while True:
        number += 1
        builder = dnp3.UpdateBuilder()
        for _ in range(BURST):
            for index in range(POINTS):
                builder.Update(dnp3.Analog(float(number)), index, dnp3.EventMode.Force)
        outstation.Apply(builder.Build())
        time.sleep(0.02)


if __name__ == "__main__":
    main()
