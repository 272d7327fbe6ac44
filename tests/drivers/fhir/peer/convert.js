// Each input line is a resource as {json, xml}. For each, prints a line with `json` converted to XML and `xml`
// converted to JSON by the package `fhir`.
const { Fhir } = require('fhir');
const fhir = new Fhir();
const lines = require('fs').readFileSync(0, 'utf8').split('\n').filter(Boolean);
for (const line of lines) {
  const { json, xml } = JSON.parse(line);
  console.log(JSON.stringify({ xml: fhir.objToXml(json), json: fhir.xmlToObj(xml) }));
}
