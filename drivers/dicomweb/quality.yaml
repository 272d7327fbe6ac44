# Features of the DICOMweb driver and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
#
# Source: part 18 of the DICOM standard, which is freely available.
protocol: DICOMweb
stack: {status: done, how: "our own, on the gateway's HTTP code; metadata and conversions are computed in the DICOM process"}

as a server:
  STOW-RS, with the outcome of each object: {status: done, proof: &server [tests/drivers/dicomweb/test_dicomweb_server.py]}
  QIDO-RS for studies, series and instances: {status: done, proof: *server}
  WADO-RS for objects, metadata, frames and bulk data: {status: done, proof: [tests/drivers/dicomweb/test_dicomweb_server.py, tests/drivers/dicomweb/test_dicomweb_parts.py]}
  no acknowledged object is lost on kill -9: {status: done, proof: *server}
  slow clients, a full disk, and limits: {status: done, proof: &limits [tests/drivers/dicomweb/test_dicomweb_limits.py]}
  constant memory in both directions: {status: done, proof: &interop [tests/drivers/dicomweb/test_dicomweb_interop.py]}
  rendered resources: {status: todo, kind: not-planned, why: "rendered images, thumbnails, WADO-URI and UPS-RS are not offered"}
  XML and bulk data as input: {status: todo, kind: not-planned, why: "searches and metadata are not available in XML, and objects cannot be stored as metadata with bulk data"}
  transcoding of frames: {status: todo, kind: not-planned, why: "frames and bulk data are served only in the stored compression"}
  includefield: {status: todo, kind: not-planned, why: "`includefield` adds no attributes to search results"}
  a partly corrected study is found under one patient ID: {status: exempt, why: "a study whose objects have two patient IDs is found under both, with a `Warning` field, and is not retrieved as a whole (drivers/dicomweb/README.md)", proof: [tests/drivers/dicomweb/test_dicomweb_server.py::test_partly_corrected_study_is_not_served_as_one_patient]}
  byte ranges of bulk data: {status: done, how: "one range of a value; objects and frames are sent whole", proof: [tests/drivers/dicomweb/test_dicomweb_server.py::test_a_range_of_bulk_data]}

as a client:
  a document that was given up during a cut is not resent by the kernel: {status: done, how: "with the HTTP client that FHIR destinations use, and tested only there", proof: [tests/drivers/test_documents_across_cuts.py]}
  STOW-RS, where only a listed object counts as delivered: {status: done, proof: &client [tests/drivers/dicomweb/test_dicomweb_destination.py]}
  an object that keeps failing does not block the queue: {status: done, proof: *client}
  de-identification and decompression: {status: done, proof: *interop}
  searching and retrieving: {status: todo, kind: not-planned, why: "the gateway does not search or retrieve from other DICOMweb servers"}

peers:
  "Orthanc's DICOMweb plug-in 1.7: STOW-RS in both directions, and QIDO-RS and WADO-RS as a client": {status: done, proof: *interop}
  "dicomweb-client: STOW-RS, QIDO-RS and WADO-RS": {status: done, proof: *server}
  commercial archives and cloud services: {status: todo, kind: missing-test, why: "only open-source DICOMweb peers were available for tests"}

security:
  a study whose objects have different patient IDs is not retrieved as a whole: {status: done, proof: [tests/drivers/dicomweb/test_dicomweb_server.py]}
  TLS and tokens in both directions: {status: done, proof: *interop}
  searches and retrievals are off by default, and audited before the response: {status: done, proof: [tests/drivers/dicomweb/test_dicomweb_server.py, tests/drivers/dicomweb/test_dicomweb_limits.py]}
  tokens of an OAuth issuer at the source: {status: todo, kind: not-planned, why: "a DICOMweb source accepts only configured tokens, not those of an OAuth issuer"}
