// send.js LIBRARY PORT NAME COUNT: sends messages NAME0, NAME1, … to loopback, retries each until it is acknowledged,
// and prints "NAME0 AA" for each. LIBRARY: medplum, medplum-enhanced (waits for the AA after the CA), node-hl7.
const [, , library, port, name, count] = process.argv;
const WAIT_MS = 1000;
const isEnhanced = library === "medplum-enhanced";
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

function text(id) {
  const ackFields = isEnhanced ? "|||AL|AL" : "";
  return `MSH|^~\\&|${name}|WARD|LAB|CLINIC|20260101||ORM^O01^ORM_O01|${id}|P|2.5${ackFields}\rPID|||886420133||DOE^JANE\r`;
}

function medplum() {
  const { Hl7Client, ReturnAckCategory } = require("@medplum/hl7");
  const { Hl7Message } = require("@medplum/core");
  let client;
  return async (id) => {
    if (!client) {
      client = new Hl7Client({ host: "127.0.0.1", port: Number(port) });
      client.addEventListener("error", () => {}); // the message is sent again
    }
    const returnAck = isEnhanced ? ReturnAckCategory.APPLICATION : ReturnAckCategory.FIRST;
    try {
      const response = await client.sendAndWait(Hl7Message.parse(text(id)), { returnAck, timeoutMs: WAIT_MS });
      return response.getSegment("MSA");
    } catch (error) {
      client.close().catch(() => {});
      client = undefined;
      throw error;
    }
  };
}

function nodeHl7() {
  const { Client, Message } = require("node-hl7-client");
  const client = new Client({ host: "127.0.0.1" });
  return (id) =>
    new Promise((resolve, reject) => {
      const connection = client.createConnection({ port: Number(port), waitAck: false }, (response) => {
        const message = response.getMessage();
        end(resolve, { getField: (field) => message.get(`MSA.${field}`).toString() });
      });
      const timer = setTimeout(() => end(reject, new Error("no answer")), WAIT_MS);
      const end = (settle, result) => {
        clearTimeout(timer);
        connection.close().catch(() => {});
        settle(result);
      };
      connection.on("client.error", () => {});
      connection.on("connect", () => connection.sendMessage(new Message({ text: text(id) })).catch(() => {}));
    });
}

async function main() {
  const send = library === "node-hl7" ? nodeHl7() : medplum();
  for (let number = 0; number < Number(count); number++) {
    const id = `${name}${number}`;
    for (let ack; !ack; ) {
      ack = await send(id).catch(() => pause(50));
      if (ack) console.log(`${ack.getField(2)} ${ack.getField(1)}`);
    }
  }
  process.exit(0);
}

main();
