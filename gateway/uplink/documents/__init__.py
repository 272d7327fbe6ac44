"""The uplink that turns published values into documents.

Start with `uplink`.
"""
