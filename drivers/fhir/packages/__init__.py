"""User-supplied packages of profiles, value sets and code systems ("FHIR NPM Package Spec").

Start with `reading`.
"""
