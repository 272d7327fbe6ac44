"""The DICOM commands for commissioning: probe, search, fetch, simulate and the conformance statement.

Start with `commands`.
"""
