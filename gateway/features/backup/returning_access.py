"""Names the callers and applications that get access from a backup. For users and tokens, see `accounts`."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

from gateway.api.callers.settings import CallerSettings
from gateway.config.credentials import FOLDER as CREDENTIALS
from gateway.config.editing.yaml_files import yaml_files
from gateway.config.files import MAIN_FILE
from gateway.config.parsing.bounded_read import CONFIG_BYTES_MAX
from gateway.config.plugins.features import features
from gateway.core.errors import ConfigError
from gateway.disk.gateway_user import GatewayUser
from gateway.features.backup.archive import Manifest
from gateway.features.backup.layout import CONFIG, STATE, Layout
from gateway.features.backup.root_writes import read_file
from gateway.features.backup.staging import Staging
from gateway.pipeline.plan.kinds import kinds


def caller_warnings(layout: Layout, staging: Staging, manifest: Manifest, user: GatewayUser) -> list[str]:
    """Name the callers that the staged configuration admits, and the current one does not."""
    restored: dict[str, bytes | None] = {}
    current: dict[str, bytes | None] = {}
    for item in manifest.files:
        name = layout.files.get(item.name, "")
        if name.startswith((f"{CONFIG}/", f"{STATE}/{CREDENTIALS}/")) and item.size <= CONFIG_BYTES_MAX:
            path = str(layout.path(name))
            restored[path] = staging.read(name)
            with contextlib.suppress(OSError):
                current[path] = read_file(layout.path(name))
    main, site_kinds = layout.config / MAIN_FILE, kinds(state=layout.state)
    with user.acting():
        replaced = yaml_files(layout.config, layout.state) if layout.config.is_dir() else []
        try:
            older = CallerSettings(main, dict.fromkeys(map(str, replaced)) | restored, site_kinds)
        except ConfigError:  # it admits nobody, and the restore reports its errors
            return []
        try:
            newer = CallerSettings(main, current, site_kinds, older=older)
        except ConfigError:
            newer = None
    keys = older.regained_since(newer)
    # A CA that is not set admits more callers only if it replaces one that is.
    keys = [
        key
        for key in keys
        if key[1:] != ("ca",) or older.settings[key].value or (newer and key in newer.settings)
    ]
    if names := ", ".join(map(".".join, keys)):
        advice = "If any lost access after the backup was made, withdraw it again"
        return [f"the callers in these settings get access from the backup: {names}. {advice}"]
    return []


def feature_warnings(layout: Layout, user: GatewayUser) -> Iterator[str]:
    """Let features keep withdrawn access out of their staged state, and name the access that returns."""
    staged: dict[str, Path] = {
        name.removeprefix(f"{STATE}/"): layout.staging_path(name)
        for name in layout.targets
        if name.startswith(f"{STATE}/")
    }
    for feature in features().usable:
        if reference := feature.declared.files.access:
            keep_access = feature.load(reference)
            with user.acting():
                warnings = list(keep_access(staged, layout.state))
            yield from warnings
