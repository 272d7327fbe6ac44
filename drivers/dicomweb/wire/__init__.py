"""The message formats of DICOMweb, without I/O.

Media types, multipart bodies and the response to a store request.
"""
