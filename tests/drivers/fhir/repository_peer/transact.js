// Each input line is a transaction, which is sent twice to a new repository, as in a retry after a lost response.
// For each, prints a line with the number of resources after each attempt, and the rejections.
const { FhirRouter, MemoryRepository } = require('@medplum/fhir-router');
const { indexSearchParameterBundle, indexStructureDefinitionBundle } = require('@medplum/core');
const fs = require('fs');

const read = (name) => JSON.parse(fs.readFileSync(require.resolve(`@medplum/definitions/dist/fhir/r4/${name}.json`)));
indexStructureDefinitionBundle(read('profiles-types'));
indexStructureDefinitionBundle(read('profiles-resources'));
indexSearchParameterBundle(read('search-parameters'));

async function send(line) {
  const repository = new MemoryRepository();
  const router = new FhirRouter();
  const counts = [];
  const refused = [];
  for (const body of [JSON.parse(line), JSON.parse(line)]) {
    const request = { method: 'POST', url: '/', pathname: '', body, params: {}, query: {}, config: { transactions: true } };
    const [outcome, response] = await router.handleRequest(request, repository);
    refused.push(...(response ? [] : [outcome]).flatMap((failure) => failure.issue.map((issue) => issue.details.text)));
    refused.push(...(response?.entry ?? []).map((entry) => entry.response.status).filter((status) => !status.startsWith('20')));
    counts.push([...repository.resources.values()].reduce((sum, byId) => sum + byId.size, 0));
  }
  return { counts, refused };
}

(async () => {
  for (const line of fs.readFileSync(0, 'utf8').split('\n').filter(Boolean)) console.log(JSON.stringify(await send(line)));
})();
