// A client that knows the schema alone: MODULES SCHEMA STEPS ADDRESS ID SECRET. See ../test_strangers.py.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { promisify } from "node:util";

const [modules, schema, steps, address, id, secret] = process.argv.slice(2);
const require = createRequire(modules);
const grpc = require("@grpc/grpc-js");
const loader = require("@grpc/proto-loader");

const files = ["application", "storage"].map((name) => `edgegateway/v1/${name}_service.proto`);
const options = { includeDirs: [schema], keepCase: true, longs: String, enums: String, bytes: String };
const { v1 } = grpc.loadPackageDefinition(loader.loadSync(files, options)).edgegateway;
const plain = grpc.credentials.createInsecure();
const applications = new v1.ApplicationService(address, plain);
const storage = new v1.StorageService(address, plain);
const { token } = await promisify(applications.GetToken.bind(applications))({ id, secret });
const who = new grpc.Metadata();
who.set("authorization", `Bearer ${token}`);

const seconds = (name, value) => (name === "ttl" ? { seconds: parseInt(value) } : value);
for (const [method, request] of JSON.parse(readFileSync(steps, "utf8"), seconds)) {
  const answer = await promisify(storage[method].bind(storage))(request, who);
  console.log(JSON.stringify([method, answer]));
}
const heard = storage.Watch({ from_revision: 1 }, who);
for await (const answer of heard) {
  if (!answer.changes?.length) continue;
  console.log(JSON.stringify(["Watch", answer]));
  process.exit();
}
