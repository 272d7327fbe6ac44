// receive.js LIBRARY PORT [silent]: listens on loopback and prints "READY". Unless `silent` is given, it also prints
// the control id of each message that it acknowledges.
// LIBRARY: medplum, medplum-enhanced (CA, then AA), node-hl7.
const net = require("node:net");

const [, , library, port, silent] = process.argv;
const log = silent ? () => {} : console.log;
const { listen } = net.Server.prototype;
net.Server.prototype.listen = function () {
  // By default, the libraries listen on all interfaces.
  return listen.call(this, Number(port), "127.0.0.1", () => console.log("READY"));
};

if (library === "node-hl7") {
  const { Server } = require("node-hl7-server");
  new Server().createInbound({ port: Number(port) }, async (request, response) => {
    log(request.getMessage().get("MSH.10").toString());
    await response.sendResponse("AA");
  });
} else {
  const { Hl7Server } = require("@medplum/hl7");
  new Hl7Server((connection) => {
    connection.addEventListener("error", () => {});
    connection.addEventListener("message", ({ message }) => {
      log(message.getSegment("MSH").getField(10).toString());
      connection.send(message.buildAck());
    });
  }).start(Number(port), undefined, library === "medplum-enhanced");
}
