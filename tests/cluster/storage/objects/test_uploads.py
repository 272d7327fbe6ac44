"""An upload through a connection that is cut ten times, while a member is killed."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from tests.cluster.storage.objects.site import members, until
from tests.cluster.storage.objects.uploads import Content, CuttingProxy, Uploader, digest_at

CUTS = 10


@pytest.mark.integration
def test_each_cut_resends_at_most_one_chunk(tmp_path: Path) -> None:
    async def main() -> None:
        content = Content(1, (12 << 20) + 77)
        cut_offsets = [number * content.size // CUTS + 300_000 for number in range(CUTS)]
        async with members(tmp_path, 3) as (first, second, third):
            async with CuttingProxy(f"127.0.0.1:{first.port}", cut_offsets).up() as line:
                uploader = Uploader([line.address])
                uploading = asyncio.create_task(uploader.upload("film", content))
                await until(lambda: uploader.sent >= 5 or uploading.done())
                await second.stop()
                await uploading
                assert line.cuts == CUTS
                assert uploader.sent <= content.count + CUTS
            for member in (first, third):
                assert await digest_at(f"127.0.0.1:{member.port}", "film") == content.digest()

    asyncio.run(main())
