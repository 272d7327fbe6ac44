"""Third-party DNP3 masters that receive unsolicited events and inspect each value, run as a separate process.

python -m bench.telecontrol.dnp3_masters opendnp3|dnp3py PORT
"""

import asyncio
import sys
import time
from typing import Any

MASTER, STATION = 1, 10
COUNT = [0]


def run_opendnp3(port: int) -> None:
    """Run an opendnp3 master, whose handler is called with the values of each object header."""
    import opendnp3 as dnp3

    class Opendnp3EventCounter(dnp3.ISOEHandler):
        """A handler that reads the value, index and time of each event."""

        def BeginFragment(self, info: Any) -> None: ...
        def EndFragment(self, info: Any) -> None: ...

        def Process(self, info: Any, values: Any) -> None:  # noqa: ARG002 - library API
            for event in values:
                value = event.value
                COUNT[0] += 1
                if event.index < 0 or value.value is None or value.time is None:
                    raise ValueError

    class NoOpMasterApplication(dnp3.IMasterApplication):
        """A master application whose callbacks do nothing."""

        def OnReceiveIIN(self, iin: Any) -> None: ...
        def OnTaskStart(self, kind: Any, identity: Any) -> None: ...
        def OnTaskComplete(self, info: Any) -> None: ...
        def OnOpen(self) -> None: ...
        def OnClose(self) -> None: ...

        def AssignClassDuringStartup(self) -> bool:
            return False

        def Now(self) -> Any:
            return dnp3.UTCTimestamp(int(time.time() * 1000))

    manager = dnp3.DNP3Manager(1)
    channel = manager.AddTCPClient(
        "client", dnp3.levels.NOTHING, dnp3.ChannelRetry.Default(),
        [dnp3.IPEndpoint("127.0.0.1", port)], "0.0.0.0", None,
    )  # fmt: skip
    config = dnp3.MasterStackConfig()
    config.link.LocalAddr, config.link.RemoteAddr = MASTER, STATION
    values, application = Opendnp3EventCounter(), NoOpMasterApplication()
    master = channel.AddMaster("master", values, application, config)
    master.Enable()
    while True:
        time.sleep(1)


def run_dnp3py(port: int) -> None:
    """Run a dnp3py master, which waits for unsolicited responses one at a time."""
    from dnp3.master import DefaultSOEHandler, Master, MasterConfig, MasterTcpRunner

    class Dnp3pyEventCounter(DefaultSOEHandler):
        """A handler that reads the value, index and time of each event."""

        def on_analog_input(self, values: list[Any], info: Any) -> None:  # noqa: ARG002 - library API
            for event in values:
                COUNT[0] += 1
                if event.index < 0 or event.value is None or event.timestamp is None:
                    raise ValueError

    async def main() -> None:
        master = Master(
            MasterConfig(address=MASTER, outstation_address=STATION), handler=Dnp3pyEventCounter()
        )
        async with MasterTcpRunner(master, host="127.0.0.1", port=port) as runner:
            await runner.enable_unsolicited()
            while True:
                await runner.listen_unsolicited(timeout=10)

    asyncio.run(main())


if __name__ == "__main__":
    {"opendnp3": run_opendnp3, "dnp3py": run_dnp3py}[sys.argv[1]](int(sys.argv[2]))
