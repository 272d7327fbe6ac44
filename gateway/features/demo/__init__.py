"""`gateway demo`: a simulated plant with a broker, and a check of what arrives.

Start with `feature`, then `run`.
"""
