// ksqldb.js PORT
const assert = require("node:assert/strict");
const KsqldbClient = require("ksqldb-client");

async function main() {
  const client = new KsqldbClient({ host: "http://127.0.0.1", port: Number(process.argv[2]) });
  await client.connect();
  assert.match(JSON.stringify(await client.listStreams()), /ORDERS/);
  assert.match(JSON.stringify(await client.describeSource("orders")), /AMOUNT/);
  assert.equal((await client.executeStatement("CREATE TYPE point AS STRUCT<x INT, y INT>;")).status, 200);

  // A push query starts at the end of its topic, so the row is written when the header has come.
  const pushed = [];
  let inserted;
  await client.streamQuery("SELECT * FROM totals EMIT CHANGES LIMIT 1;", ({ rows }) => {
    pushed.push(...(rows ?? []));
    inserted ??= client.insertInto("orders", { item: "tea", amount: 3 });
  });
  assert.equal((await inserted).status, 200);
  assert.deepEqual(pushed, [{ ITEM: "tea", TOTAL: 3 }]);

  const pulled = await client.query("SELECT total FROM totals WHERE item = '${item}';", {
    sessionVariables: { item: "tea" },
  });
  assert.deepEqual(pulled.data.rows, [{ TOTAL: 3 }]);
  assert.match((await client.query("SELECT * FROM absent;")).error.message, /ABSENT/);
  await client.streamQuery("SELECT * FROM orders EMIT CHANGES;", ({ metadata }) =>
    client.terminatePushQuery(metadata.queryId),
  );
  await client.disconnect();
}

main();
