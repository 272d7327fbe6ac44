"""The FHIR commands for commissioning: probe and simulate.

Start with `commands`.
"""
