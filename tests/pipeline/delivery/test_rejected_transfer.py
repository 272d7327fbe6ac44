"""`gateway uplinks resend --via` moves rejected messages to another uplink."""

from __future__ import annotations

import asyncio
import contextlib
from types import SimpleNamespace

from gateway.api.rejected import PATH, rejected_message_routes
from gateway.core.health.accounting import RecordCounts
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.delivery.rejected_stores import RejectedStores
from gateway.runtime.connections.uplink_health import orphaned_components
from tests.api.v1_rig import make_ports, make_router, send
from tests.pipeline.delivery.rejection_rig import reject_three
from tests.support.virtual_time import run
from tests.uplink.mqtt.simulated import Broker, Clock
from tests.uplink.mqtt.strict_broker import site
from tests.uplink.rejected_store import stored_counts
from tests.uplink.sparkplug.uplink_rig import PUMP_DATA, VALVE, DroppingBroker, has_received, node


@contextlib.asynccontextmanager
async def orphaned_store(state, **kinds):
    """Rename the store `u` to the orphan `old`. Yield the stores, and a function that sends a request."""
    (state / "refused/u.db").rename(state / "refused/old.db")
    tasks = []

    async def run_in_thread(work):
        return work()

    async def resend(query):
        router = make_router(
            rejected_message_routes(make_ports(SimpleNamespace(rejected_message_handler=stores.requests)))
        )
        return (await send(router, "PUT", f"{PATH}?do=resend&uplink=old&{query}", who="me")).body.decode()

    stores = RejectedStores(
        clock=Clock(),
        hub=None,
        deliveries=SimpleNamespace(
            for_consumer=lambda _name: [],
            listeners=None,
            ledger=SimpleNamespace(counts=lambda _stream: RecordCounts()),
        ),
        filesystem=RealFileSystem(),
        state=state,
        launch=lambda _name, work: tasks.append(asyncio.ensure_future(work)),
        run_in_thread=run_in_thread,
        is_on_probation=lambda: False,
    )
    stores.kinds.update(kinds)
    await stores.set_uplinks(kinds)
    yield stores.by_uplink, resend
    await asyncio.gather(*tasks)
    for store in stores.by_uplink.values():
        await store.close()


def test_messages_of_a_renamed_uplink_are_delivered_through_the_new_one(tmp_path):
    async def main():
        await reject_three(tmp_path / "refused")
        async with orphaned_store(tmp_path, u="mqtt", scada="sparkplug", files="documents") as (
            stores,
            resend,
        ):
            assert "expected u, scada" in await resend("via=files")
            assert "expected u, scada" in await resend("via=missing")
            assert "another uplink" in await resend("via=old")
            assert "not Sparkplug" in await resend("via=scada")
            assert await resend("via=u") == '{"topics":1,"messages":3}'
            assert not list(orphaned_components(stores))
        broker = Broker()
        async with site(tmp_path / "refused", broker) as (_, store):
            await asyncio.sleep(10)
            assert broker.values() == {"t/1": [1, 3, 5]}
            assert not stored_counts(store)

    run(main())


def test_messages_stay_in_their_store_if_the_target_store_fails(tmp_path):
    async def main():
        await reject_three(tmp_path / "refused")
        async with orphaned_store(tmp_path, u="mqtt") as (stores, resend):
            (tmp_path / "refused/u.db").mkdir()
            assert "u.db" in await resend("via=u")
            await stores["old"].sync()
            assert stored_counts(stores["old"]) == {"t/1": 3}
            (tmp_path / "refused/u.db").rmdir()
            await resend("via=u&topic=t/1&to=other")
            assert (stored_counts(stores["old"]), stored_counts(stores["u"])) == ({}, {"other": 3})

    run(main())


def test_sparkplug_records_move_only_to_a_node_and_wait_for_their_device(tmp_path):
    async def main():
        directory = tmp_path / "refused"
        directory.mkdir()
        async with node(directory, DroppingBroker(PUMP_DATA), needs_echo=True) as (_, outbox, _):
            outbox.put(1, text="value")
            await asyncio.sleep(12)
        async with orphaned_store(tmp_path, u="sparkplug", cloud="mqtt") as (_, resend):
            assert "expected a Sparkplug uplink" in await resend("via=cloud")
            assert await resend("via=u") == '{"topics":1,"messages":1}'
        async with node(directory, Broker()) as (uplink, outbox, store):
            uplink.connect_outboxes([[outbox]], {VALVE: (0, 1)})
            await asyncio.sleep(10)
            assert stored_counts(store) == {PUMP_DATA: 1}
        broker = Broker()
        async with node(directory, broker):
            await asyncio.sleep(10)
            assert has_received(broker, PUMP_DATA, "value")

    run(main())
