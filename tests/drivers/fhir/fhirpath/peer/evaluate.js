// Reads a line {"files": [...], "expressions": {type: [...]}} and prints one line per file. For each expression of the
// file's resource type and of "Resource", that line has the resulting values, or {"error": message}.
const fs = require('fs');
const readline = require('readline');
const fhirpath = require('fhirpath');
const r4 = require('fhirpath/fhir-context/r4');

const compiled = new Map();
let current; // the resource that is being evaluated

// The package would query a server for every reference, even for references to contained resources
function resolve(references) {
  const ids = references.map((node) => node.data.reference || '').filter((id) => id.startsWith('#'));
  const matches = (current.contained || []).filter((resource) => ids.includes(`#${resource.id}`));
  return matches.map((resource) => references[0].constructor.makeResNode(this, resource, null, null, null, null));
}

const userInvocationTable = { resolve: { fn: resolve, arity: { 0: [] }, internalStructures: true } };
const options = { traceFn: () => {}, userInvocationTable };

function evaluate(resource, expression) {
  try {
    if (!compiled.has(expression)) compiled.set(expression, fhirpath.compile(expression, r4, options));
    return compiled.get(expression)(resource, {resource, rootResource: resource});
  } catch (error) {
    return {error: String(error.message || error).slice(0, 200)};
  }
}

readline.createInterface({input: process.stdin}).on('line', line => {
  const {files, expressions} = JSON.parse(line);
  for (const file of files) {
    const resource = JSON.parse(fs.readFileSync(file, 'utf8'));
    current = resource;
    const applicable = [...(expressions[resource.resourceType] || []), ...(expressions.Resource || [])];
    console.log(JSON.stringify(applicable.map(expression => evaluate(resource, expression))));
  }
});
