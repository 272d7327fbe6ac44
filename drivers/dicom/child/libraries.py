"""Imports pydicom and pynetdicom, and applies the settings that they keep for the whole process."""

from __future__ import annotations

import importlib
import sys
from typing import Final

_PIXEL_LIBRARIES: Final = ("numpy", "gdcm", "pylibjpeg", "openjpeg", "libjpeg", "jpeg_ls", "PIL")
_DOWNLOAD_LIBRARIES: Final = ("requests", "tqdm")  # pydicom uses them only to fetch its sample files


def import_pydicom() -> None:
    """Import pydicom without numpy and the image decoders, which it would load. Call this before any use.

    They can still be imported afterwards.
    """
    modules: dict[str, object] = vars(sys)["modules"]
    # None makes an import raise ImportError
    hidden = [
        name for name in (*_PIXEL_LIBRARIES, *_DOWNLOAD_LIBRARIES) if modules.setdefault(name, None) is None
    ]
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
    from pydicom import config
    from pynetdicom import _config

    from drivers.dicom.child.incoming_file import use_incoming_files

    # The default mode only adds warnings, which the process discards.
    config.settings.reading_validation_mode = config.settings.writing_validation_mode = config.IGNORE
    _config.LOG_HANDLER_LEVEL = "none"  # otherwise it still formats its log messages
    _config.STORE_RECV_CHUNKED_DATASET = _config.STORE_SEND_CHUNKED_DATASET = True
    _config.UNRESTRICTED_STORAGE_SERVICE = True  # sources accept every SOP class and transfer syntax
    use_incoming_files()
