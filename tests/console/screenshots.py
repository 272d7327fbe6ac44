"""`script/screenshots`: take the manual's screenshots, of a first device and of `gateway demo plant`.

`script/screenshots FOLDER` also saves every page there, on a desktop and a phone, light and dark.
"""

from __future__ import annotations

import base64
import os
import re
import subprocess
import sys
import tempfile
import time
from itertools import product
from pathlib import Path
from typing import Any, Final

from gateway.api.users.store import Role, UserStore
from gateway.console.page_list import all_parts
from gateway.fleet.locations import Locations
from tests.console.console_process import CHROMIUM_ARGUMENTS, PASSWORD
from tests.console.screenshots_first_device import first_device
from tests.fleet.busy_fleet import busy_agent, fleet_with_problems, serve_actions, served_at
from tests.support.peers import PEERS
from tests.system.waiting import ROOT, until

FOLDER: Final = ROOT / "docs/pictures"
BYTES_MAX: Final = 60_000
QUALITIES: Final = (0.78, 0.65, 0.5)  # a picture gets the highest one with which it is small enough
DATA_S: Final = 190  # time to collect values, so that the trends are full
WAIT_MS: Final = 120_000
WIDE: Final = {"width": 1200, "height": 720}
PHONE: Final = {"width": 390, "height": 720}
PICTURES: Final[tuple[tuple[str, str, dict[str, int], str], ...]] = (  # name, page, size, selector to click
    ("overview", "", WIDE, ""),
    ("trend", "trends?tag=campus/power&tag=campus/power_mean&tag=water-tank/level&span=180000", WIDE, ""),
    ("dashboard", "dashboards/Hospital", {"width": 1440, "height": 745}, ""),
    ("write", "tags/boiler-1/setpoint", PHONE, "[data-opens=write]"),
    ("configuration", "configuration", WIDE | {"height": 688}, ""),
    ("fleet", "system/fleet#gateways", {"width": 1440, "height": 640}, ""),  # shows simulated gateways
)
EXAMPLES: Final = {"{link}": "generator", "{device}": "boiler-1", "{tag}": "flow_temp", "{name}": "Hospital"}
AS_WEBP: Final = """async ([png, quality]) => {
  const picture = await createImageBitmap(await (await fetch(`data:image/png;base64,${png}`)).blob());
  const { width, height } = picture;
  const canvas = Object.assign(document.createElement("canvas"), { width, height });
  canvas.getContext("2d").drawImage(picture, 0, 0);
  return canvas.toDataURL("image/webp", quality);
}"""


def main(all_pages: Path | None) -> int:
    """Take the screenshots. Return 0 if all were written and are small enough."""
    from playwright.sync_api import sync_playwright

    with tempfile.TemporaryDirectory() as name:
        log = Path(name) / "log"
        with log.open("wb") as out:
            demo = subprocess.Popen(
                [sys.executable, "-m", "gateway.cli.main", "demo", "plant", "--for", "1h"],
                cwd=ROOT, env={**os.environ, "TMPDIR": name}, stdout=out, stderr=out,
            )  # fmt: skip
        try:
            match = until(
                lambda: re.search(r"browser: (\S+)/display", log.read_text()), "its console", within_s=60
            )
            [socket] = Path(name).glob("*/state/console")
            UserStore(socket.parent).add("anna", Role.ADMINISTRATOR, PASSWORD)
            print(f"gathering values for {DATA_S} s", file=sys.stderr)
            ready_at = time.monotonic() + DATA_S
            agent = serve_actions(Locations.from_state_dir(socket.parent).agent_socket, busy_agent())
            with sync_playwright() as playwright, served_at(socket.parent, fleet_with_problems()), agent:
                program = PEERS["chromium"].find()
                browser = playwright.chromium.launch(executable_path=program, args=CHROMIUM_ARGUMENTS)
                page = browser.new_page(viewport=WIDE | {"height": 780})
                (folder := Path(name) / "first").mkdir()
                sizes = [save_picture(page, picture) for picture in first_device(page, folder)]
                page.close()
                time.sleep(max(0, ready_at - time.monotonic()))
                sizes += [take_screenshot(browser, match[1], *picture) for picture in PICTURES]
                if all_pages is not None:
                    take_all_screenshots(browser, match[1], all_pages)
                browser.close()
        finally:
            demo.terminate()
            demo.wait()
    return 0 if max(sizes) <= BYTES_MAX else 1


def log_in(browser: Any, url: str, size: dict[str, int]) -> Any:
    """Return a logged-in page with the given viewport size."""
    page = browser.new_context(base_url=url, viewport=size).new_page()
    page.set_default_timeout(WAIT_MS)
    page.goto("login")
    page.fill("[name=name]", "anna")
    page.fill("[name=password]", PASSWORD)
    page.click("button.main")
    page.wait_for_selector("#clock")
    return page


def show(page: Any, path: str) -> None:
    """Open `path` and wait for its values."""
    page.goto(path or "./")
    page.wait_for_timeout(3000)
    page.wait_for_selector("[aria-busy]", state="detached")


def take_all_screenshots(browser: Any, url: str, folder: Path) -> None:
    """Save full-length PNG screenshots of every page in `folder`."""
    page = log_in(browser, url, WIDE)
    links: list[str] = []
    for console_page in sorted(all_parts().pages, key=lambda item: "{" in item.path):
        path = re.sub(r"{\w+}", lambda found: EXAMPLES.get(found[0], found[0]), console_page.path[1:])
        pattern = re.sub(r"{\w+}", "[^/]+", path)
        path = next((link for link in links if re.fullmatch(pattern, link)), path)
        if "{" in path:
            print(f"{path}: skipped, because no page links to an example", file=sys.stderr)
            continue
        show(page, path)
        links += page.evaluate("[...document.links].map((link) => link.pathname.slice(1))")
        for (device, size), scheme in product({"phone": PHONE, "desktop": WIDE}.items(), ("light", "dark")):
            page.set_viewport_size(size)
            page.emulate_media(color_scheme=scheme, reduced_motion="reduce")
            file = f"{path.replace('/', '-') or 'overview'}-{device}-{scheme}.png"
            page.screenshot(path=folder / file, full_page=True)


def take_screenshot(browser: Any, url: str, name: str, path: str, size: dict[str, int], click: str) -> int:
    """Save one screenshot and return its size in bytes."""
    page = log_in(browser, url, size)
    show(page, path)
    if click:
        page.click(click)
        page.fill("dialog[open] [name=value]", "82")
    size_bytes = save_picture(page, name)
    page.context.close()
    return size_bytes


def save_picture(page: Any, name: str) -> int:
    """Save what `page` shows as a picture of the manual, and return its size in bytes."""
    png = base64.b64encode(page.screenshot()).decode()
    # free of the console's content security policy, which forbids fetching the image
    blank = page.context.browser.new_page()
    for quality in QUALITIES:
        data = base64.b64decode(blank.evaluate(AS_WEBP, [png, quality]).partition(",")[2])
        if len(data) <= BYTES_MAX:
            break
    blank.close()
    FOLDER.mkdir(exist_ok=True)
    (FOLDER / f"{name}.webp").write_bytes(data)
    print(f"docs/pictures/{name}.webp: {len(data)} bytes", file=sys.stderr)
    return len(data)


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]) if sys.argv[1:] else None))
