"""FHIRPath: expressions over FHIR resources, compiled once for a set of definitions.

Start with `compiler`.
"""
