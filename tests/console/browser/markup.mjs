// Users' text stays text on every page and in exports. Other origins and read-only mode change nothing.

import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";

import { atEnd, check, dev, until, User } from "./harness.mjs";

const MARKUP = `<img src=x onerror=alert(1)><b id="planted">'&amp;`;
const FORMULAS = ["=1+1", "+A1", "-2+3", "@SUM(A1)", " =A1", "\t=A1"];
const encoded = encodeURIComponent(MARKUP);

await check(async () => {
  const platform = await dev();
  const user = await User.of(platform);
  const must = async (...request) => {
    const response = await platform.send(...request);
    assert(response.ok, `${request[0]}: ${await response.text()}`);
  };
  const isText = async (address, ...more) => {
    await user.open(address, MARKUP, ...more);
    assert.equal(await user.page.$("main img, dialog img, #planted"), null, address);
  };
  // Only the names, since the services' topics grow by themselves.
  const topics = () => platform.cli(["topic", "list"]).match(/^\S+/gm);
  return {
    async "markup in records, schemas, groups, connectors, queries, users and errors stays text"() {
      const cluster = (await (await platform.send(`${platform.http}/v3/clusters`)).json()).data[0].metadata.self;
      const text = { type: "STRING", data: MARKUP };
      platform.cli(["topic", "create", "t", "--partitions", "1"]);
      await must(`${cluster}/topics/t/records`, "POST", {
        key: text,
        value: { type: "JSON", data: { a: MARKUP } },
        headers: [{ name: MARKUP, value: btoa(MARKUP) }],
      });
      await must(`${platform.http}/subjects/${encoded}/versions`, "POST", {
        schema: JSON.stringify({ type: "record", name: "R", doc: MARKUP, fields: [] }),
      });
      await must(`${platform.connect}/connectors`, "POST", {
        name: MARKUP,
        config: { "connector.class": "FileStreamSink", topics: "t", file: `${MARKUP}/x`, [MARKUP]: MARKUP },
      });
      await must(`${platform.sql}/ksql`, "POST", {
        ksql: `CREATE STREAM s (\`${MARKUP}\` STRING, a STRING) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON');
        CREATE STREAM u AS SELECT \`${MARKUP}\` FROM s;`,
      });
      platform.cli(["user", "create", MARKUP]);
      platform.cli(["acl", "create", "--principal", MARKUP, "--operation", "Read", "--group", MARKUP]);
      platform.cli(["quota", "set", "producer_byte_rate=1000000", "--client-id", MARKUP]);
      writeFileSync(
        join(platform.dir, "named.properties"),
        `bootstrap.servers=${platform.kafka}\nclient.id=${MARKUP}\n`,
      );
      const member = platform.spawn([
        "consume",
        "t",
        "--group",
        MARKUP,
        "--from",
        "earliest",
        "--config",
        join(platform.dir, "named.properties"),
      ]);
      for (const address of [
        "topics/t",
        "topics/t/records?record=0:0",
        "topics/t/overview",
        "groups",
        "schemas",
        `schemas/${encoded}`,
        "connectors",
        "flow",
        "sql",
        "access/users",
        "access/acls",
        "access/quotas",
        `access/why?principal=${encoded}&type=TOPIC&operation=READ&host=::1`,
      ]) {
        await isText(address);
      }
      await isText(`groups/${encoded}`, "Last rebalance");
      assert((await user.rows("members"))[0][0].startsWith(MARKUP), "the client id");
      await isText(`connectors/${encoded}`, "Cause of failure");
      await isText(`connector-form/${encoded}`);
      await user.open("sql");
      await user.fill({ Statement: "SELECT * FROM s;" });
      await user.click("Run");
      await user.sees("1 row");
      assert.deepEqual(await user.rows("rows"), [["null", MARKUP]]);
      await user.provoking(400, () => isText(`topics/${encoded}`));
      member.kill();
    },

    async "the policy stops a script that tries to make markup from text"() {
      await user.open("topics");
      const outcome = await user.page.evaluate(() => {
        try {
          document.createElement("p").innerHTML = "<b></b>";
        } catch (error) {
          return error.name;
        }
      });
      assert.equal(outcome, "TypeError");
      await until("the report of the violation", () => user.errors.length);
      assert(user.errors.splice(0).every((it) => it.includes("TrustedHTML")));
    },

    async "no exported cell is a formula, and a long value is exported whole"() {
      const long = "x".repeat(100_000);
      platform.cli(["produce", "cells"], [...FORMULAS, "-5", 'a"b', long].map((it) => `${it}\n`).join(""));
      await user.open("topics/cells/records?from=oldest", "9 records");
      const lines = (await user.download("Export CSV", "cells.csv")).trim().split("\r\n").slice(1);
      assert.deepEqual(
        lines.map((line) => /,,"(.*)","\[\]",,"\w+"$/.exec(line)[1]),
        [...FORMULAS.map((it) => `'${it}`), "-5", 'a""b', long],
      );
      await user.open("sql");
      await user.fill({ Statement: "SELECT '=1+1' AS `=a` FROM s;" });
      await user.click("Run");
      assert.equal(await user.download("Export CSV", "result.csv"), `\ufeff"'=a"\r\n"'=1+1"\r\n`);
    },

    async "a page of another origin changes nothing, and cannot frame the console"() {
      const before = topics();
      const target = `/v3/clusters/${(await (await platform.send(`${platform.console}api/session`)).json()).cluster_id}/topics/cells`;
      const body = JSON.stringify({ method: "DELETE", target });
      const server = createServer((_, response) =>
        response.setHeader("Content-Type", "text/html").end(`<iframe src="${platform.console}"></iframe>`),
      );
      await once(server.listen(0, "127.0.0.1"), "listening");
      atEnd(() => (server.close(), server.closeAllConnections()));
      const page = await user.page.browserContext().newPage();
      await page.goto(`http://127.0.0.1:${server.address().port}/`);
      await page.evaluate(
        (url, body) =>
          Promise.allSettled([
            fetch(url, { method: "POST", mode: "no-cors", body }),
            fetch(url, { method: "POST", headers: { "Content-Type": "application/json" }, body }),
          ]),
        `${platform.console}api/rest`,
        body,
      );
      assert(!page.frames()[1].url().startsWith(platform.console), "the console is in a frame");
      assert.deepEqual(topics(), before);
      await page.close();
      // The same request does its work when it comes from no other origin.
      assert((await fetch(`${platform.console}api/rest`, { method: "POST", body })).ok);
      assert(!topics().includes("cells"));
    },

    async "read-only mode offers no change, and refuses each"() {
      await user.page.goto("about:blank");
      await platform.stop();
      const guarded = await dev("--demo", "--set", "http.console.read.only=true");
      const reader = await User.of(guarded);
      await reader.sees("Read-only");
      for (const [address, text] of Object.entries({
        topics: "orders",
        "topics/orders/configuration": "retention.ms",
        "topics/orders/records": /^\d+ records?,/m,
        "cluster/1/configuration": "Static",
        "connectors/web-log/offsets": "Committed offsets",
        "groups/billing": "Lag",
        "schemas/orders-value": "express",
        "connectors/web-log": "Tasks",
        sql: "CTAS_",
        "access/users": "alice",
        "access/acls": "Deny",
        "access/quotas": "alice",
      })) {
        await reader.open(address, text);
        assert.deepEqual(
          (await reader.controls()).filter((it) =>
            /^(Create|Delete|Produce|Edit|Add|Set|Pause|Restart|Terminate|Change|Register|Empty|Resend|Reset|Stop)/.test(
              it,
            ),
          ),
          [],
          address,
        );
      }
      await reader.open("sql");
      await reader.fill({
        Statement: "SET 'auto.offset.reset' = 'earliest'; SHOW QUERIES; SELECT * FROM orders LIMIT 1;",
      });
      await reader.click("Run");
      await reader.sees("3 of 3 statements done.");

      const changes = [
        ["POST", "topic/empty?name=orders", {}],
        ["DELETE", "group?name=nightly-report"],
        ["POST", "group/offsets?name=nightly-report", []],
        ["POST", "group/config?name=nightly-report", { key: "share.ordering", value: "key" }],
        ["POST", "group/redrive", { group: "nightly-report", from_beginning: false }],
        ["POST", "user?name=eve", { password: "x" }],
        ["DELETE", "user?name=alice"],
        ["POST", "quota", {}],
        ["POST", "rest", { method: "POST", target: "/topics/orders" }],
        ["POST", "registry", { method: "DELETE", target: "/subjects/orders-value" }],
        ["POST", "connect", { method: "PUT", target: "/connectors/web-log/pause" }],
        ["POST", "sql", { sql: "TERMINATE ALL;" }],
        ["POST", "sql", { sql: "SHOW QUERIES; TERMINATE ALL;" }],
      ];
      for (const [method, route, body] of changes) {
        assert.equal(
          (await (await guarded.send(`${guarded.console}api/${route}`, method, body)).json()).message,
          "The console is read-only.",
          route,
        );
      }
      assert.equal((await guarded.send(`${guarded.console}api/query`, "POST", { sql: "TERMINATE ALL;" })).status, 400);
      await reader.page.goto("about:blank");
      await guarded.stop();
    },

    async "a broker without the REST proxy has no console"() {
      const bare = await dev("--set", "http.rest.proxy.enable=false");
      const page = await fetch(bare.http, { headers: { Accept: "application/xhtml+xml, */*" } });
      assert.deepEqual([await page.json(), (await fetch(`${bare.console}api/topics`)).status], [{}, 404]);
      await bare.stop();
    },

    async "a service without authentication is closed to users whom ACLs bind"() {
      const requests = [];
      const open = createServer((request, response) => (requests.push(request.url), response.end("[]")));
      await once(open.listen(0, "127.0.0.1"), "listening");
      atEnd(() => (open.close(), open.closeAllConnections()));
      const secured = await dev("--passwords", "--set", `http.console.sql.url=http://127.0.0.1:${open.address().port}`);
      secured.passwords.eve = secured.cli(["user", "create", "eve"]).trim();
      const status = async (name) =>
        (await secured.send(`${secured.console}api/sql`, "POST", { sql: "SHOW STREAMS;" }, name)).status;
      assert.deepEqual([await status("eve"), await status("admin"), requests], [403, 200, ["/info", "/ksql"]]);
    },
  };
});
