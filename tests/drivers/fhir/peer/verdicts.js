// Each input line is a JSON string that contains a resource. For each, prints the errors that @medplum/core and the
// package `fhir` find, as {core: [text], fhir: [text]}. The arguments are files with additional StructureDefinitions.
const fs = require('fs');
const medplum = require('@medplum/core');
const { readJson } = require('@medplum/definitions');
const { Fhir } = require('fhir');

for (const name of ['profiles-types', 'profiles-resources']) {
  medplum.indexStructureDefinitionBundle(readJson(`fhir/r4/${name}.json`));
}
const custom = process.argv.slice(2).map((file) => JSON.parse(fs.readFileSync(file, 'utf8')));
const profiles = new Map();
for (const profile of [...readJson('fhir/r4/profiles-others.json').entry.map((entry) => entry.resource), ...custom]) {
  profiles.set(profile.url, profile);
}
const fhir = new Fhir();

function byCore(resource) {
  const declared = ((resource.meta && resource.meta.profile) || []).filter((url) => profiles.has(url));
  const errors = [];
  for (const profile of declared.length ? declared.map((url) => profiles.get(url)) : [undefined]) {
    try {
      medplum.validateResource(resource, { profile });
    } catch (error) {
      const issues = (error.outcome && error.outcome.issue) || [{ details: { text: String(error) } }];
      errors.push(...issues.map((issue) => `${issue.details.text} at ${(issue.expression || [''])[0]}`));
    }
  }
  return errors;
}

function byFhir(text) {
  try {
    const { messages } = fhir.validate(text, { errorOnUnexpected: true });
    const errors = messages.filter((issue) => issue.severity === 'error' || issue.severity === 'fatal');
    return errors.map((issue) => `${issue.message} at ${issue.location}`);
  } catch (error) {
    return [`gives up: ${error}`];
  }
}

for (const line of fs.readFileSync(0, 'utf8').split('\n').filter(Boolean)) {
  const text = JSON.parse(line);
  console.log(JSON.stringify({ core: byCore(JSON.parse(text)), fhir: byFhir(text) }));
}
