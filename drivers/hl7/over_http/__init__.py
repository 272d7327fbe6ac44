"""HL7 v2 over HTTP, following the specification of the HAPI project.

Each POST request carries a message, and its response carries the acknowledgement. Start with `source` or
`destination`. `payload` converts between the character sets of HTTP and MSH-18.
"""
