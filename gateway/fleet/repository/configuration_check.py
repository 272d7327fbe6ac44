"""Checks the configuration of each gateway as `gateway check` would, as far as this machine can."""

from __future__ import annotations

import re
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.inventory import read_inventory
from gateway.config.load import ConfigErrors, check
from gateway.core.errors import ConfigError
from gateway.fleet.repository.inputs import write_folder
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds

# A secret that is not sent, or a file outside of the configuration: the gateway may have it.
_ONLY_ON_GATEWAY: Final = re.compile(r"found '(credential:|/|\.\./)[^']*', which cannot be read")


class Findings(msgspec.Struct, frozen=True):
    """Lines with file and line."""

    faults: list[str]
    notes: list[str]
    name: str = ""  # `gateway: name`, where the check came so far


class ConfigurationChecker:
    """Works on a copy in `work`, and rewrites only the files that differ from those of the last gateway."""

    def __init__(self, work: Path, shown_as: Path, maps: Sequence[Path]) -> None:
        """`maps`: folders that gateways have beside those that come with the release."""
        self._folder = work / "configuration"
        self._shown_as = shown_as
        self._written: Mapping[str, bytes] = {}
        table = kinds(state=work / "state")
        self._kinds = msgspec.structs.replace(table, maps=(*maps, *table.maps))

    def check(self, files: Mapping[str, bytes]) -> Findings:
        """Opens no connection."""
        self._write(files)
        report = check(self._folder, self._kinds)
        errors = list(report.errors)
        if report.site is not None:
            try:
                compile_site(report.site)
            except ConfigErrors as found:
                errors += found.errors
        faults = [line for line in errors if not _ONLY_ON_GATEWAY.search(line)]
        notes = [
            f"{line.partition(', which cannot')[0]}, which is not sent: only the gateway can finish the check"
            for line in errors
            if line not in faults
        ]
        notes += [line for line in report.warnings if "readable by everybody" not in line]  # of our copy
        return Findings(self._shown(faults), self._shown(notes), report.site.name if report.site else "")

    def secret_files(self, files: Mapping[str, bytes]) -> list[str]:
        """Those among them that the configuration names as a password or a key."""
        self._write(files)
        try:
            named = read_inventory(self._folder, self._kinds).named
        except ConfigError:  # `check` says why
            return []
        secret = {one.path.resolve() for one in named if one.is_secret}
        return [path for path in files if (self._folder / path).resolve() in secret]

    def _write(self, files: Mapping[str, bytes]) -> None:
        if self._written and self._written.keys() != files.keys():
            shutil.rmtree(self._folder)
            self._written = {}
        write_folder(
            {path: data for path, data in files.items() if self._written.get(path) != data}, self._folder
        )
        self._written = files

    def _shown(self, lines: list[str]) -> list[str]:
        return [line.replace(str(self._folder), str(self._shown_as)) for line in lines]
