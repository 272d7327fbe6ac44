"""The DICOMweb server.

`source` accepts connections, `requests` authenticates and dispatches, and `store`, `search` and `retrieve`
implement the three transactions.
"""
