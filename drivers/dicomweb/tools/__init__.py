"""The commands of the DICOMweb driver.

Start with `commands`. A running gateway does not import them.
"""
