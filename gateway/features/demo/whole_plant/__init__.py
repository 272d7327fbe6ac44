"""`gateway demo plant`: one simulated site with every driver.

Start with `run`.
"""
