"""A test client does not take the events of a control centre that is away."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack
from unittest.mock import patch

import pytest

from gateway.pipeline.delivery.deliveries import Deliveries
from gateway.pipeline.delivery.served import client_addresses
from tests.pipeline.delivery.served.feeder import FIRST, TRIP, Feeder
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("kind", ["iec104", "dnp3"])]
CENTRE, LAPTOP = "10.0.0.5", "10.0.0.9"
MASTER = "master: {remote: 1, "


async def visit(feeder, host, for_s=3):
    """Return the events of a signal and of a measurement that a client gets."""
    centre = await feeder.connect(host)
    await centre.rest(for_s)
    await centre.leave()
    return centre.events_at(TRIP), centre.events_at(FIRST)


async def change(feeder):
    await feeder.measure(2)
    await feeder.toggle()
    await feeder.toggle()


async def pass_first_day(feeder):
    """Let the centre be connected until nothing is kept for an address that has never connected."""
    with patch.object(client_addresses, "KEEP_HOURS", 1), patch.object(client_addresses, "_HOUR_S", 1):
        await visit(feeder, CENTRE)


def listing(kind):
    key = f"clients: {{main: {CENTRE}}}" if kind == "iec104" else f"masters: {{{MASTER}allow: {CENTRE}}}}}"
    return "listen: 127.0.0.1", f"listen: 127.0.0.1, {key}"


def assert_settled(gateway):
    deliveries = gateway._ports.host(Deliveries)
    assert not any(item.cursor.waiting for item in deliveries.every() if item.kept.rule is None)
    assert not deliveries.stranded.counts()
    assert not deliveries.ledger.losses.current()
    for account in deliveries.ledger.accounts():
        assert account.accepted == account.delivered + account.waiting


def test_the_events_that_a_new_address_confirms_wait_for_the_previous_one(tmp_path, kind):
    async def story():
        feeder = Feeder(tmp_path, kind, measurements=2)
        async with feeder.running() as gateway:
            await pass_first_day(feeder)
            await change(feeder)
            assert await visit(feeder, LAPTOP) == ([1, 0], [1, 2])
            await change(feeder)
            assert await visit(feeder, LAPTOP) == ([1, 0], [3, 4]), "it gets no event twice"
            await change(feeder)
            assert await visit(feeder, CENTRE) == ([1, 0] * 3, [1, 2, 3, 4, 5, 6])
            assert await visit(feeder, CENTRE) == ([], [])
            assert await visit(feeder, LAPTOP) == ([1, 0], [5, 6])
            assert_settled(gateway)

    run(story())


@pytest.mark.diagonal
@pytest.mark.parametrize("restarts", [False, True])
def test_the_first_address_has_no_privilege(tmp_path, kind, restarts):
    async def story():
        feeder = Feeder(tmp_path, kind, measurements=2)
        async with AsyncExitStack() as running:

            async def trips_of(host):
                if restarts:
                    await running.aclose()
                    await running.enter_async_context(feeder.running())
                return (await visit(feeder, host))[0].count(1)

            await running.enter_async_context(feeder.running())
            await visit(feeder, LAPTOP, 60)
            await visit(feeder, CENTRE)
            await change(feeder)
            assert await trips_of(LAPTOP) == 1
            await change(feeder)
            assert await trips_of("10.0.0.10") == 2
            await change(feeder)
            assert await trips_of(CENTRE) == 3
            assert await trips_of(LAPTOP) == 2
            assert await trips_of(CENTRE) == 0

    run(story())


def test_nothing_waits_for_a_visitor_of_a_centre_that_was_connected_a_day_longer(tmp_path, kind):
    async def story():
        feeder = Feeder(tmp_path, kind, measurements=2)
        async with feeder.running() as gateway:
            await visit(feeder, CENTRE, 40)
            await change(feeder)
            assert await visit(feeder, LAPTOP) == ([1, 0], [1, 2])
            await change(feeder)
            assert await visit(feeder, CENTRE) == ([1, 0] * 2, [1, 2, 3, 4])
            assert_settled(gateway)

    with patch.object(client_addresses, "_HOUR_S", 1):
        run(story())


def test_unconfirmed_events_of_a_new_address_keep_their_order(tmp_path, kind):
    async def story():
        feeder = Feeder(tmp_path, kind, measurements=50)
        async with feeder.running() as gateway:
            await pass_first_day(feeder)
            await feeder.measure(60)
            laptop = await feeder.connect(LAPTOP)
            await laptop.rest(2)
            laptop.cut()
            assert 0 < len(laptop.events_at(FIRST)) < 60
            assert await visit(feeder, CENTRE, 10) == ([], feeder.events[FIRST])
            await visit(feeder, LAPTOP, 10)
            assert_settled(gateway)

    run(story())


def test_the_previous_address_is_remembered_across_a_restart(tmp_path, kind):
    async def story():
        feeder = Feeder(tmp_path, kind, measurements=2)
        async with feeder.running():
            await visit(feeder, CENTRE)
            await feeder.measure(2)
        async with feeder.running():
            assert (await visit(feeder, LAPTOP))[1][:2] == [1, 2]
        async with feeder.running():
            assert (await visit(feeder, CENTRE))[1][:2] == [1, 2]

    run(story())


def test_a_new_address_takes_over_only_while_it_is_connected_after_a_day(tmp_path, kind):
    async def story():
        feeder = Feeder(tmp_path, kind, measurements=2)
        async with feeder.running() as gateway:
            await visit(feeder, CENTRE)
            await feeder.measure(2)
            await visit(feeder, LAPTOP)
            await asyncio.sleep(30)  # the day passes without the new address
            await (centre := await feeder.connect(CENTRE)).leave()
            assert centre.events_at(FIRST) == feeder.events[FIRST]
            await change(feeder)
            await visit(feeder, LAPTOP, 30)
            assert_settled(gateway)
            assert await visit(feeder, CENTRE) == ([], [])

    with patch.object(client_addresses, "_HOUR_S", 1):
        run(story())


@pytest.mark.diagonal
@pytest.mark.parametrize("is_full", [False, True])
def test_a_client_that_stays_for_a_day_takes_nothing_from_a_longer_known_centre(tmp_path, kind, is_full):
    async def story():
        feeder = Feeder(tmp_path, kind, measurements=2)
        async with feeder.running() as gateway:
            deliveries = gateway._ports.host(Deliveries)
            await visit(feeder, CENTRE, 60)
            await change(feeder)
            laptop = await feeder.connect(LAPTOP)
            await laptop.rest(30)
            for item in deliveries.every():
                if is_full and item.kept.rule is None and item.cursor.lag_bytes:
                    item.cursor.max_bytes = item.cursor.limit_bytes = int(1.5 * item.cursor.lag_bytes)
            await laptop.rest(3)
            await laptop.leave()
            assert await visit(feeder, CENTRE) == (([], []) if is_full else ([1, 0], [1, 2]))
            lost = {loss.name.split()[-1] for loss in deliveries.ledger.losses.current()}
            assert lost == ({CENTRE} if is_full else set())

    with patch.object(client_addresses, "_HOUR_S", 1):
        run(story())


@pytest.mark.diagonal
@pytest.mark.parametrize("restarts", [False, True])
def test_a_new_queue_keeps_its_events_for_a_centre_that_has_never_connected(tmp_path, kind, restarts):
    async def story():
        feeder = Feeder(tmp_path, kind, measurements=2)
        async with AsyncExitStack() as running:
            await running.enter_async_context(feeder.running())
            await change(feeder)
            assert await visit(feeder, LAPTOP) == ([1, 0], [1, 2])
            if restarts:
                await running.aclose()
                await running.enter_async_context(feeder.running())
            assert 1 not in (await visit(feeder, LAPTOP))[0]
            assert (await visit(feeder, CENTRE))[0][:2] == [1, 0]

    run(story())


def test_a_new_queue_does_not_fill_its_buffer_for_an_unknown_address(tmp_path, kind):
    async def story():
        feeder = Feeder(tmp_path, kind, measurements=2)
        async with feeder.running() as gateway:
            await change(feeder)
            await visit(feeder, CENTRE)
            cursor = max((item.cursor for item in gateway._ports.host(Deliveries).every()), key=kept_bytes)
            cursor.max_bytes = cursor.limit_bytes = int(1.5 * kept_bytes(cursor))
            await asyncio.sleep(2)
            assert not cursor.waiting

    def kept_bytes(cursor):
        return cursor.lag_bytes if cursor.name.startswith("server") else 0

    run(story())


@pytest.mark.diagonal
@pytest.mark.parametrize("events_wait", [False, True])
def test_the_address_with_the_shortest_time_is_displaced_and_its_loss_listed(tmp_path, kind, events_wait):
    async def story():
        feeder = Feeder(tmp_path, kind, measurements=2)
        async with feeder.running() as gateway:
            await pass_first_day(feeder)
            await visit(feeder, CENTRE, 30)
            await visit(feeder, LAPTOP, 1)
            if events_wait:
                await change(feeder)
            for number in range(10, 18):
                await visit(feeder, f"10.0.0.{number}", 5)
            losses = gateway._ports.host(Deliveries).ledger.losses.current()
            assert {loss.name.split()[-1] for loss in losses} == ({LAPTOP} if events_wait else set())
            assert await visit(feeder, CENTRE) == (([1, 0], [1, 2]) if events_wait else ([], []))

    run(story())


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("events_wait", [False, True])
def test_a_centre_that_becomes_listed_gets_exactly_its_waiting_events(tmp_path, kind, restarts, events_wait):
    async def story():
        feeder = Feeder(tmp_path, kind, measurements=2)
        async with AsyncExitStack() as running:
            gateway = await running.enter_async_context(feeder.running())
            await change(feeder)
            await visit(feeder, CENTRE)
            if events_wait:
                await change(feeder)
                await visit(feeder, LAPTOP)
            feeder.edit(*listing(kind))
            if restarts:
                await running.aclose()
                gateway = await running.enter_async_context(feeder.running())
            else:
                assert await gateway._reloader.reload() == ()
            trips, values = await visit(feeder, CENTRE, 30)
            assert trips.count(1) == events_wait
            assert values[:2] == [3, 4] if events_wait else 1 not in values
            await feeder.toggle()
            assert (await visit(feeder, CENTRE))[0] == [1]
            assert_settled(gateway)

    run(story())


def test_listed_addresses_share_their_events(tmp_path, kind):
    both = f"[{CENTRE}, {LAPTOP}]"
    link = (
        f", clients: {{main: {both}}}"
        if kind == "iec104"
        else f", masters: {{m: {{remote: 1, allow: {both}}}}}"
    )

    async def story():
        feeder = Feeder(tmp_path, kind, measurements=2, link=link)
        async with feeder.running():
            await visit(feeder, CENTRE)
            await change(feeder)
            assert await visit(feeder, LAPTOP) == ([1, 0], [1, 2])
            assert await visit(feeder, CENTRE) == ([], [])

    run(story())
