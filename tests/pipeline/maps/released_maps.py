"""The released device maps, which keep their tags and results."""

from __future__ import annotations

import hashlib
import json
from pathlib import Path

from gateway.config.mapfiles.maps import MapFile
from gateway.config.parsing.tree import to_python

MAPS = Path(__file__).parents[3] / "translation_maps"
RELEASED: dict[str, dict[str, str]] = json.loads(Path(__file__).with_suffix(".json").read_text())
"""`driver/name` → the result of `digests` for the released file."""


def digests(map_file: MapFile) -> dict[str, str]:
    """Return a digest of the map's template and of each case. Comments, sources and notes have no effect."""
    template = to_python(map_file.template)
    if template.get("defaults", {}).get("primary") is False:  # it only lets a site set `ct_ratio`
        del template["defaults"]["primary"]
    for tag in template["tags"].values():
        for key in ("meter", "unmeasured"):  # they change no value
            tag.pop(key, None)
        if tag.get("write_defaults") == {}:  # any content would change a site's own `write`
            del tag["write_defaults"]
    parts: dict[str, object] = {"template": template}
    for case, _ in map_file.cases:
        expected = {tag: (result.value, result.quality) for tag, result in case.expect.items()}
        command = case.command and (case.command.tag, case.command.value)
        parts[f"case: {case.name}"] = (case.given, expected, command, case.sent)
    return {name: hashlib.sha256(repr(part).encode()).hexdigest()[:12] for name, part in parts.items()}
