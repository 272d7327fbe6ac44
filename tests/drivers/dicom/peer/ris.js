// ris.js PORT [FILES]: receives performed procedure steps, and prints each as a line of JSON. It responds with the
// status 0111 (duplicate instance) if an instance is created twice.
const { Server, Scp, constants, responses } = require("dcmjs-dimse");
const { PresentationContextResult, Status } = constants;
const { securityOptions } = require("./certificates");
const CLASS = "1.2.840.10008.3.1.2.3.3";
const instances = new Set();

class Ris extends Scp {
  associationRequested(association) {
    association.getPresentationContexts().forEach(({ id }) => {
      const context = association.getPresentationContext(id);
      if (context.getAbstractSyntaxUid() === CLASS) {
        context.setResult(PresentationContextResult.Accept, context.getTransferSyntaxUids()[0]);
      } else {
        context.setResult(PresentationContextResult.RejectAbstractSyntaxNotSupported);
      }
    });
    this.sendAssociationAccept();
  }

  take(verb, instance, request, response, callback) {
    const { PerformedProcedureStepStatus: status, PatientName: name } = request.getDataset().getElements();
    console.log(JSON.stringify({ verb, instance, status, name }));
    const isInvalid = instances.has(instance) === (verb === "create");
    instances.add(instance);
    response.setStatus(isInvalid ? (verb === "create" ? 0x0111 : 0x0112) : Status.Success);
    callback(response);
  }

  nCreateRequest(request, callback) {
    const response = responses.NCreateResponse.fromRequest(request);
    this.take("create", request.getAffectedSopInstanceUid(), request, response, callback);
  }

  nSetRequest(request, callback) {
    const response = responses.NSetResponse.fromRequest(request);
    this.take("set", request.getRequestedSopInstanceUid(), request, response, callback);
  }

  associationReleaseRequested() {
    this.sendAssociationReleaseResponse();
  }
}

const tls = process.argv[3] ? JSON.parse(process.argv[3]) : undefined;
new Server(Ris).listen(Number(process.argv[2]), securityOptions(tls));
