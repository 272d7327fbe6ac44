"""The structure definitions and value sets of FHIR R4, in a reduced form.

Start with `definitions`.
"""
