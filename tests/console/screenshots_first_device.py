"""The pictures of the README's first device: a new gateway, a pymodbus meter and a mosquitto broker."""

from __future__ import annotations

import re
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from tests.console.api_client import PASSWORD
from tests.console.first_run import ADDRESS, first_run
from tests.console.form_rig import choose_device, fill, run_test, save
from tests.drivers.modbus.pymodbus_server import pymodbus_server
from tests.support.peers import mosquitto

READINGS: Final = (230.5, 12.75, 49.98, 2938.0, 0.97, 18250.5, 231.2, 12.4, 229.8, 13.1)


def first_device(page: Any, folder: Path) -> Iterator[str]:
    """Commission a gateway in `page`, and yield a picture's name whenever the page shows it."""
    words = [word for value in READINGS for word in struct.unpack(">HH", struct.pack(">f", value))]
    with (
        pymodbus_server(unit=1, bits=[[False] * 16] * 2, words=[[*words, *[0] * 20], [0]]) as port,
        mosquitto(folder) as broker,
        first_run(folder) as site,
    ):
        page.goto(re.search(ADDRESS, site.printed)[0])
        page.wait_for_selector("[name=code]", state="hidden")
        for name, text in {"name": "anna", "password": PASSWORD, "again": PASSWORD}.items():
            page.fill(f"[name={name}]", text)
        page.click("button.main")

        page.click("#first-steps a:has-text('Add a device')")
        choose_device(page)
        fill(page, {"name": "meter", "link.host": f"127.0.0.1:{port}"})
        assert run_test(page)[0] == "passed"
        yield from _with_whole_dialog(page, "add-device")
        save(page)

        page.click("[data-node='hr:0'] .cell:text-is('230.5')")
        page.fill("#browse-picks [name=name]", "voltage")
        page.fill("#browse-picks [name=unit]", "V")
        yield "find-tags"
        page.click("#browse-add")

        page.click("#browse-send")
        save(page, {"name": "plant", "url": f"mqtt://127.0.0.1:{broker.port}"})
        page.click("#draft-review")
        page.wait_for_selector("#review-dialog button.main:enabled")
        yield from _with_whole_dialog(page, "review")


def _with_whole_dialog(page: Any, name: str) -> Iterator[str]:
    """Yield `name` while the window has the size of the open dialog, with a margin."""
    size = page.viewport_size
    page.set_viewport_size(size | {"height": 2000})
    box = page.locator("dialog[open]").bounding_box()
    page.set_viewport_size({side: round(box[side]) + 80 for side in size})
    yield name
    page.set_viewport_size(size)
