// Connects to a server with each configuration in its argument (JSON), reads a node, and prints the results as JSON.
const {
  AttributeIds,
  MessageSecurityMode,
  OPCUACertificateManager,
  OPCUAClient,
  SecurityPolicy,
  UserTokenType,
} = require("./stack.js");
const fs = require("fs");

async function connectAndRead(config) {
  const clientCertificateManager = new OPCUACertificateManager({
    rootFolder: config.folder,
    automaticallyAcceptUnknownCertificate: true,
  });
  const client = OPCUAClient.create({
    applicationUri: config.applicationUri,
    applicationName: "peer",
    certificateFile: config.certificate,
    privateKeyFile: config.key,
    clientCertificateManager,
    securityPolicy: SecurityPolicy[config.policy],
    securityMode: MessageSecurityMode[config.mode],
    defaultSecureTokenLifetime: config.lifetimeMs,
    connectionStrategy: { maxRetry: 0 },
    endpointMustExist: true,
  });
  let renewals = 0;
  client.on("security_token_renewed", () => renewals++);
  await client.connect(config.url);
  const identity = config.user
    ? { type: UserTokenType.UserName, userName: config.user, password: config.password }
    : config.userCertificate
      ? {
          type: UserTokenType.Certificate,
          certificateData: fs.readFileSync(config.userCertificate),
          privateKey: fs.readFileSync(config.userKey, "utf8"),
        }
      : undefined;
  const session = await client.createSession(identity);
  const result = { reads: 0, renewals: 0, endpoints: [] };
  do {
    const response = await session.read({ nodeId: config.node, attributeId: AttributeIds.Value });
    result.value = response.value.value;
    result.status = response.statusCode.name;
    result.reads++;
    result.renewals = renewals;
  } while (renewals < config.renewals);
  result.endpoints = (await client.getEndpoints()).map((endpoint) => endpoint.endpointUrl);
  await session.close();
  await client.disconnect();
  return result;
}

async function main(configs) {
  const results = [];
  for (const config of configs) {
    results.push(await connectAndRead(config).catch((error) => ({ error: error.message })));
  }
  console.log(JSON.stringify(results));
  process.exit(0);
}

main(JSON.parse(process.argv[2]));
