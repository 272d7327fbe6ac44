"""The FHIR server, a source of documents.

Start with `source`; `requests` dispatches the interactions.
"""
