"""Network and process I/O on the event loop: connections, listeners, TLS, HTTP, threads and child processes.

Start with `tasks.supervisor`, which runs the tasks, and `transport.pump`, which connects a protocol session
to a socket.
"""
