"""The scanners and archives of a simulated site."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
from typing import Final

from pydicom.dataset import Dataset
from pydicom.uid import generate_uid
from pynetdicom import AE, evt

from drivers.dicom.config import DicomDestination, DicomSource
from drivers.dicom.tools.peer import Peer
from drivers.dicom.tools.simulation import CT, scan, send_image
from gateway.kit.simulate.site import SimulatedSite

IMAGES_PER_STUDY: Final = 5
TRIES_PER_IMAGE: Final = 15  # retries within one image interval


async def simulate_site(plant: SimulatedSite) -> None:
    """Simulate the site's scanners and archives. Implements `SiteSimulator`.

    Each tracked item is an image's UID, with a digest of its patient ID and pixel data as content.
    """
    # failures are expected while the gateway starts
    logging.getLogger("pynetdicom").setLevel(logging.CRITICAL)
    async with contextlib.AsyncExitStack() as ending, asyncio.TaskGroup() as group:
        for name, destination in plant.destinations(DicomDestination).items():
            ending.push_async_callback(asyncio.to_thread, _start_archive(plant, name, destination).shutdown)
        for name, source in plant.sources(DicomSource).items():
            group.create_task(_scanner(plant, name, source))
        await asyncio.get_running_loop().create_future()


def _start_archive(plant: SimulatedSite, name: str, destination: DicomDestination) -> AE:
    loop = asyncio.get_running_loop()

    def store(event: evt.Event) -> int:
        image = event.dataset
        loop.call_soon_threadsafe(plant.witness.arrived, name, str(image.SOPInstanceUID), _digest(image))
        return 0

    archive = AE(ae_title=destination.title)
    archive.add_supported_context(CT)
    address = (destination.host.host, destination.host.port)
    archive.start_server(address, block=False, evt_handlers=[(evt.EVT_C_STORE, store)])
    return archive


async def _scanner(plant: SimulatedSite, name: str, source: DicomSource) -> None:
    peer = Peer(
        source.listen, source.title or "GATEWAY", next(iter(source.callers), "CT"), say=lambda _line: None
    )
    while True:
        study, series = generate_uid(), generate_uid()
        for number in range(1, IMAGES_PER_STUDY + 1):
            image = scan("SIM-2", study, series, number)
            plant.witness.sent(name, str(image.SOPInstanceUID), _digest(image))
            while not await asyncio.to_thread(send_image, peer, image):  # noqa: ASYNC110 - retry loop
                await asyncio.sleep(plant.image_every_ns / 1e9 / TRIES_PER_IMAGE)
            await asyncio.sleep(plant.image_every_ns / 1e9)


def _digest(image: Dataset) -> str:
    return hashlib.sha256(image.PatientID.encode() + image.PixelData).hexdigest()
