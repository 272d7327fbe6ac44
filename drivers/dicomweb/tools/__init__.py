"""The commands of the DICOMweb driver.

A running gateway does not import them.
"""
