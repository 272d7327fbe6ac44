"""An OPC UA address space and client over a real journal."""

import asyncio
from types import SimpleNamespace

from drivers.opcua import structures
from drivers.opcua.history.history_reading import HistoryReading
from drivers.opcua.services import ServiceError
from drivers.opcua.wire.values import BuiltInType, NodeId
from gateway.core import quality as q
from gateway.core.point import ValueType
from gateway.pipeline.status.history import HistoryService
from tests.drivers.opcua.served import Session
from tests.pipeline.journal.historian_model import PUMP, HistoryModel
from tests.pipeline.journal.support import SECOND_NS as S
from tests.support.timeouts import scaled_timeout

TREND, OTHER = NodeId(1, "trend"), NodeId(1, "other")
AVERAGE, SLOPED, MINIMUM, MAXIMUM, COUNT, START, END, DELTA, GOOD_MS, TIME_AVERAGE, INTERPOLATIVE = (
    NodeId(0, number) for number in (2342, 2343, 2346, 2347, 2352, 2357, 2358, 2359, 2360, 11285, 2341)
)
RANGE, BAD_MS, PERCENT_GOOD, PERCENT_BAD, TOTAL, TOTAL_2 = (
    NodeId(0, number) for number in (2350, 2361, 2362, 2363, 2344, 11304)
)


class Space:
    """One point with a history, and one without."""

    def __init__(self):
        point = SimpleNamespace(device=PUMP.device, tag="t0", type=ValueType.FLOAT)
        self.served = SimpleNamespace(point=point, kind=BuiltInType.DOUBLE)
        self.points = SimpleNamespace(has_history=lambda point: point is self.served)

    def find(self, node_id):
        return node_id if node_id in {TREND, OTHER} else None

    def point(self, node_id):
        return self.served if node_id == TREND else None


class Client(Session):
    """A session that sends HistoryRead requests and waits for the responses."""

    def __init__(self, reading, past):
        super().__init__()
        self.reading = reading
        self.past = past
        self.begin_ns = past.samples[0].time_ns
        self.now_ns = past.clock.wall_ns()
        self.tasks = []

    def at(self, second):
        return None if second is None else self.begin_ns + int(second * S)

    async def read_history(self, details, node=TREND, point=None, **more):
        request = structures.HistoryReadRequest(
            history_read_details=details,
            nodes_to_read=[structures.HistoryReadValueId(node_id=node, continuation_point=point)],
            **({"timestamps_to_return": 2} | more),
        )
        response = self.reading.read(self, request, self.now_ns)
        if response is None:
            await asyncio.gather(*self.tasks)
            self.tasks.clear()
            response = self.answers.pop()
        if isinstance(response, ServiceError):
            return response.status
        return structures.decode(structures.encode(response)).results[0]

    async def raw(self, start, end, count=0, point=None, **more):
        details = structures.ReadRawModifiedDetails(
            start_time=self.at(start), end_time=self.at(end), num_values_per_node=count, **more
        )
        return await self.read_history(details, point=point)

    async def read_processed(self, aggregate, start, end, every):
        return await self.read_history(
            structures.ReadProcessedDetails(
                start_time=self.at(start),
                end_time=self.at(end),
                processing_interval=every * 1000.0,
                aggregate_type=[aggregate],
            )
        )

    def values(self, result):
        """Return the (seconds, value) pair of each value in `result`."""
        return [
            ((data.source_time_ns - self.begin_ns) / S, data.value and data.value.value)
            for data in result.history_data.data_values
        ]


def run(scenario, *, bad=(), off_at=None, scale=1.0):
    """Run `scenario` against a journal of fifty values, one per second: 0, 1, 2 … times `scale`."""

    async def main():
        past = HistoryModel()
        for number in range(50):
            if number == off_at:
                past.restart(0)
            if number in bad:
                past.put(PUMP, (None, 0.0), quality=(q.BAD | q.COMM_LOST, 0))
            else:
                past.put(PUMP, (number * scale, 0.0))
            past.wait(S)
        past.bench.journal.commit()
        service = HistoryService(past.bench.journal, clock=past.clock)
        client = None
        reading = HistoryReading(
            Space(), launch=lambda _name, work: client.tasks.append(asyncio.ensure_future(work))
        )
        reading.recall_from(service)
        client = Client(reading, past)
        try:
            async with asyncio.timeout(scaled_timeout(20)):
                await scenario(client)
        finally:
            service.close()

    asyncio.run(main())


def numbers(first, last, step=1):
    return [(float(number), float(number)) for number in range(first, last, step)]
