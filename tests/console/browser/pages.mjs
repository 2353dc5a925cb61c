// Walks every page of the demo and does what it offers, as the administrator and as a user with few ACLs.

import assert from "node:assert/strict";
import { existsSync, statfsSync } from "node:fs";
import { join } from "node:path";

import { check, dev, until, User, work } from "./harness.mjs";

/** The status of a sound cluster. The console warns when less than a tenth of this machine's disk is free. */
function clusterStatus() {
  const healthy = /^Healthy$/m;
  const diskLowAlone = /^Degraded\n.*\nBroker 1 has [\d.]+ \w+ of disk left\.$/m;
  const { bavail, blocks } = statfsSync(work);
  const free = bavail / blocks;

  if (free > 0.11) return healthy;
  if (free < 0.09) return diskLowAlone;
  // Other processes may move the free space across the threshold during the test.
  return new RegExp(`${healthy.source}|${diskLowAlone.source}`, "m");
}

/** By address: what the administrator must find there. */
const PAGES = {
  cluster: [clusterStatus(), "Metadata quorum", "p99", "stock-import", "broken-on-purpose.csv"],
  "cluster/1": ["Free disk"],
  flow: ["web-log", "warehouse", "CTAS_REVENUE", "nightly-report", /lag \d/],
  topics: ["orders", / kB/],
  "topics/orders": ["avro", '"quantity"'],
  "topics/orders/overview": ["billing", "End offset"],
  "topics/orders/configuration": ["retention.ms", "1 d"],
  groups: ["analytics", "Stable"],
  "groups/billing": ["Last rebalance", "rest-proxy", "Now"],
  transactions: ["payment-service", "Open for"],
  schemas: ["orders-value", "Protobuf"],
  "schemas/orders-value?compare=1": [/\+ +"name": "express"/],
  connectors: ["web-log", "Failed", "Follow a file"],
  "connectors/stock-import": ["Cause of failure", "line 3"],
  "connectors/warehouse/offsets": ["Committed offsets"],
  "connector-form": ["Capture changes from PostgreSQL", "PostgresConnector"],
  "connector-form/warehouse": ["Main keys", "Write to a file"],
  sql: ["REVENUE", "Running"],
  "access/users": ["alice", "SCRAM-SHA-256"],
  "access/acls": ["User:alice", "Deny"],
  "access/why": ["Ask the authorizer"],
  "access/quotas": ["5 MB/s"],
};
const NAME = "Type the name to confirm";

