// "node server.js PORT" runs a FHIR server on loopback that stores Patients and Observations in memory. It ignores
// If-None-Exist, as node-fhir-server-core does. It waits `DELAY` ms between storing and responding.
const http = require('http');
const { initialize, resolveSchema } = require('@asymmetrik/node-fhir-server-core');

const VERSION = '4_0_1';

function service(type) {
  const Resource = resolveSchema(VERSION, type.toLowerCase());
  const Bundle = resolveSchema(VERSION, 'bundle');
  const resources = new Map();
  const store = (id, body) => {
    const version = String(Number(resources.get(id)?.meta.versionId ?? 0) + 1);
    resources.set(id, { ...body, id, meta: { ...body.meta, versionId: version } });
    const response = { id, resource_version: version };
    return new Promise((resolve) => setTimeout(() => resolve(response), Number(process.env.DELAY ?? 0)));
  };
  return {
    create: (args, { req }) => store(String(resources.size + 1), req.body),
    update: (args, { req }) => store(args.id, req.body),
    searchById: async (args) => (resources.has(args.id) ? new Resource(resources.get(args.id)) : undefined),
    search: async (args, { req }) => {
      const [system, value] = String(req.query.identifier ?? '').split('|');
      const matches = [...resources.values()].filter(
        (resource) => !value || (resource.identifier ?? []).some((each) => each.system === system && each.value === value)
      );
      return new Bundle({ type: 'searchset', entry: matches.map((resource) => ({ resource: new Resource(resource) })) });
    },
  };
}

const profiles = Object.fromEntries(
  ['Patient', 'Observation'].map((type) => [type, { service: service(type), versions: [VERSION] }])
);
const server = initialize({ profiles, logging: { level: 'error' } });
http.createServer(server.app).listen(Number(process.argv[2]), '127.0.0.1', () => console.log('READY'));
