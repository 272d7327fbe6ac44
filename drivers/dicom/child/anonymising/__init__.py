"""Removes a patient's identity from an object.

Start with `deidentification`.
"""
