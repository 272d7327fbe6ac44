"""The DICOM driver: a source and a destination of documents, with worklist, query and commitment.

Start with `plugin`; `receiver` is the source, and `process` runs the child process.
"""
