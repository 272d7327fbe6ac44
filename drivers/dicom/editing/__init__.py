"""Edits the attributes of DICOM files without decoding or loading what an edit does not name.

Start with `draft.py`. `paths.py` parses paths, and `selection.py` finds their attributes in the tree of
`elements.py`. `file.py` reads and writes the file around that tree, and `values.py` has the rules of each VR.
"""
