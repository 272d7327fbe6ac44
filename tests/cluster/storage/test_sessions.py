"""A session is valid at every member, including one whose copy lags."""

from __future__ import annotations

import asyncio
import hmac

import pytest

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.entry_pb2 import WriteIdentity
from gateway.cluster.storage.sessions import Sessions
from tests.cluster.storage.store_engine import StoreEngine
from tests.support.virtual_time import run


def test_first_session_of_a_site_is_valid_at_a_lagging_member() -> None:
    async def main() -> None:
        engine = StoreEngine()
        first, lagging = StoreCopy(engine), StoreCopy(engine)
        tasks = [asyncio.create_task(first.run())]
        identity = WriteIdentity(session=await Sessions(engine, first).open("mes"), serial=1)
        tasks.append(asyncio.create_task(lagging.run()))
        assert (await Sessions(engine, lagging).identity(identity, "mes")).serial == 1
        for task in tasks:
            task.cancel()

    run(main())


def test_no_session_id_is_valid_before_the_first_session() -> None:
    async def main() -> None:
        engine = StoreEngine()
        copy = StoreCopy(engine)
        following = asyncio.create_task(copy.run())
        without_secret = hmac.digest(b"", b"1/mes", "sha256").hex()[:22]
        with pytest.raises(Failure, match="a session that OpenSession issued"):
            await Sessions(engine, copy).identity(
                WriteIdentity(session=f"1-{without_secret}", serial=1), "mes"
            )
        following.cancel()

    run(main())
