// "node client.js URL TOKEN LOSSY" performs typical FHIR operations with fhir-kit-client, and prints the results as
// JSON. LOSSY is the URL of the same server over a connection that loses responses.

// Sends each Observation until there is a response: half with create, half with update and a client-assigned id.
async function createAll(client, count) {
  for (let number = 0; number < count; number += 1) {
    const body = {
      resourceType: 'Observation',
      status: 'final',
      code: { coding: [{ system: 'urn:lossy', code: `L${number}` }] },
      identifier: [{ system: 'urn:lossy', value: String(number) }],
    };
    for (;;) {
      try {
        if (number % 2) {
          await client.create({ resourceType: 'Observation', body });
        } else {
          const id = `l${number}`;
          await client.update({ resourceType: 'Observation', id, body: { ...body, id } });
        }
        break;
      } catch (error) {
        if (error.response) throw error;
      }
    }
  }
}

async function main(baseUrl, token, lossyUrl) {
  const { Client } = await import('fhir-kit-client');
  const client = new Client({ baseUrl });
  client.bearerToken = token;
  const results = { capabilities: (await client.capabilityStatement()).fhirVersion };
  const body = {
    resourceType: 'Patient',
    identifier: [{ system: 'urn:mrn', value: '4711' }],
    name: [{ family: 'Doe' }],
  };
  const created = await client.create({ resourceType: 'Patient', body });
  results.made = created.name[0].family;
  const repeated = await client.create({
    resourceType: 'Patient',
    body,
    options: { headers: { 'If-None-Exist': 'identifier=urn:mrn|4711' } },
  });
  results.again = repeated.id === created.id;
  await client.update({ resourceType: 'Patient', id: created.id, body: { ...created, gender: 'female' } });
  results.read = (await client.read({ resourceType: 'Patient', id: created.id })).gender;
  for (let number = 0; number < 5; number += 1) {
    await client.create({
      resourceType: 'Observation',
      body: {
        resourceType: 'Observation',
        status: 'final',
        code: { text: `K${number}` },
        subject: { reference: `Patient/${created.id}` },
      },
    });
  }
  let page = await client.search({
    resourceType: 'Observation',
    searchParams: { 'patient.identifier': 'urn:mrn|4711', _count: 2 },
  });
  results.found = [];
  while (page) {
    results.found.push(...page.entry.map((entry) => entry.resource.code.text));
    page = page.link.some((link) => link.relation === 'next') ? await client.nextPage({ bundle: page }) : undefined;
  }
  const lossy = new Client({ baseUrl: lossyUrl });
  lossy.bearerToken = token;
  await createAll(lossy, 10);
  const stored = await client.search({ resourceType: 'Observation', searchParams: { code: 'urn:lossy|' } });
  results.kept = stored.entry.map((entry) => entry.resource.code.coding[0].code).sort();
  try {
    await client.read({ resourceType: 'Patient', id: 'nobody' });
  } catch (error) {
    results.fault = [error.response.status, error.response.data.resourceType];
  }
  console.log(JSON.stringify(results));
}

main(...process.argv.slice(2)).catch((error) => {
  console.error(error);
  process.exit(1);
});
