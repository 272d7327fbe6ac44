"""The folder driver: files in a directory as a source or destination of documents.

Start with `source` or `destination`.
"""