await check(async () => {
  const platform = await dev("--demo", "--passwords");
  const admin = await User.of(platform);
  const consume = (topic, format) =>
    platform.cli(["consume", topic, "--from", "earliest", "--exit-at-end", "--format", format]);
  const walk = async (user, suffix, pages = PAGES) => {
    for (const [address, texts] of Object.entries(pages)) {
      await user.open(address, ...texts);
      await user.inspect(`${address.replace(/\W+/g, "-")}${suffix}`);
    }
  };
  const search = async (user, values) => {
    await user.fill(values);
    await user.click("Search");
    await user.page.waitForSelector("[data-state=done]");
    return user.rows("Records");
  };
  return {
    async "a wrong password is refused, and a right one lasts over a reload"() {
      assert.deepEqual(await (await platform.send(`${platform.http}/`)).json(), {});
      await admin.sees("Sign in to Highwater");
      await admin.inspect("sign-in");
      await admin.provoking(401, async () => {
        await admin.fill({ User: "admin", Password: "wrong" });
        await admin.click("Sign in");
        await admin.sees("The credentials are not valid");
      });
      await admin.signIn("admin", platform.passwords.admin);
      await admin.page.reload();
      await admin.sees("Signed in as admin");
    },

    async "every page shows the demo: light, dark, and in a narrow window"() {
      await walk(admin, "");
      await admin.fill({ Theme: "Dark theme" });
      await walk(admin, "-dark");
      await admin.fill({ Theme: "Light theme" });
      await admin.page.setViewport({ width: 390, height: 800 });
      await walk(admin, "-narrow");
      await admin.page.setViewport({ width: 1360, height: 850 });
    },

    async "the keyboard alone reaches a record"() {
      const tabTo = async (text) => {
        for (
          let presses = 0;
          !(await admin.page.evaluate(
            (text) =>
              document.activeElement.matches("a, button") && new RegExp(text).test(document.activeElement.textContent),
            text,
          ));
          presses++
        ) {
          assert(presses < 60, `Tab does not reach ${text}`);
          await admin.page.keyboard.press("Tab");
        }
        await admin.page.keyboard.press("Enter");
      };
      await admin.open("topics", "customers");
      await tabTo("^customers$");
      await admin.sees("jsonschema");
      await tabTo("^\\d{4}-");
      await admin.sees("Headers", "channel");
      await admin.inspect("record");
      await admin.page.keyboard.press("Escape");
      await until("the focus to return", () =>
        admin.page.evaluate(() => /^\d{4}-/.test(document.activeElement.textContent)),
      );
    },

    async "a topic is created, configured, grown and written to"() {
      await admin.open("topics");
      await admin.submit("Create topic", { Name: "notes", Partitions: "2" }, "Create", "Created notes.");
      await admin.sees("No records here");
      await admin.submit("Add partitions", { "Partitions in all": "3" }, "Add", "notes has 3 partitions.");
      const value = '{"n": 9007199254740993}';
      await admin.submit(
        "Produce",
        { Key: "k", Partition: "1", Value: value, Headers: "trace=a=b" },
        "Produce",
        "partition 1 of notes, at offset 0",
      );
      await admin.sees("1 record,");
      assert.equal(consume("notes", "%k %v"), 'k {"n":9007199254740993}');
      await admin.open("topics/notes/configuration");
      await admin.submit("Edit retention.ms", { Value: "7200000" }, "Save", "Saved retention.ms.");
      await admin.sees("2 h");
      await admin.submit("Edit retention.ms", {}, "Restore default", "has its default again");
    },

    async "a record has an address, and is resent byte for byte or edited"() {
      await admin.open("topics/notes/records?record=1:0", '"n": 9007199254740993', "a=b");
      await admin.submit("Resend", {}, "Send", "partition 1 of notes, at offset 1");
      await admin.submit("Edit a copy", { Key: "copy", Partition: "0" }, "Produce", "partition 0 of notes");
      await admin.click("Close");
      assert.deepEqual(
        consume("notes", "%k %v\\n").trim().split("\n").sort(),
        ["copy", "k", "k"].map((key) => `${key} {"n":9007199254740993}`),
      );
    },

    async "an edited copy keeps the bytes of what was not edited"() {
      platform.cli(["topic", "create", "copies", "--partitions", "1"]);
      const flags = ["--key-separator", "|", "--header", "lines=a\r\nb", "--header", "number=\x01\n"];
      platform.cli(["produce", "copies", ...flags], '[1, 2]|"caf\\u00e9"\n');
      await admin.open("topics/copies/records?record=0:0", "café");
      await admin.submit("Edit a copy", { Value: "2" }, "Produce", "at offset 1");
      await admin.click("Close");

      const lines = platform.cli(["consume", "copies", "--json", "--exit-at-end"]).trim().split("\n");
      const [original, copy] = lines.map((line) => JSON.parse(line));
      assert.deepEqual([copy.key, copy.headers, copy.value], ["[1, 2]", original.headers, "2"]);

      await admin.open("topics/copies/records?record=0:0", "café");
      await admin.submit("Edit a copy", { Key: "[1, 3]" }, "Produce", "at offset 2");
      await admin.click("Close");
      assert.match(consume("copies", "%k;"), /\[1, 3\];$/);
    },

    async "records are found by key, value, header, offset and time, and paged without a gap"() {
      const time = await admin.page.evaluate(() =>
        new Date(Date.now() + 60_000 - new Date().getTimezoneOffset() * 60_000).toISOString().slice(0, 19),
      );
      platform.cli(
        ["produce", "notes", "--key-separator", ":"],
        Array.from(
          { length: 900 },
          (_, n) => `k${n}:v${n}${n % 7 === 0 || (n > 500 && n < 600) ? " Rare" : ""}\n`,
        ).join(""),
      );
      for (const From of ["Newest", "Oldest"]) {
        await admin.open("topics/notes");
        await search(admin, { "Value contains": "rARE", From });
        while ((await admin.controls()).includes("Load more")) {
          const before = (await admin.rows("Records")).length;
          await admin.click("Load more");
          await until(
            "more records",
            async () =>
              (await admin.rows("Records")).length > before || !(await admin.controls()).includes("Load more"),
          );
          await admin.page.waitForSelector("[data-state=done]");
        }
        const keys = (await admin.rows("Records")).map((row) => row[3]);
        assert.deepEqual([keys.length, new Set(keys).size], [214, 214], From);
      }
      assert.deepEqual(
        (await search(admin, { "Value contains": "", "Key contains": "k899" })).map((row) => row[4]),
        ["v899"],
      );
      assert.equal((await search(admin, { "Key contains": "", "Header contains": "trace=a" })).length, 3);
      const lines = (await admin.download("Export JSON", "notes.jsonl")).trim().split("\n");
      assert(
        lines.length === 3 &&
          lines.every((line) => line.includes('"value":{"n":9007199254740993}') && JSON.parse(line)),
      );
      const [first] = await search(admin, { "Header contains": "", Partition: "2", From: "Offset", Offset: "17" });
      assert.deepEqual(first.slice(1, 3), ["2", "17"]);
      assert.deepEqual(await search(admin, { From: "Time", Time: time }), []);
      assert.equal((await search(admin, { Time: "2020-01-01T00:00:00" }))[0][2], "0");
      await admin.open("topics/orders");
      const express = await search(admin, { "Value contains": '"express":true' });
      assert(
        express.length > 0 && express.every((row) => row[4].includes('"express":true')),
        "Avro is searched as it is shown",
      );
    },

    async "a topic is followed live"() {
      await admin.open("topics/notes/records?from=live", "Following");
      await until(
        "a live record",
        async () => (platform.cli(["produce", "notes"], "just now\n"), (await admin.text()).includes("just now")),
      );
      await admin.click("Stop");
      await admin.sees("Stopped.");
    },

    async "offsets change as the preview says, and only without members"() {
      await admin.open("groups/nightly-report", "No consumer is running");
      await admin.click("Edit offsets");
      await admin.fill({ "Move to": "Shift by", Number: "2" });
      await admin.click("Preview");
      await admin.sees("Skips 2");
      await admin.inspect("offsets");
      await admin.click("Apply to 3 partitions");
      await admin.sees("Changed 3 offsets");
      await until("the new offsets", async () => (await admin.rows("offsets")).every((row) => row[2] === "3"));
      await admin.submit("Delete", { [NAME]: "nightly-report" }, "Delete", "Deleted nightly-report.");
      await admin.open("groups/billing");
      await admin.click("Edit offsets");
      await admin.click("Preview");
      await admin.sees("only while the group has no members");
      await admin.page.waitForSelector("dialog button.danger:disabled");
    },

    async "a schema is registered, checked, evolved and deleted"() {
      const schema = (...fields) => JSON.stringify({ type: "record", name: "Note", fields });
      await admin.open("schemas");
      await admin.submit(
        "Register schema",
        { Subject: "notes-value", Schema: schema({ name: "a", type: "int" }) },
        "Register",
        "Registered with id",
      );
      await admin.submit(
        "Check or add a version",
        { Schema: schema({ name: "b", type: "int" }) },
        "Check compatibility",
        "It is not compatible.",
      );
      await admin.inspect("compatibility");
      await admin.fill({ Schema: schema({ name: "a", type: "long" }) });
      await admin.click("Check compatibility");
      await admin.sees("It is compatible.");
      await admin.click("Register");
      await admin.sees("of 2 versions");
      await admin.fill({ "Compare with": "Compare with 1" });
      await admin.sees(/- +"type": "int"/, /\+ +"type": "long"/);
      await admin.submit("Set compatibility", { Level: "FULL" }, "Save", "has the level FULL");
      await admin.open("topics/notes");
      await admin.submit(
        "Produce",
        { "Value format": "Latest schema", Value: '{"a": 5}' },
        "Produce",
        "Written to partition",
      );
      await admin.open("schemas/notes-value");
      await admin.submit("Delete", { [NAME]: "notes-value" }, "Delete", "Deleted notes-value.");
    },

    async "a connector is made from its keys, paused, edited and deleted"() {
      await admin.open("connector-form?class=FileStreamSink", "Main keys");
      await admin.fill({ name: "copy", topics: "customers", "tasks.max": "none" });
      await admin.click("Validate");
      await admin.sees(/has \d error/, "tasks.max:");
      await admin.inspect("connector-errors");
      await admin.fill({
        "tasks.max": "",
        file: "copy.txt",
        "key.converter": "StringConverter",
        "value.converter": "StringConverter",
      });
      await admin.click("Create");
      await until("the sink's file", () => existsSync(join(platform.dir, "files/copy.txt")));
      await admin.open("connectors/copy", "Running");
      for (const [action, state] of [
        ["Pause", "Paused"],
        ["Resume", "Running"],
        ["Restart", "Restart: requested"],
      ]) {
        await admin.click(action);
        await admin.sees(state);
      }
      await admin.click("Edit");
      await admin.fill({ file: "other.txt" });
      await admin.click("Save");
      await admin.sees("Saved copy.", "other.txt");
      await admin.submit("Delete", { [NAME]: "copy" }, "Delete", "Deleted copy.");
    },

    async "statements run, rows arrive live, and a query is explained, paused and terminated"() {
      const run = async (Statement, ...texts) => (
        await admin.fill({ Statement }),
        await admin.click("Run"),
        admin.sees(...texts)
      );
      await admin.open("sql?sql=TERMINATE%20ALL", "No result yet");
      await run("SELECT COUNT(*) AS n, 9007199254740993 AS big FROM customers;", "1 row");
      assert.deepEqual(await admin.rows("rows"), [["8", "9007199254740993"]]);
      await run("SELECT * FROM revenue EMIT CHANGES;", /Running: \d\d+ rows/);
      await admin.inspect("sql-live");
      await admin.click("Stop");
      await admin.provoking(400, () => run("SELECT nothing FROM orders;", "NOTHING"));
      await run("SHOW TABLES;", "JSON_SR");
      await run("CREATE STREAM tea AS SELECT * FROM orders WHERE item = 'tea';", "CSAS_TEA");
      await admin.click("Explain", "CSAS_TEA");
      await admin.sees("Scan stream ORDERS");
      await admin.click("Close");
      await admin.click("Pause", "CSAS_TEA");
      await admin.click("Resume", "CSAS_TEA");
      await admin.sees("Resumed");
      const [id] = (await admin.rows("queries")).find((row) => row[0].startsWith("CSAS_TEA"));
      await admin.submit("Terminate", { [NAME]: id }, "Terminate", `Terminated ${id}.`, id);
      await run("DROP STREAM tea DELETE TOPIC;", "removed for all users");
      await admin.click("Run");
      await admin.sees("was dropped");
      await run("CREATE STREAM ratios AS SELECT 1 / (quantity - quantity) AS r FROM orders;", "Stopped at a record");
      const [stopped] = (await admin.rows("queries")).find((row) => row[0].startsWith("CSAS_RATIOS"));
      await admin.click("Skip record", stopped);
      await admin.sees(`${stopped} continues.`);
      await run(`ALTER QUERY ${stopped} ON ERROR SKIP;`, /\d\d failed/);
      await platform.send(`${platform.console}api/sql`, "POST", { sql: "DROP STREAM ratios DELETE TOPIC;" });
    },

    async "users, ACLs and quotas are managed, and a denial is explained"() {
      await admin.open("access/users");
      await admin.submit("Create user", { Name: "bob", Password: "first" }, "Create", "Created bob.");
      await admin.submit("Change password", { Password: "second" }, "Change", "Changed the password", "bob");
      platform.passwords.bob = "second";
      assert.equal((await platform.send(`${platform.http}/topics`, "GET", undefined, "bob")).status, 200);
      await admin.open("access/acls");
      await admin.submit(
        "Create ACL",
        { Principal: "bob", Resource: "no", Match: "As a prefix" },
        "Create",
        "Created the ACL.",
      );
      await admin.open("access/why");
      await admin.fill({ Principal: "bob", Resource: "notes" });
      await admin.click("Explain");
      await admin.sees("User:bob may Read Topic notes.");
      await admin.fill({ Principal: "alice", Resource: "payments" });
      await admin.click("Explain");
      await admin.sees("may not Read", "the ACL: Deny");
      await admin.inspect("why");
      await admin.open("access/acls");
      await admin.submit("Delete", {}, "Delete", "Deleted the ACL.", "User:bob");
      // With TLS, Connect and SQL have users and ACLs of their own.
      const ofPeople = async () => (await admin.rows("ACLs")).filter(([user]) => !/^User:(connect|sql)-/.test(user));
      await until(
        "only the demo's ACLs",
        async () => !(await admin.text()).includes("User:bob") && (await ofPeople()).length === 4,
      );
      await admin.open("access/quotas");
      await admin.submit("Set quota", { User: "bob", Limit: "2000" }, "Set", "2 kB/s");
      await admin.submit("Delete", {}, "Delete", "Deleted the quota.", "bob");
      await admin.open("access/users");
      await admin.submit("Delete", { [NAME]: "bob" }, "Delete", "Deleted bob.", "bob");
    },

    async "a topic is deleted only once its name is typed, and its page then says so"() {
      await admin.open("topics/notes/overview");
      await admin.click("Delete");
      await admin.sees(/3 partitions with up to 9\d\d records/);
      await admin.page.waitForSelector("dialog button.danger:disabled");
      await admin.inspect("confirmation");
      await admin.fill({ [NAME]: "notes" });
      await admin.click("Delete");
      await admin.sees("Deleted notes.");
      await admin.provoking(404, () => admin.open("topics/notes", "Not found"));
    },

    async "a user with few ACLs sees only what they allow, and is offered nothing else"() {
      const alice = await User.of(platform, "alice");
      const denied = ["You do not have access"];
      await walk(alice, "-alice", {
        cluster: denied,
        "cluster/1/replicas": ["orders"],
        "cluster/1/configuration": denied,
        flow: ["billing"],
        topics: ["orders"],
        "topics/orders": ["avro"],
        "topics/orders/overview": ["billing"],
        "topics/orders/configuration": ["retention.ms"],
        groups: ["billing"],
        "groups/billing": ["rest-proxy"],
        transactions: ["No transaction is open"],
        schemas: ["orders-value"],
        "schemas/orders-value": ["express"],
        connectors: denied,
        "connector-form": denied,
        sql: ["ORDERS"],
        "access/users": denied,
        "access/acls": denied,
        "access/why": denied,
        "access/quotas": denied,
      });
      await alice.open("topics?internal=1", "orders");
      assert.deepEqual(
        (await alice.rows("topics")).map((row) => row[0]),
        ["orders"],
      );
      await alice.open("groups?internal=1", "billing");
      assert.deepEqual(
        (await alice.rows("groups")).map((row) => row[0]),
        ["billing"],
      );
      await alice.open("topics/orders/configuration", "retention.ms");
      assert.deepEqual(
        (await alice.controls()).filter((it) => /Delete|Produce|Edit|Add/.test(it)),
        [],
      );
      await alice.provoking(403, () => alice.open("topics/payments", "Access denied"));
      await alice.open("sql");
      await alice.fill({ Statement: "SELECT item FROM orders LIMIT 2;" });
      await alice.click("Run");
      await alice.sees("2 rows");
      const forbidden = [
        ["POST", "search", { topic: "payments", from: "oldest", limit: 1 }],
        ["POST", "query", { sql: "SELECT * FROM clicks;" }],
        ["GET", "group?name=analytics"],
        ["DELETE", "group?name=billing"],
        ["GET", "broker/configs?name=1"],
        ["GET", "users"],
        ["POST", "user?name=eve", { password: "x" }],
        ["GET", "quotas"],
        ["POST", "connect", { method: "GET", target: "/connectors" }],
        ["POST", "registry", { method: "DELETE", target: "/subjects/orders-value" }],
      ];
      for (const [method, route, body] of forbidden) {
        const response = await platform.send(`${platform.console}api/${route}`, method, body, "alice");
        assert.match(`${response.status} ${await response.text()}`, /^403|^4.*(denied|authoriz|permission)/i, route);
      }
      await Promise.all([alice.page.waitForNavigation(), alice.click("Sign out")]);
      await alice.sees("Sign in to Highwater");
    },

    async "a page says when it is out of date"() {
      await admin.open("topics", "orders");
      await platform.stop();
      await admin.sees("cannot be refreshed: The broker does not respond.", "orders");
      await admin.page.goto("about:blank");
      admin.errors.length = 0;
    },
  };
});
