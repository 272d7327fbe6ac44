"""The FHIR R4 driver: a REST destination, a server as a source, and validation.

Start with `plugin`.
"""
