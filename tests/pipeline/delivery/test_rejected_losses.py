"""Rejected messages that are discarded, dropped, damaged or orphaned never cause an unreported gap."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from gateway.api.rejected import rejected_message_routes
from gateway.core.clock import NS_PER_S
from gateway.core.health.accounting import DropReason, RecordCounts
from gateway.core.health.components import ComponentState
from gateway.disk.filesystem import RealFileSystem
from gateway.kit.mqtt.wire.terms import Version
from gateway.pipeline.delivery import rejected_file
from gateway.pipeline.delivery.rejected_changes import RejectedBuffer
from gateway.pipeline.delivery.rejected_stores import RejectedStores
from gateway.runtime.connections.uplink_health import assess, orphaned_components
from tests.api.v1_rig import make_ports, make_router, send
from tests.pipeline.delivery.rejection_rig import reject_three
from tests.support.virtual_time import run
from tests.uplink.mqtt.simulated import Clock
from tests.uplink.mqtt.strict_broker import Strict, scan, site
from tests.uplink.rejected_store import stored_counts


@pytest.mark.parametrize("retain", [True, False])
@pytest.mark.parametrize("how", ["discarded", "moved", "expired"])
def test_retained_values_are_republished_after_their_messages_are_gone(how, retain, tmp_path):
    async def main():
        buffer = RejectedBuffer("t", keep_ns=20 * NS_PER_S if how == "expired" else 999 * NS_PER_S)
        async with site(tmp_path, Strict("t/1", "other"), buffer, version=Version.V5, retain=retain) as (
            rig,
            store,
        ):
            await scan(rig, 3)
            assert not store.republished
            if how != "expired":
                await store.remove(b"t/1", to=b"other" if how == "moved" else None)
            await asyncio.sleep(90)
            assert "t/1" not in stored_counts(store)
            assert store.republished == ["t"] * retain

    run(main())


@pytest.mark.parametrize("content", [b"", b"\0" * 4096])
def test_a_damaged_file_is_a_finding_until_it_is_deleted(content, tmp_path):
    async def main():
        for _ in range(2):
            (tmp_path / "u.db").write_bytes(content)
            async with site(tmp_path, Strict()):
                pass
        async with site(tmp_path, Strict()) as (rig, store):
            await scan(rig, 2)
            state, reason = assess(rig.uplink.report(), 0, store)
            assert state is ComponentState.DEGRADED
            assert "u.damaged, " in reason
            (tmp_path / "u.damaged").unlink()
            await asyncio.sleep(65)
            assert store.contents.damaged == (tmp_path / "u.damaged1",)
            await store.delete_damaged()
            assert assess(rig.uplink.report(), 0, store) == (ComponentState.OK, "")

    run(main())


@pytest.mark.parametrize("is_reload", [True, False])
def test_messages_of_a_removed_uplink_are_kept_reported_and_can_be_discarded(
    is_reload, tmp_path, monkeypatch
):
    async def run_in_thread(work):
        return work()

    async def main():
        await reject_three(tmp_path / "refused")
        tasks = []
        stores = RejectedStores(
            clock=Clock(),
            hub=None,
            deliveries=SimpleNamespace(
                for_consumer=lambda _name: [],
                listeners=None,
                ledger=SimpleNamespace(counts=lambda _stream: RecordCounts()),
            ),
            filesystem=RealFileSystem(),
            state=tmp_path,
            launch=lambda _name, work: tasks.append(asyncio.ensure_future(work)),
            run_in_thread=run_in_thread,
            is_on_probation=lambda: False,
        )
        if is_reload:
            await stores.set_uplinks(["u"])
            assert not list(orphaned_components(stores.by_uplink))
        # The default limits would drop everything now.
        monkeypatch.setattr(rejected_file, "RejectedBuffer", lambda name: RejectedBuffer(name, max_bytes=1))
        await stores.set_uplinks(["new"])
        await stores.by_uplink["u"].sync()
        (component,) = orphaned_components(stores.by_uplink)
        assert (component.id, component.state) == ("uplink/u", ComponentState.DEGRADED)
        assert "on disk: 3" in component.reason
        path = "/v1/uplinks/refused"
        router = make_router(
            rejected_message_routes(make_ports(SimpleNamespace(rejected_message_handler=stores.requests)))
        )
        assert b'"uplink":"u"' in (await send(router, "GET", path)).body
        assert (
            b"is not configured" in (await send(router, "PUT", f"{path}?do=resend&uplink=u", who="me")).body
        )
        await send(router, "PUT", f"{path}?do=discard&uplink=u", who="me")
        await asyncio.gather(*tasks)
        assert not list(orphaned_components(stores.by_uplink))
        await stores.set_uplinks([])
        assert not stores.by_uplink

    run(main())


def test_records_in_a_file_that_is_damaged_while_running_count_as_dropped(tmp_path):
    async def main():
        async with site(tmp_path, Strict("t/1"), version=Version.V5) as (rig, store):
            await scan(rig, 3)
            assert stored_counts(store) == {"t/1": 3}
            for file in tmp_path.glob("u.db*"):
                with file.open("r+b") as stream:
                    stream.write(b"?" * file.stat().st_size)
            await scan(rig, 2)
            await asyncio.sleep(90)
            assert stored_counts(store) == {"t/1": 2}
            assert store.counts.dropped == {DropReason.DAMAGED: 3}

    run(main())
