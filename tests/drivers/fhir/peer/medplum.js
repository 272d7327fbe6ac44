// For each input line {resource, profile}, prints the CPU time in µs that @medplum/core takes to validate it.
const medplum = require('@medplum/core');
const { readJson } = require('@medplum/definitions');
const lines = require('fs').readFileSync(0, 'utf8').split('\n').filter(Boolean);
for (const name of ['profiles-types', 'profiles-resources']) {
  medplum.indexStructureDefinitionBundle(readJson(`fhir/r4/${name}.json`));
}
const profiles = readJson('fhir/r4/profiles-others.json').entry.map((entry) => entry.resource);

for (const line of lines) {
  const { resource, profile, count, rounds } = JSON.parse(line);
  const options = { profile: profiles.find((definition) => definition.url === profile) };
  let best = Infinity;
  for (let round = 0; round <= rounds; round++) { // the first round is a warm-up
    const before = process.cpuUsage();
    for (let time = 0; time < count; time++) medplum.validateResource(resource, options);
    const used = process.cpuUsage(before);
    if (round > 0) best = Math.min(best, (used.user + used.system) / count);
  }
  console.log(best);
}
