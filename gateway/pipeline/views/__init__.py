"""The structs in which a running gateway reports its state to the API and the command line.

Start with `source`.
"""
