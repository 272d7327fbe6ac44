"""Downloads releases, and shares them with other gateways.

Start with `fetching`.
"""
