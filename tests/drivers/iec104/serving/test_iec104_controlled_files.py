"""The controlled station: files that control centres list, fetch and send, through the whole gateway."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

from drivers.iec104.serving.file_server import OPEN_MAX
from drivers.iec104.timestamps import Zone
from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.file_transfer import FileSender
from drivers.iec104.wire.files import AcknowledgeQualifier, Call, FileReceiver
from drivers.iec104.wire.terms import Cause, TypeId
from tests.drivers.iec104.controlled import EXPOSED, STATION, ControlledSite, Master
from tests.drivers.iec104.driver_rig import run_with_server, spontaneous
from tests.support.declared_limits import reaches
from tests.support.timeouts import scaled_timeout
from tests.support.virtual_time import now_ns


def test_events_continue_during_file_transfer(tmp_path: Path) -> None:
    (tmp_path / "record").write_bytes(bytes(range(256)) * 200)
    exposed = EXPOSED.replace(
        "address: 47\n", f"address: 47\n    files: {{7: {tmp_path}/record, 8: /none}}\n", 1
    )

    async def work(site: ControlledSite, master: Master) -> None:
        fetch = FileReceiver(common_address=STATION, address=0, name=7)
        master.send(fetch.start())
        master.delay_s = lambda: 0.2
        events = 0
        while not fetch.is_done:
            await master.until(lambda: master.inbox)
            events += len(spontaneous(master))
            received, master.inbox = master.inbox, []
            for response in [response for asdu in received for response in fetch.handle(asdu)]:
                master.send(response)
        assert fetch.data == bytes(range(256)) * 200
        assert events > 3
        master.delay_s = lambda: 0.001
        for name in (8, 9):
            master.inbox.clear()
            await master.until(lambda: spontaneous(master))
            requested_ns = now_ns()
            master.send(FileReceiver(common_address=STATION, address=0, name=name).start())
            (back,) = await master.wait_for_responses(TypeId.F_FR_NA_1, Cause.FILE_TRANSFER)
            assert back.column("frq") == (0x80,), "not ready"
            assert now_ns() - requested_ns < 300_000_000, "it does not wait for the next event"

    run_with_server(tmp_path, work, exposed=exposed)


def test_a_directory_has_the_files_that_can_be_fetched(tmp_path: Path) -> None:
    files = []
    for number in range(1, 31):
        (tmp_path / f"{number}").write_bytes(bytes(number))
        os.utime(tmp_path / f"{number}", (1_771_000_000, 1_771_000_000))
        files.append(f"{number}: {tmp_path}/{number}")
    exposed = EXPOSED.replace(
        "address: 47\n", f"address: 47\n    files: {{{', '.join(files)}, 99: /none}}\n", 1
    )

    async def work(site: ControlledSite, master: Master) -> None:
        master.request(TypeId.F_SC_NA_1, 0, 0, Call.DIRECTORY, cause=Cause.REQUEST)
        await master.until(lambda: sum(len(item.addresses) for item in entries(master)) == 30)
        rows = [row for item in entries(master) for row in zip(*item.columns, strict=True)]
        time = Zone().write(1_771_000_000 * 10**9)
        assert rows == [(n, bytes([n, 0, 0]), 0x20 if n == 30 else 0, time) for n in range(1, 31)]
        for number in range(1, 31):
            (tmp_path / f"{number}").unlink()
        master.request(TypeId.F_SC_NA_1, 0, 0, Call.DIRECTORY, cause=Cause.REQUEST)
        (back,) = await master.wait_for_responses(TypeId.F_SC_NA_1, Cause.REQUEST)
        assert back.negative, "there is none"

    def entries(master: Master) -> list[Asdu]:
        return [item for item in master.inbox if item.type_id == TypeId.F_DR_TA_1]

    run_with_server(tmp_path, work, exposed=exposed)


def test_query_log_returns_archive_files_in_time_range(tmp_path: Path) -> None:
    folder = tmp_path / "events"
    folder.mkdir()
    for day in range(1, 6):
        (folder / f"{9 - day}.csv").write_text(f"day {day}\n")
        os.utime(folder / f"{9 - day}.csv", (day * 86_400, 1_771_000_000 + day * 86_400))
    single = range(10, 11 + OPEN_MAX)
    files = ", ".join([f"3: {folder}, 4: /none", *[f"{name}: {folder}/8.csv" for name in single]])
    exposed = EXPOSED.replace("address: 47\n", f"address: 47\n    files: {{{files}}}\n", 1)
    zone = Zone()

    async def work(site: ControlledSite, master: Master) -> None:
        async def fetched(name: int, *days: float) -> bytes | None:
            """Return the data, or None if the file is not ready."""
            start, end = (zone.write((1_771_000_000 + int(day * 86_400)) * 10**9) for day in days)
            fetch = FileReceiver(common_address=STATION, address=0, name=name)
            master.inbox.clear()
            master.send(fetch.start((start, end)))
            async with asyncio.timeout(
                scaled_timeout(60)
            ):  # events keep arriving even if the transfer stalls
                while not fetch.is_done:
                    await master.until(lambda: master.inbox)
                    received, master.inbox = master.inbox, []
                    for asdu in received:
                        if asdu.type_id == TypeId.F_FR_NA_1 and asdu.column("frq")[0]:
                            return None
                        for response in fetch.handle(asdu):
                            master.send(response)
            return bytes(fetch.data)

        assert await fetched(3, 2, 4.5) == b"day 2\nday 3\nday 4\n"
        for name in single:  # files that are selected but never called do not block others
            master.send(FileReceiver(common_address=STATION, address=0, name=name).start())
            await master.wait_for_responses(TypeId.F_FR_NA_1, Cause.FILE_TRANSFER)
        assert await fetched(3, 4.5, 6) == b"day 5\n"
        assert await fetched(3, 6, 7) is None
        assert await fetched(4, 1, 7) is None
        master.request(TypeId.F_SC_NA_1, 0, 0, Call.DIRECTORY, cause=Cause.REQUEST)
        (entries,) = await master.wait_for_responses(TypeId.F_DR_TA_1, Cause.REQUEST)
        assert entries.column("nof") == tuple(single), "a folder is no file"

    run_with_server(tmp_path, work, exposed=exposed)


@reaches("drivers.iec104.server_link.Iec104ServerLink.inbox_max")
def test_uploaded_file_is_confirmed_once_stored(tmp_path: Path) -> None:
    folder = tmp_path / "inbox"
    folder.mkdir()

    async def work(site: ControlledSite, master: Master) -> None:
        async def sent(name: int, data: bytes, *, announced: int | None = None) -> int:
            """Upload a file and return the final AFQ, or the FRQ if it was not called."""
            master.inbox.clear()
            size = (len(data) if announced is None else announced).to_bytes(3, "little")
            offer = FileSender(data, segment_size=200)
            master.request(TypeId.F_FR_NA_1, name, size, 0, cause=Cause.FILE_TRANSFER)
            while True:
                await master.until(lambda: any(item.cause == Cause.FILE_TRANSFER for item in master.inbox))
                received, master.inbox = master.inbox, []
                for request in [item for item in received if item.cause == Cause.FILE_TRANSFER]:
                    last = int(request.columns[2][0])
                    if request.type_id == TypeId.F_FR_NA_1 or (request.type_id, last) in ENDS:
                        return last
                    for asdu in offer.handle(request) or ():
                        master.send(asdu)

        data = bytes(range(256)) * 70
        assert await sent(7, data) == AcknowledgeQualifier.FILE
        assert (folder / "47-7").read_bytes() == data
        assert await sent(7, b"new") == AcknowledgeQualifier.FILE
        assert (folder / "47-7").read_bytes() == b"new"
        assert await sent(8, bytes(20_001)) == 0x80, "larger than all may be"
        assert await sent(8, bytes(300), announced=100) == AcknowledgeQualifier.FILE_REFUSED
        assert await sent(8, bytes(19_998)) == AcknowledgeQualifier.FILE_REFUSED, (
            "no room beside the other one"
        )
        assert [path.name for path in folder.iterdir()] == ["47-7"]
        folder.rename(tmp_path / "away")
        assert await sent(7, b"newer") == AcknowledgeQualifier.FILE_REFUSED, "nowhere to put it"

    run_with_server(tmp_path, work, server=f"inbox: {folder}, inbox_max: 20kB")


ENDS = {(TypeId.F_AF_NA_1, AcknowledgeQualifier.FILE), (TypeId.F_AF_NA_1, AcknowledgeQualifier.FILE_REFUSED)}
