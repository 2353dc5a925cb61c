// Scripts in the SQL editor: a result for each statement, settings that last, and exact numbers.

import assert from "node:assert/strict";

import { check, dev, User } from "./harness.mjs";

await check(async () => {
  const platform = await dev();
  const user = await User.of(platform);

  const run = async (Statement, ...texts) => {
    await user.fill({ Statement });
    await user.click("Run");
    await user.sees(...texts);
  };
  const states = () => user.page.$$eval(".workbench header .badge", (all) => all.map((badge) => badge.textContent));
  const create = (name) =>
    `CREATE STREAM ${name} (s STRING) WITH (KAFKA_TOPIC='${name}', VALUE_FORMAT='JSON', PARTITIONS=1);`;

  return {
    async "each statement has its result, and the first failure ends the script"() {
      await user.open("sql");
      const script = `${create("notes")}
        INSERT INTO notes VALUES ('it''s; fine'); -- no; statement
        /* nor; this */
        INSERT INTO notes (missing) VALUES ('b');
        INSERT INTO notes VALUES ('c');`;
      await user.provoking(400, () => run(script, "2 of 4 statements done. They are not rolled back."));
      assert.deepEqual(await states(), ["Done", "Done", "Failed", "Not run"]);
      await user.sees("Statement 3, line 4", /MISSING[^]*\b4\b/);
      await user.inspect("sql-script");
      assert.equal(platform.cli(["consume", "notes", "--exit-at-end"]), `{"S":"it's; fine"}\n`);
    },

    async "a script may have queries between its other statements"() {
      await user.open("sql");
      const script = `${create("mixed")} INSERT INTO mixed VALUES ('a'); SELECT * FROM mixed; SELECT COUNT(*) FROM mixed`;
      await run(script, "4 of 4 statements done.");
      assert.deepEqual([await user.rows("rows-3"), await user.rows("rows-4")], [[["a"]], [["1"]]]);
    },

    async "stopping a push query ends its script"() {
      await user.open("sql");
      await run("SELECT * FROM mixed EMIT CHANGES; INSERT INTO mixed VALUES ('late');", "Waiting for rows");
      await user.click("Stop");
      await user.sees("Stopped");
      assert.deepEqual(await states(), ["Stopped", "Not run"]);
    },

    async "SET and DEFINE hold for later runs, until they are undone"() {
      await user.open("sql");
      await run("SET 'auto.offset.reset'='earliest';", "In effect: auto.offset.reset = earliest");
      await run("DEFINE word = 'it''s'; DEFINE source = 'notes';", "2 of 2 statements done.", "${WORD}");

      await user.open("topics");
      await user.open("sql");
      await run('SELECT s AS "${word}" FROM ${source} EMIT CHANGES LIMIT 1;', /^it's\s+it's; fine/m);
      await user.inspect("sql-settings");

      await run("UNSET 'auto.offset.reset'; UNDEFINE word;", "In effect: ${SOURCE}");
      await user.provoking(400, () => run("SET 'highwater.on.error' = 'never';", "highwater.on.error"));
      await user.sees("In effect: ${SOURCE}");
      await user.click("Clear");
      assert(!(await user.text()).includes("In effect"));
    },

    async "a DECIMAL keeps its digits, in the page and in CSV"() {
      await user.open("sql");
      const price = "CAST('15.10' AS DECIMAL(4, 2))";
      await run(
        `SELECT ${price} AS a, CAST('0.00000001' AS DECIMAL(9, 8)) AS b, ARRAY[${price}] AS c FROM notes;`,
        "1 row",
      );
      assert.deepEqual(await user.rows("rows"), [["15.10", "0.00000001", "[15.10]"]]);
      assert.match(await user.download("Export CSV", "result.csv"), /"15.10","0.00000001","\[15.10\]"/);
    },
  };
});
