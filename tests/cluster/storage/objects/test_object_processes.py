"""Upload an object to three real members while the connection is cut ten times and one member is killed."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.members import Members
from tests.cluster.storage.objects.site import until
from tests.cluster.storage.objects.uploads import Content, CuttingProxy, Uploader, digest_at
from tests.cluster.storage.storage_process import Storage
from tests.system.process import no_tracebacks

pytestmark = [pytest.mark.kills, pytest.mark.timeout(1200)]
CUTS = 10
MEMORY_KB_MAX = 16 << 10


@pytest.fixture
def site(tmp_path: Path) -> Iterator[tuple[Members, dict[int, Storage]]]:
    members = Members(tmp_path, site={"storage": {"listen": "127.0.0.1:0"}})
    storages: dict[int, Storage] = {}
    try:
        members.start_all()
        for number, gateway in members.gateways.items():
            storages[number] = Storage(gateway)
            storages[number].start()
        yield members, storages
    finally:
        for storage in storages.values():
            storage.kill()
        members.stop()
    no_tracebacks(members.gateways.values())


def memory_kb(storage: Storage, field: str) -> int:
    assert storage.process is not None
    text = Path(f"/proc/{storage.process.pid}/status").read_text()
    return int(text.split(f"{field}:")[1].split()[0])


@pytest.mark.parametrize("megabytes", [64, pytest.param(1024, marks=pytest.mark.long)])
@pytest.mark.cold_start
def test_content_is_intact_and_each_cut_resends_at_most_one_chunk(
    site: tuple[Members, dict[int, Storage]], megabytes: int
) -> None:
    members, storages = site
    content = Content(1, megabytes << 20)
    cut_offsets = [number * content.size // CUTS + 5_000_000 for number in range(CUTS)]

    metadata = storages[1].metadata

    async def main() -> None:
        warm = Uploader([storage.address for storage in storages.values()], metadata)
        await warm.upload("warm", Content(2, 8 << 20))
        before = memory_kb(storages[1], "VmRSS")
        async with CuttingProxy(storages[1].address, cut_offsets).up() as line:
            uploader = Uploader([line.address], metadata)
            uploading = asyncio.create_task(uploader.upload("film", content))
            await until(lambda: uploader.sent >= content.count // 2 or uploading.done())
            killing = threading.Thread(target=lambda: (storages[2].kill(), members.gateways[2].kill()))
            killing.start()
            await uploading
            killing.join()
            assert line.cuts == CUTS
            assert uploader.sent <= content.count + CUTS, uploader.failures
        assert memory_kb(storages[1], "VmHWM") - before < MEMORY_KB_MAX
        for number in (1, 3):
            assert await digest_at(storages[number].address, "film", metadata()) == content.digest()
        print(
            "memory",
            memory_kb(storages[1], "VmHWM") - before,
            "KB;",
            uploader.sent - content.count,
            "repeated",
        )

    asyncio.run(main())
