"""Keeps the meaning of a tag that moves to a device with other `defaults`, such as another word order."""

from __future__ import annotations

from gateway.config.editing.short_forms import Settings, long_form, merged, override_for
from gateway.config.tags.virtual import INHERITED_VIRTUAL_KEYS


def with_defaults_of(source: Settings, target: Settings, tag: Settings) -> Settings:
    """Return what a tag must write under the defaults `target` to mean what it does under `source`."""
    if "expr" in tag and "at" not in tag:
        source, target = (
            {key: value for key, value in defaults.items() if key in INHERITED_VIRTUAL_KEYS}
            for defaults in (source, target)
        )
    settings = {
        # an edit would combine a short form with the rest of the inherited long form
        key: (isinstance(target.get(key), dict) and long_form((key,), value)) or value
        for key, value in merged(source, tag).items()
    }
    written: Settings = override_for(target, tag, settings)
    return {key: written[key] for key in (*tag, *written) if key in written}
