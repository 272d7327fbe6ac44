"""CAN databases: DBC, KCD, SYM and ARXML.

Start with `model` for messages and signals; `load` reads a file.
"""
