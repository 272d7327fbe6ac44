"""`send: wait` confirms a write only if another site has stored it."""

from __future__ import annotations

import asyncio

import pytest

from gateway.cluster.keyvalue.rejections import WriteDeniedError
from gateway.cluster.storage.engine import NoAnswer, WriteIdentity
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites.agreement.programs import labelled_write, make_rule, running_sites
from tests.cluster.storage.sites.plant import user_keys
from tests.support.virtual_time import run

WAIT = {"match": "a/*", "send": "wait"}


def test_a_write_that_the_other_site_would_discard_is_denied() -> None:
    async def main() -> None:
        async with running_sites(WAIT, {"match": "b/*"}) as sites:
            await sites.restart("south", rules=[make_rule(match="b/*")])
            await asyncio.sleep(5)
            with pytest.raises(WriteDeniedError, match="a/1 must also be stored at south"):
                await sites.program("north").change(Put(b"a/1", b"x"))
            assert user_keys(sites["north"]) == {}

    run(main())


@pytest.mark.parametrize("both_changed", ["ask", "south"])
def test_a_write_is_not_confirmed_if_the_other_site_keeps_its_own_value(both_changed: str) -> None:
    async def main() -> None:
        async with running_sites({**WAIT, "both_changed": both_changed}) as sites:
            sites.delay_s = 0.5
            results = await asyncio.gather(
                *[sites.program(name).change(Put(b"a/1", name.encode())) for name in sites.sites],
                return_exceptions=True,
            )
            assert user_keys(sites["south"]) == {b"a/1": b"south"}
            assert isinstance(results[0], NoAnswer)
            if both_changed == "ask":
                assert "gateway cluster conflicts" in str(results[0])
                with pytest.raises(WriteDeniedError, match="gateway cluster conflicts"):
                    await sites.program("north").change(Put(b"a/1", b"again"))

    run(main())


@pytest.mark.parametrize("rule", [WAIT, {"match": "a/*", "send_by": {"label": "urgency", "wait": ["alarm"]}}])
def test_deletion_waits_for_another_site(rule) -> None:
    async def main() -> None:
        async with running_sites(rule) as sites:
            program, south = sites.program("north"), sites["south"].engine.store
            await program.change(labelled_write(b"a/1", b"x", urgency="alarm"))
            assert south.get(b"a/1")
            await program.change(Transaction((), (Delete(b"a/1"),)))
            assert not south.get(b"a/1")
            assert (await program.change(Delete(b"a/never written"))).is_done

    run(main())


def test_writes_of_a_constantly_changing_key_are_confirmed() -> None:
    async def main() -> None:
        async with running_sites(WAIT) as sites:
            sites.delay_s = 0.3
            program = sites.program("north")
            first = asyncio.create_task(program.change(Put(b"a/1", b"first")))
            others = []
            while not first.done():
                others.append(asyncio.create_task(program.change(Put(b"a/1", b"%d" % len(others)))))
                await asyncio.sleep(0.2)
            assert first.result().is_done
            await asyncio.gather(*others)

    run(main())


def test_a_retry_resumes_the_wait_and_does_not_write_again() -> None:
    async def main() -> None:
        async with running_sites(WAIT) as sites:
            north, program = sites["north"], sites.program("north")
            identity = WriteIdentity(await program.open_session(), 1, 0)
            create = Transaction((Check(b"a/1", revision=0),), (Put(b"a/1", b"x"),))
            sites.loss = 1.0
            with pytest.raises(GatewayError, match="no other site has confirmed it yet"):
                await program.change(create, identity)
            sites.heal()
            await asyncio.sleep(30)
            outcome = await program.change(create, identity)
            assert outcome.is_done
            assert outcome.revision == north.engine.store.get(b"a/1").changed
            assert user_keys(sites["south"]) == {b"a/1": b"x"}

    run(main())
