"""The types and contracts that everything shares. No I/O.

Start with `point` and `batch` for values, `driver` for drivers, and `feature` for features.
"""
