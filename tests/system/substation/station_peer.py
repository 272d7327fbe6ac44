"""An unbalanced IEC 101 station made of hat-drivers, for `.venv-peers`: `station_peer.py COUNT PORT`.

It has single points at the addresses 1 to COUNT. An input line such as `4=1 5=1` makes these changes, which
the station queues until they are polled. The output is its own log, as JSON lines.
"""

import asyncio
import datetime
import json
import sys
import time

from hat.drivers import iec101
from hat.drivers.iec60870 import link

ADDRESS = 3
SIZES = iec101.CauseSize.ONE, iec101.AsduAddressSize.ONE, iec101.IoAddressSize.TWO
EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)


def log(**fields):
    sys.stdout.write(json.dumps(fields) + "\n")
    sys.stdout.flush()


def single(at, value, cause, time_tag=None):
    data = iec101.SingleData(iec101.SingleValue(value), iec101.IndicationQuality(*[False] * 4))
    return iec101.DataMsg(False, 0, ADDRESS, at, data, time_tag, cause)


async def respond(connection, state):
    while True:
        for message in await connection.receive():
            await connection.send([message._replace(cause=iec101.CommandResCause.ACTIVATION_CONFIRMATION)])
            if isinstance(message, iec101.InterrogationMsg):
                for at in state:
                    await connection.send([single(at, state[at], iec101.DataResCause.INTERROGATED_STATION)])
                await connection.send([message._replace(cause=iec101.CommandResCause.ACTIVATION_TERMINATION)])


async def main(count, port):
    state = dict.fromkeys(range(1, int(count) + 1), 0)
    line = await link.create_slave_link(port, link.AddressSize.ONE)
    for at, value in state.items():
        log(kind="start", at=at, value=value, time_ms=time.time_ns() // 10**6)
    log(kind="ready")
    connection = iec101.Connection(await line.open_connection(ADDRESS, keep_alive_timeout=3600), *SIZES)
    async with asyncio.TaskGroup() as group:
        group.create_task(respond(connection, state))
        while text := await asyncio.to_thread(sys.stdin.readline):
            for item in text.split():
                at, value = map(int, item.split("="))
                state[at], time_ms = value, time.time_ns() // 10**6
                time_tag = iec101.time_from_datetime(EPOCH + datetime.timedelta(milliseconds=time_ms))
                log(kind="change", at=at, value=value, time_ms=time_ms)
                await connection.send([single(at, value, iec101.DataResCause.SPONTANEOUS, time_tag)])
                await asyncio.sleep(0.003)  # each change has a time of its own
            log(kind="done")


asyncio.run(main(*sys.argv[1:]))
