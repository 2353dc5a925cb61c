// node-postgres with a pool. PGHOST and its kin name the server.
const assert = require("node:assert/strict");
const { Pool } = require("pg");

async function main() {
  const pool = new Pool();
  const listing = "SELECT table_name FROM information_schema.tables WHERE table_schema = $1 ORDER BY 1";
  const tables = await pool.query(listing, ["public"]);
  assert.deepEqual(tables.rows.map((row) => row.table_name), ["clicks", "ksql_processing_log", "orders", "stock"]);

  const text = "SELECT id, price, tags, address FROM orders WHERE id = ANY($1) AND placed > $2";
  const orders = await pool.query({ name: "orders", text, values: [[2, 3], new Date(2024, 0, 1)] });
  assert.deepEqual(orders.rows, [{ id: 2, price: "12.30", tags: ["red", "sweet"], address: { zip: 20 } }]);

  await assert.rejects(pool.query("SELECT * FROM missing"), { code: "42P01" });
  await pool.end();
}

main();
