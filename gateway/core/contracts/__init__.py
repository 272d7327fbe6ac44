"""Optional interfaces that a driver may implement.

Start with `browse`.
"""
