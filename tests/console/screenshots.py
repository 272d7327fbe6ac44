"""`script/screenshots`: pictures of the console for the manual, taken of the demo plant."""

from __future__ import annotations

import base64
import os
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, Final

from gateway.users.store import Role, UserStore
from tests.console.console_process import CHROMIUM_ARGUMENTS, PASSWORD
from tests.fleet.busy_fleet import busy_fleet, served_at
from tests.peers import PEERS
from tests.system.waiting import ROOT, until

FOLDER: Final = ROOT / "docs/pictures"
BYTES_MAX: Final = 60_000
DATA_S: Final = 190  # of values, so that trends are full; the demo does not write just then
WAIT_MS: Final = 120_000
WIDE: Final = {"width": 1200, "height": 720}
PHONE: Final = {"width": 390, "height": 720}
PICTURES: Final[tuple[tuple[str, str, dict[str, int], str], ...]] = (  # name, page, size, what is clicked
    ("overview", "", WIDE, ""),
    ("trend", "trends?tag=boiler/water_temp&tag=boiler/setpoint&tag=tank/level&span=180000", WIDE, ""),
    ("write", "tags/boiler/setpoint", PHONE, "[data-opens=write]"),
    ("configuration", "configuration", WIDE, ""),
    ("fleet", "system/fleet", WIDE, ""),  # of simulated gateways
)
AS_WEBP: Final = """async (png) => {
  const picture = await createImageBitmap(await (await fetch(`data:image/png;base64,${png}`)).blob());
  const { width, height } = picture;
  const canvas = Object.assign(document.createElement("canvas"), { width, height });
  canvas.getContext("2d").drawImage(picture, 0, 0);
  return canvas.toDataURL("image/webp", 0.82);
}"""


def main() -> int:
    """0 where all pictures are written and small enough."""
    from playwright.sync_api import sync_playwright

    with tempfile.TemporaryDirectory() as name:
        log = Path(name) / "log"
        with log.open("wb") as out:
            demo = subprocess.Popen(
                [sys.executable, "-m", "gateway.cli.main", "demo", "--for", "1h"],
                cwd=ROOT, env={**os.environ, "TMPDIR": name}, stdout=out, stderr=out,
            )  # fmt: skip
        try:
            found = until(lambda: re.search(r"browser: (\S+)/display", log.read_text()), "its console")
            [socket] = Path(name).glob("*/state/console")
            UserStore(socket.parent).add("anna", Role.ADMINISTRATOR, PASSWORD)
            print(f"gathering values for {DATA_S} s", file=sys.stderr)
            time.sleep(DATA_S)
            with sync_playwright() as playwright, served_at(socket.parent, busy_fleet()):
                program = PEERS["chromium"].find()
                browser = playwright.chromium.launch(executable_path=program, args=CHROMIUM_ARGUMENTS)
                sizes = [take(browser, found[1], *picture) for picture in PICTURES]
                browser.close()
        finally:
            demo.terminate()
            demo.wait()
    return 0 if max(sizes) <= BYTES_MAX else 1


def take(browser: Any, url: str, name: str, path: str, size: dict[str, int], click: str) -> int:
    """One picture; its size in bytes."""
    page = browser.new_context(base_url=url, viewport=size).new_page()
    page.set_default_timeout(WAIT_MS)
    page.goto("login")
    page.fill("[name=name]", "anna")
    page.fill("[name=password]", PASSWORD)
    page.click("button.main")
    page.wait_for_selector("#clock")
    page.goto(path or "./")
    page.wait_for_timeout(3000)
    page.wait_for_selector("[aria-busy]", state="detached")
    if click:
        page.click(click)
        page.fill("dialog[open] [name=value]", "72")
    png = base64.b64encode(page.screenshot()).decode()
    blank = browser.new_page()  # without the console's policy, which lets nobody read pictures
    data = base64.b64decode(blank.evaluate(AS_WEBP, png).partition(",")[2])
    FOLDER.mkdir(exist_ok=True)
    (FOLDER / f"{name}.webp").write_bytes(data)
    print(f"docs/pictures/{name}.webp: {len(data)} bytes", file=sys.stderr)
    return len(data)


if __name__ == "__main__":
    sys.exit(main())
