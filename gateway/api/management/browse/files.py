"""Tags that come from files instead of the device: device maps and import jobs. Everything here blocks."""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Any, Final

from gateway.api.management.browse.bodies import ImportedTag, MapChoice, valid_name
from gateway.api.request import ApiError
from gateway.config.mapfiles.maps import Maps, installed_maps, load_map, once_if_built_in
from gateway.config.parsing.reader import read
from gateway.config.parsing.tree import Mapping, Node, to_python
from gateway.core.errors import ConfigError

_log = logging.getLogger("gateway.management")

# Limit (Console): Tags of a file that is imported on the page "Find tags".
# Beyond: 413. Import the file on the Configuration page instead.
IMPORTED_MAX: Final = 5_000


def map_choices(main_file: Path, driver: str) -> list[MapChoice]:
    """Return the site's, the fleet's and the built-in maps for a driver."""
    choices = []
    for name, path in Maps.of_site(main_file, installed_maps()).paths.items():
        try:
            map_driver, choice = _map_choice(path)
        except ConfigError as error:
            _log.warning("device map is not offered", extra={"map": name, "reason": str(error)})
            continue
        if map_driver == driver and choice is not None:
            choices.append(choice)
    return choices


@once_if_built_in
def _map_choice(path: Path) -> tuple[str, MapChoice | None]:
    """Return a map's driver and its entry in the list. A map that has been replaced has none."""
    map_file = load_map(path)
    about, template = map_file.about, to_python(map_file.template)
    if about.replaced_by is not None:
        return about.driver, None
    return about.driver, MapChoice(
        name=map_file.name,
        maker=about.maker,
        model=about.model,
        aliases=about.search_words(),
        notes=about.notes,
        tags=[str(tag) for tag in _dict(template.get("tags"))],
        defaults=_dict(template.get("defaults")),
    )


def imported_tags(folder: Path, scans: Collection[str]) -> list[ImportedTag]:
    """Return the tags of all devices and maps that an import job wrote to `folder`. Raises `ApiError`.

    A tag keeps its scan class only if that is one of `scans`.
    """
    tags: list[ImportedTag] = []
    for path in sorted(folder.rglob("*.yaml")):
        data = path.read_bytes()
        root, lines = read(data, path.name)[0], data.decode().split("\n")
        owners = [*_items(_items(root).get("devices")).values(), _items(root).get("template")]
        for owner in owners:
            tags += _tags_of(owner, lines, scans)
    if len(tags) > IMPORTED_MAX:
        advice = "import the file on the Configuration page instead"
        raise ApiError(413, f"found {len(tags):,} tags, expected at most {IMPORTED_MAX:,}: {advice}")
    return tags


def _tags_of(owner: Node | None, lines: list[str], scans: Collection[str]) -> Iterator[ImportedTag]:
    section, defaults = _items(owner).get("tags"), _items(owner).get("defaults")
    shared = {} if defaults is None else _dict(to_python(defaults))
    for name, node in _items(section).items():
        keys = shared | _dict(to_python(node))
        if keys.get("scan") not in scans:
            keys.pop("scan", None)
        comment = lines[node.place.line - 1].rpartition("}  # ")  # see `gateway.config.draft.tag_lines`
        yield ImportedTag(name=valid_name(str(name)), keys=keys, note=comment[2] if comment[1] else "")


def _items(node: Node | None) -> dict[Any, Node]:
    return dict(node.items) if isinstance(node, Mapping) else {}


def _dict(value: object) -> dict[str, Any]:
    return value if isinstance(value, dict) else {}
