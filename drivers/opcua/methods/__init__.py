"""Methods that clients can call on the OPC UA server (Part 4, 5.12).

Start with `calling`.
"""
