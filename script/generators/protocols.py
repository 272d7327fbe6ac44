"""Generates the table of protocols from `quality.yaml` files: `python -m script.generators.protocols`."""

from collections.abc import Callable, Iterator
from pathlib import Path

import yaml

ROOT = Path(__file__).parents[2]
PAGE = ROOT / "docs/reference/protocols.md"
WITHOUT_PROTOCOL = {"folder", "memory", "python", "documents"}
UPLINK_PAGES = {"mqtt": "publishing", "sparkplug": "sparkplug"}  # the others are in databases.md
TEXT = """\
# Protocols

<!-- Generated from the quality.yaml files by `python -m script.generators.protocols`. -->

These tables list each protocol with the peers that the automated tests run it against.
All peers are software: no real device was tested. The file `quality.yaml` of each driver and uplink
also lists every feature with its tests, and the missing features.
For other protocols, see [Unsupported protocols and features](../start/unsupported.md).

## Drivers

| `driver` | protocol | tested against | not tested against |
|---|---|---|---|
{drivers}

The drivers [`folder`](../../drivers/folder/README.md), [`memory`](../../drivers/memory/README.md) and
[`python`](../../drivers/python/README.md) use no protocol.

## Uplinks

| `kind` | protocol | tested against | not tested against |
|---|---|---|---|
{uplinks}

## Logins

| protocol | tested against |
|---|---|
| OpenID Connect | oidc-provider 9, with claims from UserInfo; oidc-provider-mock |
"""


def rows(package: str, page_of: Callable[[str], str]) -> Iterator[str]:
    """Yield a row for each sheet in a package. `page_of` returns the link for a driver or uplink."""
    for path in sorted((ROOT / package).glob("*/quality.yaml")):
        if (name := path.parent.name) in WITHOUT_PROTOCOL:
            continue
        sheet = yaml.load(path.read_text(), yaml.CSafeLoader)
        tested: list[str] = []
        untested: list[str] = []
        for peer, entry in sheet["peers"].items():
            remark = entry.get("how") or entry.get("why", "")
            remark = remark.partition(". ")[0].partition(" (tests/")[0]  # the sheet has the details
            text = peer if remark in {"", "none was available"} else f"{peer} ({remark})"
            (tested if entry["status"] == "done" else untested).append(text)
        cells = [f"[`{name}`]({page_of(name)})", sheet["protocol"], "; ".join(tested), "; ".join(untested)]
        yield f"| {' | '.join(cells)} |"


def render() -> str:
    """Return the page as Markdown."""
    drivers = rows("drivers", lambda name: f"../../drivers/{name}/README.md")
    uplinks = rows("gateway/uplink", lambda name: f"../send/{UPLINK_PAGES.get(name, 'databases')}.md")
    return TEXT.format(drivers="\n".join(drivers), uplinks="\n".join(uplinks))


if __name__ == "__main__":
    PAGE.write_text(render())
