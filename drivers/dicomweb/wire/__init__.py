"""The message formats of DICOMweb, without I/O.

Start with `multipart`. `media` negotiates representations, and `store_response` has the outcome of storing.
"""
