"""A site that has lost a write does not overwrite it with a write conditioned on the key being absent."""

from __future__ import annotations

import asyncio
from contextlib import suppress

import pytest

from gateway.cluster.keyvalue.store import Store
from gateway.cluster.storage.sites.agreement.records import BEGUN
from gateway.cluster.storage.sites.changes.messages import Changed, Greet
from gateway.cluster.storage.sites.ports import SiteUnreachableError
from gateway.cluster.wire.commands import Check, Put, Transaction
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites.agreement.histories import observe
from tests.cluster.storage.sites.agreement.programs import Sites, running_sites
from tests.cluster.storage.sites.plant import PlantSite, user_keys
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

KEY, OTHER = b"a/1", b"a/2"
KINDS = [True, "undo"]


def block(monkeypatch: pytest.MonkeyPatch, kinds: tuple[type, ...], *, for_s: float) -> None:
    """Make requests of these kinds fail for a while. All other requests pass."""
    now_s, original_ask = asyncio.get_running_loop().time, PlantSite.request
    until_s = now_s() + for_s

    async def ask_unless_blocked(self, site, request, **options):
        if isinstance(request, kinds) and now_s() < until_s:
            raise SiteUnreachableError(f"{site} does not respond", may_have_happened=False)
        return await original_ask(self, site, request, **options)

    monkeypatch.setattr(PlantSite, "request", ask_unless_blocked)


async def lose_a_write(sites: Sites, *, is_empty: bool = False, after_s: float = 1) -> bytes:
    """Write `KEY` at north, and return a backup of north that lacks it."""
    backup = Store().encode() if is_empty else sites.backup("north")
    await sites.program("north").change(Put(KEY, b"v1"))
    await asyncio.sleep(after_s)
    return backup


def if_absent(written: bytes) -> Transaction:
    return Transaction((Check(KEY, revision=0),), (Put(written, b"created"),))


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("written", [KEY, OTHER])
@pytest.mark.parametrize("loss", ["restored at once", "restored later", "empty"])
def test_a_condition_is_not_decided_by_a_store_that_lost_the_key(
    kind: object, written: bytes, loss: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        async with running_sites({"match": "a/*", "all_or_none": kind}) as sites:
            after_s = 20 if loss == "restored later" else 1  # by then the stream has reported its position
            backup = await lose_a_write(sites, is_empty=loss == "empty", after_s=after_s)
            block(monkeypatch, (Greet,), for_s=1)
            block(monkeypatch, (Changed,), for_s=6)
            await sites.restart("north", backup=backup)
            outcome = None
            for _ in range(3):
                with suppress(GatewayError):
                    outcome = outcome or await sites.program("north").change(if_absent(written))
            assert outcome is not None
            assert not outcome.is_done
            await asyncio.sleep(20)
            assert user_keys(sites["north"]) == user_keys(sites["south"]) == {KEY: b"v1"}
            assert not sites.errors()

    run(main())


@pytest.mark.parametrize("kind", KINDS)
def test_unconditional_write_waits_only_for_the_handshake(
    kind: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        async with running_sites({"match": "a/*", "all_or_none": kind}) as sites:
            backup = await lose_a_write(sites, after_s=20)
            block(monkeypatch, (Greet,), for_s=1)
            block(monkeypatch, (Changed,), for_s=15)
            await sites.restart("north", backup=backup)
            stream, origins = sites["north"].parts[1].stream, set[str]()
            observe(sites["north"], lambda key, _: key.startswith(BEGUN) and origins.add(stream.origin))
            assert (await sites.program("north").change(Put(KEY, b"v2"))).is_done
            await asyncio.sleep(30)
            assert origins == {stream.origin} != {"north"}
            assert user_keys(sites["north"]) == user_keys(sites["south"]) == {KEY: b"v2"}
            assert not sites.errors()

    run(main())


@pytest.mark.parametrize("loss", ["restored", "empty"])
@pytest.mark.parametrize("names", [["north", "south"], ["north", "south", "west"]], ids=len)
def test_a_waiting_write_after_a_restore_conflicts_with_the_lost_one(
    loss: str, names: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        async with running_sites({"match": "a/*", "send": "wait"}, names=names) as sites:
            backup = await lose_a_write(sites, is_empty=loss == "empty")
            block(monkeypatch, (Greet, Changed), for_s=1)
            await sites.restart("north", backup=backup)
            with pytest.raises(GatewayError, match="several sites changed it"):
                await sites.program("north").change(if_absent(KEY))
            await asyncio.sleep(20)
            assert user_keys(sites["south"]) == {KEY: b"v1"}

    run(main())
