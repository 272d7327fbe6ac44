// A SCADA alarm list: node alarms.js URL. Prints the alarms and the results of its acknowledgements as JSON.
const {
  acknowledgeAllConditions,
  findActiveConditions,
  installAlarmMonitoring,
  MessageSecurityMode,
  OPCUAClient,
  SecurityPolicy,
} = require("./stack.js");

const summarize = (alarm) => [
  alarm.conditionId.value.toString(),
  alarm.activeState?.id.value,
  alarm.ackedState.id.value,
  alarm.retain.value,
  alarm.severity.value,
];

async function until(check) {
  while (!check()) {
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

async function main(url) {
  const client = OPCUAClient.create({
    securityPolicy: SecurityPolicy.None,
    securityMode: MessageSecurityMode.None,
    endpointMustExist: false,
    connectionStrategy: { maxRetry: 0 },
  });
  await client.connect(url);
  const session = await client.createSession();
  const list = await installAlarmMonitoring(session);
  await until(() => list.length === 2);
  const before = list.alarms().map((alarm) => summarize(alarm.fields)).sort();
  const high = list.alarms().find((alarm) => alarm.conditionId.toString().endsWith(":high"));
  const results = { before, method: (await session.findMethodId(high.conditionId, "Acknowledge")).toString() };
  const act = (method) => session[method](high.conditionId, high.eventId, method).then((status) => status.name);
  results.acknowledged = await act("acknowledgeCondition");
  results.again = await act("acknowledgeCondition");
  results.confirmed = await act("confirmCondition");
  results.commented = await act("addCommentCondition");
  await until(() => high.fields.comment.value.text === "addCommentCondition");
  results.after = summarize(high.fields);
  await acknowledgeAllConditions(session, "all");
  results.left = (await findActiveConditions(session)).map(summarize);
  await session.close();
  await client.disconnect();
  console.log(JSON.stringify(results));
  process.exit(0);
}

main(process.argv[2]);
