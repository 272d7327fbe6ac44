// Each input line is a FHIR resource. For each, prints a line with the errors that the package `fhir` finds.
const { Fhir } = require('fhir');
const fhir = new Fhir();
const lines = require('fs').readFileSync(0, 'utf8').split('\n').filter(Boolean);
for (const line of lines) {
  const { messages } = fhir.validate(line, { errorOnUnexpected: true });
  console.log(JSON.stringify(messages.filter((issue) => issue.severity === 'error' || issue.severity === 'fatal')));
}
