"""The destination that delivers resources to a FHIR server.

Start with `destination`; `client` sends the requests.
"""
