"""HTTP/1.1 for all servers and clients of the gateway. Each user sets its own limits and timeouts.

Start with `server_session` or `blocking`.

- `server_session`: the server side of a connection, without I/O. h11 parses.
- `server_stream`: a server's connection on the event loop, for bodies of any size.
- `byte_ranges`: the Range header field, for servers.
- `blocking`: the client for commands and threads, on `http.client`.
- `async_client`: the client for the event loop. Its state machine is `client_session`, on h11.

The console and the storage platform are ASGI applications on uvicorn: see `gateway.api.web.web_server`.
"""
