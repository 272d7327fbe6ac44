"""DICOMweb (DICOM PS3.18): STOW-RS as source and destination, QIDO-RS and WADO-RS over the stored objects.

This driver extends `drivers.dicom`, whose document type, query index and child process it uses. Start with
`server/source.py` or `destination.py`.
"""
