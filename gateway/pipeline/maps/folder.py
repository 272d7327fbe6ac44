"""Checks a folder of maps without a site by compiling each map and running its test cases."""

from __future__ import annotations

import contextlib
from collections.abc import Container, Iterator
from pathlib import Path

from gateway.config.mapfiles.document_maps import DIRECTORY, PATTERN
from gateway.config.mapfiles.maps import Maps, load_map
from gateway.core.errors import ConfigError
from gateway.pipeline.maps.device_cases import compile_test_map, run_cases
from gateway.pipeline.maps.document_cases import document_case_failures


def missing_drivers(folder: Path, installed: Container[str]) -> list[str]:
    """Return the drivers that the folder's device maps are for, but that are not installed."""
    drivers = set()
    for path in Maps((folder,)).paths.values():
        with contextlib.suppress(ConfigError):  # `check_map_folder` reports it
            drivers.add(load_map(path).about.driver)
    return sorted(driver for driver in drivers if driver not in installed)


def check_map_folder(folder: Path) -> Iterator[str]:
    """Yield one message per error, with file and line number. A folder without maps is also an error."""
    of_devices = Maps((folder,)).paths.values()
    of_documents = sorted((folder / DIRECTORY).glob(PATTERN))
    if not of_devices and not of_documents:
        yield f"{folder}: found no map, expected NAME.yaml, */NAME.yaml or {DIRECTORY}/*/NAME.yaml"
    for path in (*of_devices, *of_documents):
        try:
            if path in of_documents:
                yield from document_case_failures(path)[1]
            else:
                yield from map(str, run_cases(compile_test_map(load_map(path))))
        except ConfigError as error:
            yield from str(error).splitlines()
