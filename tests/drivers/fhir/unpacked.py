"""Unpack FHIR packages into folders."""

import shutil
import tarfile


def unpack(package, folder):
    """Unpack an archive, with the `data` filter if available (Debian's Python 3.11.2 lacks it)."""
    options = {"filter": "data"} if hasattr(tarfile, "data_filter") else {}
    shutil.unpack_archive(package, folder, **options)
