"""The process: its event loop, memory, children and logs.

Start with `loop`.
"""
