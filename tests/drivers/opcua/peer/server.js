// A third-party server: node server.js PORT FOLDER [USER PASSWORD]. It listens on loopback only, and exits when
// standard input is closed. The recorded history of the ramp survives a restart.
const fs = require("node:fs");
const { DataValue, DataType, OPCUACertificateManager, OPCUAServer, StatusCodes, VariableHistorian } = require("./stack.js");

async function main(port, folder, user, password) {
  const server = new OPCUAServer({
    port,
    host: "127.0.0.1",
    hostname: "127.0.0.1",
    resourcePath: "/",
    serverCertificateManager: new OPCUACertificateManager({
      rootFolder: folder,
      automaticallyAcceptUnknownCertificate: true,
    }),
    allowAnonymous: !user,
    userManager: { isValidUser: (name, secret) => name === user && secret === password },
    serverCapabilities: { maxSessions: Number(process.env.SESSIONS_MAX ?? 100), minSupportedSampleRate: 0, operationLimits: { maxNodesPerRead: 3, maxMonitoredItemsPerCall: 3 } },
  });
  await server.initialize();
  const space = server.engine.addressSpace;
  const namespace = space.getOwnNamespace();
  const press = namespace.addObject({ organizedBy: space.rootFolder.objects, browseName: "Press", nodeId: "s=Press" });
  const add = (name, dataType, value, minimumSamplingInterval = 10) =>
    namespace.addVariable({
      componentOf: press,
      browseName: name,
      nodeId: `s=${name}`,
      dataType,
      minimumSamplingInterval,
      value: { dataType: DataType[dataType], value },
    });
  const ramp = add("Ramp", "Double", 0, 0); // reports every change: sampling every 50 ms would miss some
  add("Level", "Float", 0.1);
  add("Count", "Int16", 7);
  add("Flag", "Boolean", true);
  add("Name", "String", "pump");
  add("Doubt", "Double", 1).setValueFromSource({ dataType: "Double", value: 2.5 }, StatusCodes.UncertainSensorNotAccurate);
  add("Dead", "Double", 1).setValueFromSource({ dataType: "Double", value: 9 }, StatusCodes.BadSensorFailure);
  add("Clamped", "Double", 1).setValueFromSource({ dataType: "Double", value: 3 }, StatusCodes.GoodClamped);
  space.installHistoricalDataNode(ramp, { maxOnlineValues: 5000 });
  const record = `${folder}-ramp.jsonl`;
  const before = fs.existsSync(record) ? fs.readFileSync(record, "utf8").trim().split("\n").map(JSON.parse) : [];
  ramp.varHistorian = new VariableHistorian(ramp, { maxOnlineValues: 5000 }); // without the first value
  for (const [time, value] of before)
    await ramp.varHistorian.push(
      new DataValue({ sourceTimestamp: new Date(time), value: { dataType: DataType.Double, value } }),
    );
  let count = before.length;
  const step = () => {
    const now = new Date();
    ramp.setValueFromSource({ dataType: "Double", value: ++count }, StatusCodes.Good, now);
    fs.appendFileSync(record, `${JSON.stringify([now.getTime(), count])}\n`);
  };
  step();
  setInterval(step, 50);
  await server.start();
  console.log("READY", namespace.namespaceUri);
  process.stdin.on("end", () => process.exit(0)).resume();
}

main(Number(process.argv[2]), ...process.argv.slice(3));
