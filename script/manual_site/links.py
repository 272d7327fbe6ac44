"""Finds broken links. This needs neither MkDocs nor a built site."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from script.manual_site.pages import Manual

_DIRECTORIES: Final = (
    "bench", "configs", "driver_conformance", "drivers", "examples", "firmware_bridge", "gateway", "script",
    "systemd", "translation_maps",
)  # fmt: skip
_SUFFIXES: Final = frozenset({"", ".py", ".yaml", ".html", ".js", ".service", ".path", ".rules", ".in"})
_SKIPPED: Final = frozenset({"vendor", "node_modules", "target"})
_INSTALLED: Final = re.compile(r"(file://)?/usr/share/doc/edge-gateway/")
# A page, optionally followed by #anchor or by a comma and a `Heading`.
_REFERENCE: Final = re.compile(r"(?<![\w/.*}$-])(\w[\w/-]*\.md)\b(?:#([\w-]+)|, `([A-Z][^`]+)`)?")


def broken_links(manual: Manual) -> Iterator[str]:
    """Yield an error for each link to a missing file or heading, and for each picture from the internet."""
    for page in manual.pages.values():
        for line, link in page.links():
            place, target = f"{page.path}:{line}", page.target(link)
            if target is None:
                if link.type == "image":
                    yield f"{place}: the picture {link.attrs['src']} is not in the repository"
                continue
            path, anchor = target
            if not manual.contains(path):
                yield f"{place}: {path} does not exist"
            elif anchor and (path not in manual.pages or anchor not in manual.pages[path].anchors):
                yield f"{place}: {path} has no heading #{anchor}"


def broken_references(manual: Manual) -> Iterator[str]:
    """Yield an error for each missing page or heading that a message, comment or systemd unit names."""
    for file in _source_files(manual.root):
        for number, line in enumerate(file.read_text("utf-8", "replace").splitlines(), 1):
            if ".md" not in line:
                continue
            place = f"{file.relative_to(manual.root)}:{number}"
            for name, anchor, title in _REFERENCE.findall(_INSTALLED.sub(" ", line)):
                sibling = (file.parent / name).relative_to(manual.root).as_posix()
                path = sibling if sibling in manual.pages else manual.find(name)
                if path is None:
                    if not manual.contains(sibling) and not manual.contains(name):
                        yield f"{place}: {name} does not exist"
                elif anchor and anchor not in manual.pages[path].anchors:
                    yield f"{place}: {path} has no heading #{anchor}"
                elif title and title not in {section.title for section in manual.pages[path].sections}:
                    yield f"{place}: {path} has no heading `{title}`"


def _source_files(root: Path) -> Iterator[Path]:
    for directory in _DIRECTORIES:
        for file in sorted((root / directory).rglob("*")):
            if (
                file.suffix in _SUFFIXES
                and file.is_file()
                and _SKIPPED.isdisjoint(file.relative_to(root).parts[:-1])
            ):
                yield file
