"""Converts between FHIR's XML representation and the resources of its JSON form.

Start with `reading`.
"""
