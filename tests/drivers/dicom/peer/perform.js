// perform.js JSON: a modality on loopback that starts (verb "create") or updates ("set") a performed procedure step,
// and prints the response status. `tls` has the file paths ca, cert and key.
const { Client, Dataset, requests } = require("dcmjs-dimse");
const { securityOptions } = require("./certificates");
const CLASS = "1.2.840.10008.3.1.2.3.3";
const { verb, port, title, instance, status, study, step, tls } = JSON.parse(process.argv[2]);

const request =
  verb === "create" ? new requests.NCreateRequest(CLASS, instance) : new requests.NSetRequest(CLASS, instance);
const steps = [{ StudyInstanceUID: study, ScheduledProcedureStepID: step, AccessionNumber: "" }];
request.setDataset(
  new Dataset({
    PerformedProcedureStepStatus: status,
    ...(verb === "create" ? { ScheduledStepAttributesSequence: steps, Modality: "CT" } : {}),
  }),
);
let responseStatus = -1;
request.on("response", (response) => {
  if (response.getStatus() !== 0xff00) responseStatus = response.getStatus();
});
const client = new Client();
client.addRequest(request);
client.on("networkError", (error) => {
  console.error(error.message);
  process.exit(1);
});
client.on("associationRejected", () => process.exit(2));
client.on("closed", () => {
  console.log(responseStatus);
  process.exit(0);
});
client.send("127.0.0.1", port, title, "GATEWAY", securityOptions(tls));
