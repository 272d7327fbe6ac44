"""Results of quick continuous scans are delivered in groups: all of them, in order, and soon."""

import asyncio

import pytest

from drivers.modbus.polling.scanning import GATHER_NS, GATHERED_SCANS
from tests.drivers.modbus.rig import MS, Plc, RecordingSink, driven
from tests.support.virtual_time import now_ns


class TimingSink(RecordingSink):
    def __init__(self):
        super().__init__()
        self.delays_ns, self.largest_group = [], 1

    def put(self, batch):
        self.delays_ns.append(now_ns() - batch.monotonic_ns)
        return super().put(batch)

    def put_all(self, batches):
        self.largest_group = max(self.largest_group, len(batches))
        return super().put_all(batches)


def poll(*, scan="continuous", devices=30, delay_s=0.0001, responses=100, wait_s=0.0, depth=1):
    """Poll devices that number their responses and then fall silent. Stop `wait_s` after that."""
    units = range(1, devices + 1)
    plc, sink, silent = Plc(*units), TimingSink(), asyncio.Event()

    def reply(_plc, request):
        if len(plc.asked) > responses:
            silent.set()
            return b""
        plc.registers[request[1]][0] = len(plc.asked)
        return plc.normal_response(request)

    async def script(_rig):
        await silent.wait()
        await asyncio.sleep(wait_s)

    plc.reply, plc.delay_s = reply, delay_s
    site = f"links: {{plc: {{driver: modbus, host: 10.0.0.1, max_in_flight: {depth}}}}}\n"
    site += f"scan: {{normal: {scan}}}\ndevices:\n"
    for unit in units:
        site += f'  d{unit}: {{link: plc, unit: {unit}, tags: {{a: {{at: "hr:0", type: uint16}}}}}}\n'
    driven(site, script, plc=plc, shown=sink)
    numbers = [batch.values[0] for batch in sink.batches]
    assert (numbers if depth == 1 else sorted(numbers)) == list(range(1, responses + 1))
    return sink


@pytest.mark.parametrize("responses", [100, 101])
@pytest.mark.parametrize(("wait_s", "depth"), [(0, 1), (0.2, 1), (0.2, 4)])
def test_no_result_is_held_back_by_a_silent_device_or_lost_at_a_stop(responses, wait_s, depth):
    sink = poll(responses=responses, wait_s=wait_s, depth=depth)
    assert 1 < sink.largest_group < GATHERED_SCANS + depth
    assert max(sink.delays_ns) <= GATHER_NS + MS


@pytest.mark.parametrize("case", [{"scan": "1s"}, {"devices": 1}, {"delay_s": 0.004}])
def test_periodic_scans_single_devices_and_slow_devices_never_wait(case):
    assert max(poll(**case).delays_ns) == 0
