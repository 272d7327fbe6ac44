"""The parts of a client of the cluster.

Start with `link`.
"""
