"""The DICOMweb server.

Start with `source`, which accepts connections. `requests` authenticates and dispatches, and `store`, `search`
and `retrieve` implement the three transactions.
"""
