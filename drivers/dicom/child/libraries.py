"""Imports pydicom and pynetdicom, and applies the settings that they keep for the whole process."""

from __future__ import annotations

import contextlib
import importlib
import importlib.util
import sys
from collections import UserDict
from functools import cached_property
from types import ModuleType
from typing import Any, Final

_PIXEL_LIBRARIES: Final = ("numpy", "gdcm", "pylibjpeg", "openjpeg", "libjpeg", "jpeg_ls", "PIL")
_DOWNLOAD_LIBRARIES: Final = ("requests", "tqdm")  # pydicom uses them only to fetch its sample files
_PRIVATE_TABLE: Final = "pydicom._private_dict"


class _PrivateDictionaries(UserDict[str, Any]):
    """Loads pydicom's table of private attributes on first use. It takes 2 MB, and forwarding needs none."""

    def __init__(self) -> None:
        """Do not set `data`, as the base class would."""

    @cached_property
    def data(self) -> dict[str, Any]:  # type: ignore[override]  # it is still writable
        """The entries of each private creator."""
        table: dict[str, Any] = importlib.import_module(_PRIVATE_TABLE).private_dictionaries
        return table


def import_pydicom() -> None:
    """Import pydicom without numpy, the image decoders and the table of private attributes.

    Call this before any use. They can still be imported afterwards.
    """
    modules: dict[str, object] = vars(sys)["modules"]
    private_table = ModuleType(_PRIVATE_TABLE)
    vars(private_table)["private_dictionaries"] = _PrivateDictionaries()
    placeholders = {
        **dict.fromkeys((*_PIXEL_LIBRARIES, *_DOWNLOAD_LIBRARIES)),  # None makes an import raise ImportError
        "urllib.request": ModuleType("urllib.request"),  # also only for downloads, but not optional
        _PRIVATE_TABLE: private_table,
    }
    hidden = [name for name, module in placeholders.items() if modules.setdefault(name, module) is module]
    try:
        importlib.import_module("pydicom")
    finally:
        for name in hidden:
            del modules[name]
    from drivers.dicom.child.chinese import handle_gb2312_escapes

    handle_gb2312_escapes()


def configure_libraries() -> None:
    """Import and configure both libraries.

    All endpoints share these settings, so none of them may depend on the configuration.
    """
    import_pydicom()
    _import_pynetdicom()
    from pydicom import config
    from pynetdicom import _config

    from drivers.dicom.child.incoming_file import use_incoming_files

    # The default mode only adds warnings, which the process discards.
    config.settings.reading_validation_mode = config.settings.writing_validation_mode = config.IGNORE
    _config.LOG_HANDLER_LEVEL = "none"  # otherwise it still formats its log messages
    _config.STORE_RECV_CHUNKED_DATASET = _config.STORE_SEND_CHUNKED_DATASET = True
    _config.UNRESTRICTED_STORAGE_SERVICE = True  # sources accept every SOP class and transfer syntax
    use_incoming_files()


def _import_pynetdicom() -> None:
    """Import pynetdicom, but first compact its status tables, so that the rest reuses the freed memory."""
    spec = None if "pynetdicom" in sys.modules else importlib.util.find_spec("pynetdicom")
    if spec is None or spec.loader is None:
        return
    package = sys.modules[spec.name] = importlib.util.module_from_spec(spec)
    with contextlib.suppress(ImportError):  # in another version, the module may need the package first
        _compact_status_tables(importlib.import_module("pynetdicom.status"))
    spec.loader.exec_module(package)


def _compact_status_tables(status: ModuleType) -> None:
    """Make the tables share equal keys and values. Seven of them have the same 4,096 codes."""
    shared: dict[object, object] = {}
    for name, table in vars(status).items():
        if name.endswith("_STATUS") and isinstance(table, dict):
            entries = {
                shared.setdefault(code, code): shared.setdefault(meaning, meaning)
                for code, meaning in table.items()
            }
            table.clear()  # in place, because some tables have several names
            table.update(entries)
