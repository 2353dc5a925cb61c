// @kafkajs/confluent-schema-registry in all three formats: kafkajs.js URL.
const assert = require("node:assert");
const { readFileSync } = require("node:fs");
const { Agent } = require("node:https");
const { SchemaRegistry } = require("@kafkajs/confluent-schema-registry");

const { env } = process;
const ORDER = { customer: { name: "Zoë" }, amount: 5 };

// A client with an empty cache.
function connect(login = "CLIENT") {
  const security = env.CLIENT_CA && {
    agent: new Agent({ ca: readFileSync(env.CLIENT_CA) }),
    auth: { username: env[`${login}_USER`], password: env[`${login}_PASSWORD`] },
  };
  return new SchemaRegistry({ host: process.argv[2], ...security });
}

// For each format: the name and text of the referenced schema, and the order with an amount of some type.
const FORMATS = {
  AVRO: {
    name: "js.Customer",
    customer: { type: "record", name: "Customer", namespace: "js", fields: [{ name: "name", type: "string" }] },
    amounts: ["int", "long", "string"],
    order: (type) => ({
      type: "record",
      name: "Order",
      namespace: "js",
      fields: [{ name: "customer", type: "js.Customer" }, { name: "amount", type }],
    }),
  },
  JSON: {
    name: "https://example.com/customer",
    customer: { $id: "https://example.com/customer", type: "object", properties: { name: { type: "string" } } },
    amounts: ["integer", "number", "string"],
    order: (type) => ({
      type: "object",
      properties: { customer: { $ref: "https://example.com/customer" }, amount: { type } },
    }),
  },
  PROTOBUF: {
    name: "js/customer.proto",
    customer: 'syntax = "proto3"; package js; message Customer { string name = 1; }',
    amounts: ["int32", "uint32", "string"],
    order: (type) => `syntax = "proto3"; package js; import "js/customer.proto";
      message Order { Customer customer = 1; ${type} amount = 2; }`,
  },
};

async function exercise(type, { name, customer, amounts, order }) {
  const text = (schema) => (typeof schema === "string" ? schema : JSON.stringify(schema));
  const subject = `js-${type}-value`;
  const references = [{ name, subject: `js-${type}-customer`, version: 1 }];
  await connect().register({ type, schema: text(customer) }, { subject: references[0].subject });
  const [first, allowed, broken] = amounts.map((amount) => ({ type, schema: text(order(amount)), references }));

  const writer = connect();
  const { id } = await writer.register(first, { subject });
  const decoded = await connect().decode(await writer.encode(id, ORDER));
  assert.deepStrictEqual(JSON.parse(JSON.stringify(decoded)), ORDER);

  const second = await connect().register(allowed, { subject });
  await assert.rejects(connect().register(broken, { subject }), { status: 409, message: /is incompatible with/ });
  assert.strictEqual(await connect().getLatestSchemaId(subject), second.id);
  assert.strictEqual(await connect().getRegistryId(subject, 1), id);
  if (env.DENIED_USER) {
    await assert.rejects(connect("DENIED").getSchema(id), { status: 403 });
    await assert.rejects(connect("DENIED").register({ type, schema: text(customer) }, { subject }), { status: 403 });
  }
  return [id, second.id];
}

async function main() {
  const ids = [];
  for (const [type, format] of Object.entries(FORMATS)) ids.push(...(await exercise(type, format)));
  console.log(ids.join(" "));
}

main();
