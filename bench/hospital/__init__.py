"""Benchmarks of HL7, FHIR and DICOM, with their peers. Start with `hl7`."""
