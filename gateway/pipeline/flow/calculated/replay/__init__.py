"""Combines the events that devices replay with the state that the other inputs had at that time.

Start with `replay`.
"""
