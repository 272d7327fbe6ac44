"""The protocol drivers, one package each. A site imports only those that it uses.

Start with `kinds`, the list of shipped drivers, then any driver's plugin.py.
"""
