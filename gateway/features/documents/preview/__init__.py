"""Shows what the edits of routes do to a document, and runs the test cases of edits.

Start with `outputs`.
"""
