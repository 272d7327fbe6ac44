"""However the same messages are packed into reads, they are stored and acknowledged alike."""

import asyncio
import json
import tempfile
from itertools import groupby, pairwise
from operator import itemgetter
from pathlib import Path

from hypothesis import example, given
from hypothesis import strategies as st

from gateway.core.point import Priority
from gateway.kit.mqtt.subscriber import Delivery
from gateway.kit.mqtt.wire import packets
from gateway.kit.mqtt.wire.encode import encode
from gateway.kit.mqtt.wire.properties import Properties
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.reporting.report import ReportPolicy
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.flow.times.source_times import TimePolicy
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.journal.codec import encode_batch
from tests.conformance.virtual import disable_nagle
from tests.drivers.mqtt.mqtt_driver_rig import Rig
from tests.kit.mqtt.subscriber_rig import ScriptedBroker, until
from tests.pipeline.flow import hub_rig
from tests.pipeline.flow.hub_rig import S
from tests.support.virtual_time import Outside, run

START_S = 1_777_636_800
TAGS = {name: {"at": name} for name in "abcde"}
DEVICES = {
    "plain": {"topic": "in/plain", "tags": TAGS, "availability": "in/online"},
    "banded": {"topic": "in/plain", "tags": {"a": {"at": "a", "deadband": 1.5}}},
    "timed": {"topic": "in/timed", "tags": TAGS, "time": "t"},
}
RECORDS = st.builds(
    dict.__or__,
    st.dictionaries(st.sampled_from("abcde"), st.sampled_from([1, 2, 3, None, "x"]))
    | st.just(dict.fromkeys("abcde", 4)),
    st.sampled_from([{}, *({"t": START_S + offset_s} for offset_s in (-9, -1, 0))]),
)
PAYLOADS = (RECORDS | st.lists(RECORDS, max_size=2)).map(json.dumps) | st.sampled_from(["", "{", "x" * 999])
MESSAGES = st.tuples(
    st.sampled_from([0, 0, 0, 1]),  # the instant at which it arrives
    st.tuples(st.sampled_from(["in/plain", "in/timed", "in/unknown"]), PAYLOADS)
    | st.tuples(st.just("in/online"), st.sampled_from(["online", "offline"])),
    st.sampled_from([{"qos": 1}] * 3 + [{"qos": 0}, {"qos": 1, "retain": True}, {"qos": 1, "dup": True}]),
)


class Journal(hub_rig.FakeJournal):
    """A commit starts when it is requested, and takes longer than the pause between two reads."""

    durable = 0  # number of records

    def commit_soon(self):
        asyncio.get_running_loop().call_later(0.1, self._commit, self.receipts[:], len(self.records))

    def _commit(self, receipts, records):
        self.durable = records
        for receipt in receipts:
            if not receipt.committed:
                receipt.commit()


class Broker(ScriptedBroker):
    """Notes how many records were on disk at each acknowledgement."""

    def __init__(self, journal):
        super().__init__()
        self.journal, self.acknowledged = journal, []

    def _handle(self, packet, writer):
        if isinstance(packet, packets.Acknowledgement):
            self.acknowledged.append((packet.packet_id, self.journal.durable))
        else:
            super()._handle(packet, writer)


async def receive(folder, messages, split):
    """Return the results, the acknowledgements, and the number of records after each read.

    `split(packets)` returns the reads of one instant.
    """
    disable_nagle(asyncio.get_running_loop())
    site, journal = hub_rig.Rig(layouts=()), Journal()
    site.clock.now_ns = START_S * S
    site.hub = Hub(clock=site.clock, journal=journal, epoch=7, image=Image(()), set_alarm=lambda _ns: None)
    after_read = []
    async with Broker(journal) as broker:
        rig = Rig(folder, DEVICES, broker.port, site.clock, max_message="500B", sink=site.hub)
        layouts = tuple(plan.layout for plan in rig.parts.devices.values())
        columns = {layout: tuple(range(len(layout))) for layout in layouts}
        site.connect(Stream("all", ReportPolicy(), Priority.NORMAL, columns), layouts=layouts)
        site.hub.source_times.configure({layouts[-1]: TimePolicy(link="line")}, site.hub.image)
        async with rig.running():
            await until(lambda: rig.driver._subscriber.is_subscribed)
            properties = Properties(subscription_identifiers=broker.identifiers)
            timed = [
                (instant, packets.Publish(topic=topic, payload=payload.encode(), properties=properties,
                                          packet_id=number * flags["qos"], **flags))
                for number, (instant, (topic, payload), flags) in enumerate(messages, 1)
            ]  # fmt: skip
            for _, group in groupby(timed, itemgetter(0)):
                site.clock.now_ns += S // 100
                for data in split([encode(packet, broker.version) for _, packet in group]):
                    broker.writer.write(data)
                    await asyncio.sleep(0.06)
                    after_read.append(len(journal.records))
                await asyncio.sleep(0.3)
            report = rig.report()
            records = [
                (batch.layout.device, batch.seq, batch.received_ns, encode_batch(batch, b""))
                for _, _, batch in journal.records
            ]
            image = [(tag.value, tag.quality, tag.received_ns) for tag in site.hub.image.readings()]
            states = [(device.state, device.reason) for device in report.devices]
            return (records, image, states, report.counters), broker.acknowledged, after_read


@given(st.lists(MESSAGES, min_size=4, max_size=25), st.lists(st.floats(0, 1), max_size=6))
@example([(0, message, {"qos": 1}) for message in (("in/online", "online"), ("in/plain", "x" * 999))], [])
def test_any_packing_gives_the_same_results(messages, cuts):
    def results_of(split):
        with tempfile.TemporaryDirectory() as folder:
            return run(receive(Path(folder), messages, split), outside=Outside.LOOPBACK)

    def anywhere(encoded):
        data = b"".join(encoded)
        offsets = sorted({0, len(data), *(int(cut * len(data)) for cut in cuts)})
        return [data[start:end] for start, end in pairwise(offsets)]

    expected, singly, after_message = results_of(list)
    results, acknowledged, _ = results_of(anywhere)
    assert results == expected
    with_qos_1 = [number for number, (_, _, flags) in enumerate(messages, 1) if flags["qos"]]
    assert [number for number, _ in acknowledged] == [number for number, _ in singly] == with_qos_1
    last_records = [after * (after > before) for before, after in pairwise([0, *after_message])]  # 0: none
    assert all(durable >= last_records[number - 1] for number, durable in acknowledged + singly)


def test_a_repeat_is_recognised_beside_its_original(tmp_path):
    """Both have waited for a decoder during a reconnect."""
    rig = Rig(tmp_path, {"timed": DEVICES["timed"]})
    rig.deliver("in/timed", {"a": 1})
    payload = json.dumps({"a": 2, "t": rig.clock.wall_ns() // S}).encode()
    fields = {"packet_id": 5, "received_ns": rig.clock.wall_ns()}
    rig.driver._on_messages(
        [Delivery("in/timed", payload, is_duplicate=dup, **fields) for dup in (False, True)]
    )
    assert rig.history("timed/a") == [(1, "good"), (2, "good")]
