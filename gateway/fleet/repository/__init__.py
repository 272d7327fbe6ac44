"""Creates, edits and signs an update repository on an engineer's machine.

Start with `editor`.
"""
