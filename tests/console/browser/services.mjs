// A broker's page, what is internal, the pages of connectors, the SQL editor, and failures on the first page.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";

import { atEnd, check, dev, until, User } from "./harness.mjs";

const MARKUP = `<b id="planted">`;

await check(async () => {
  const platform = await dev();
  const user = await User.of(platform);
  const { keyboard } = user.page;

  const file = (name) => join(platform.dir, "files", name);
  const createConnector = async (name, config) => {
    const response = await platform.send(`${platform.connect}/connectors`, "POST", { name, config });
    assert(response.ok, await response.text());
  };
  const recordsIn = async (topic) =>
    (await (await platform.send(`${platform.http}/topics/${topic}/partitions/0/records`)).json()).length;
  const sink = {
    "connector.class": "FileStreamSink",
    topics: "events",
    "value.converter": "JsonConverter",
    "value.converter.schemas.enable": "false",
  };
  const firstColumn = async (table, viewer = user) => (await viewer.rows(table)).map(([cell]) => cell);
  const statement = () => user.page.$eval("textarea", (area) => area.value);
  const textsOf = (selector) => user.page.$$eval(selector, (all) => all.map((element) => element.textContent));
  const suggestions = () => textsOf("[role=option] code");
  const pressWithControl = async (key) => {
    await keyboard.down("Control");
    await keyboard.press(key);
    await keyboard.up("Control");
  };

  return {
    async "a broker has its replicas and its configuration"() {
      platform.cli(["topic", "create", "events", "--partitions", "1"]);
      platform.cli(["produce", "events"], `1\n${MARKUP}\n3\n`);
      // A click could miss, since the link moves when the charts appear.
      await (await user.page.waitForSelector("[aria-label=brokers] a")).press("Enter");
      await user.sees("Role in the metadata quorum", platform.kafka);
      await user.inspect("broker");

      await user.open("cluster/1/replicas?replicas=events");
      assert.match((await user.rows("replicas")).join(), /^events,0,Leader,In sync,[1-9]\d+ B$/);
      await user.inspect("broker-replicas");

      await user.open("cluster/1/configuration?keys=message.max.bytes");
      await user.submit("Edit message.max.bytes", { Value: "2000000" }, "Save", /2 MB\s+Broker/);
      assert.match(platform.cli(["broker", "describe", "1"]), /message.max.bytes +broker +2000000/);
      await user.open("cluster/9", "The cluster has no broker 9.");
    },

    async "internal topics are neither listed nor counted until the user asks"() {
      platform.cli(["topic", "create", "connect-offsets"]);
      for (const [address, table] of [
        ["topics", "topics"],
        ["cluster/1/replicas", "replicas"],
      ]) {
        await user.open(address, "events");
        assert.deepEqual(await firstColumn(table), ["events"]);
        await user.fill({ "Show internal": true, [`Filter ${table}`]: "connect-" });
        await user.sees("_connect-configs", /^connect-offsets/m);
      }
      await user.open("cluster", /Topics\n1\n1 partition/);
    },

    async "an internal transaction is hidden unless it stays open"() {
      const now = 100_000;
      const open = [
        ["_highwater-sql-stalled", 9000],
        ["checkout", 300],
        ["_highwater-sql-sound", 200],
        ["connect-lines-0", 100],
      ].map(([id, age], producer_id) => ({ id, producer_id, since: now - age, state: "Ongoing", topics: {} }));
      // The last two have no listed transaction.
      const topics = ["late", "paid", "sums", "lines", "hanging", "_changelog"];
      const held_back = topics.map((topic, producer_id) => ({ topic, producer_id, partition: 0, stable: 0, end: 1 }));

      // The real transactions of the services end too soon to be observed reliably.
      const body = JSON.stringify({ open, held_back, now, silent: [] });
      const visitor = await User.of(platform);
      await visitor.page.evaluate((body) => {
        const send = fetch;
        globalThis.fetch = async (url, options) =>
          String(url).includes("api/transactions") ? new Response(body) : send(url, options);
      }, body);

      await visitor.open("transactions", "Show internal (5)");
      assert.deepEqual(await firstColumn("transactions", visitor), ["_highwater-sql-stalled", "checkout"]);
      assert.deepEqual(await firstColumn("partitions", visitor), ["late", "paid", "hanging"]);

      await visitor.fill({ "Show internal": true });
      await visitor.sees("_highwater-sql-sound", "connect-lines-0");
      assert.deepEqual(await firstColumn("partitions", visitor), topics);
      await visitor.page.goto("about:blank");
    },

    async "every class of connector is offered by what it does"() {
      await user.open("connector-form", "Write to a file");
      const titles = await textsOf(".choices strong");
      const classNames = titles.filter((title) => !title.includes(" "));
      assert.deepEqual(classNames, [], "connector-classes.js lacks these classes");
      assert.equal(titles.filter((title) => title === "Poll a SQL database").length, 1);
    },

    async "a sink shows its own dead letters, with their origins"() {
      for (const name of ["lenient", "lenient-too"]) {
        await createConnector(name, {
          ...sink,
          file: name,
          "errors.tolerance": "all",
          "errors.deadletterqueue.topic.name": "dead",
          "errors.deadletterqueue.context.headers.enable": "true",
        });
      }
      await until("both dead letters", async () => (await recordsIn("dead")) === 2);

      await user.open("connectors/lenient/skipped", /Skipped\n1\n/, "1 warning", /events-0 at 1\s+invalid JSON/);
      assert.deepEqual(
        (await user.rows("Dead letters")).map((row) => [row[1], row[3]]),
        [["events-0 at 1", MARKUP]],
      );
      await user.inspect("connector-skipped");
      await user.click("Search or resend");
      await user.sees("1 record, 2 of 2");

      await user.open("connectors/lenient/skipped");
      await user.click("events-0 at 1");
      await user.sees("Partition 0 · offset 1");
    },

    async "a stopped sink continues at the offset that is entered"() {
      await user.open("connectors/lenient/offsets", "Stop the connector to change");
      await user.click("Stop");
      await user.sees(/events\s+0\s+3/);
      await user.submit("Change", { Offset: "2" }, "Save", "Changed an offset");
      await user.inspect("connector-offsets");
      await user.click("Resume");
      await until("the repeated record", () => readFileSync(file("lenient"), "utf8") === "1\n3\n3\n");
    },

    async "a source's offset keeps its 64 bits, and is reset"() {
      const offsets = async () => (await platform.send(`${platform.connect}/connectors/lines/offsets`)).text();
      writeFileSync(file(MARKUP), "a\n");
      await createConnector("lines", { "connector.class": "FileStreamSource", file: MARKUP, topic: "lines" });
      await until("its record", () => recordsIn("lines"));

      await user.open("connectors/lines/offsets");
      await user.click("Stop");
      await user.submit("Change", { Offset: "{" }, "Save", "The offset is not JSON");
      await user.fill({ Offset: '{"position": 9007199254740993}' });
      await user.click("Save");
      await user.sees("Changed an offset of lines.", '{"position":9007199254740993}', JSON.stringify(MARKUP));
      assert.match(await offsets(), /"position":9007199254740993/);

      await user.submit("Reset all", { "Type the name to confirm": "lines" }, "Reset", "No offsets");
      assert.deepEqual(JSON.parse(await offsets()), { offsets: [] });
    },

    async "the labels of the flow map stay inside their boxes"() {
      const narrow = "i".repeat(20);
      for (const name of ["W".repeat(14), "m".repeat(40), narrow]) {
        await createConnector(name, { ...sink, file: name, "value.converter": "StringConverter" });
      }
      await user.open("flow", "W…", "m…");
      await until("a name that fits to be whole", async () => (await textsOf(".node text")).includes(narrow));

      const overflowing = await user.page.$$eval(".node text", (labels) => {
        const right = (element) => element.getBoundingClientRect().right;
        const outside = labels.filter((label) => right(label) > right(label.parentNode.querySelector("rect")));
        return outside.map((label) => label.textContent);
      });
      assert.deepEqual(overflowing, []);
    },

    async "SQL is highlighted, and completed by its context"() {
      const ksql = `CREATE STREAM orders (item STRING, address STRUCT<city STRING>, \`${MARKUP}\` INT)
          WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON', PARTITIONS=1);
        CREATE STREAM other (itinerary STRING) WITH (KAFKA_TOPIC='other', VALUE_FORMAT='JSON', PARTITIONS=1);
        INSERT INTO orders (item) VALUES ('tea');`;
      assert((await platform.send(`${platform.sql}/ksql`, "POST", { ksql })).ok);
      await user.open("sql", "ORDERS");
      await user.fill({ Statement: `select abs(1), '${MARKUP}' -- from` });
      for (const [kind, text] of Object.entries({
        keyword: "select",
        function: "abs",
        number: "1",
        string: `'${MARKUP}'`,
        comment: "-- from",
      })) {
        assert.deepEqual(await textsOf(`.sql-${kind}`), [text]);
      }

      await user.page.focus("textarea");
      for (const [Statement, expected] of [
        ["SELECT uca", ["UCASE"]],
        ["SELECT it", ["ITEM", "ITINERARY"]],
        ["SELECT * FROM o", ["ORDERS", "OTHER"]],
        ["SELECT * FROM other; SELECT * FROM orders WHERE it", ["ITEM"]],
        ["SELECT * FROM orders o WHERE o.address->", ["CITY"]],
        ["SELECT 'it", []],
        ["SELECT *\nFROM orders AS o WHERE o.", ["ITEM", "ADDRESS", MARKUP]],
      ]) {
        await user.fill({ Statement });
        await until(`the suggestions for ${Statement}`, async () => {
          await pressWithControl("Space");
          return (await suggestions()).join() === expected.join();
        });
      }
      await user.inspect("sql-completion");

      await keyboard.press("ArrowUp");
      await keyboard.press("Enter");
      assert((await statement()).endsWith(`o.\`${MARKUP}\``));
      await pressWithControl("z");
      assert((await statement()).endsWith("o."));
    },

    async "the keyboard completes and runs a statement, and leaves the editor"() {
      await user.fill({ Statement: "" });
      for (const typed of ["sel", " FROM_UNIXTIME(0), item\nfrom ord"]) {
        await keyboard.type(typed);
        await keyboard.press("Tab");
      }
      assert.equal(await statement(), "SELECT FROM_UNIXTIME(0), item\nfrom ORDERS");
      await pressWithControl("Enter");
      await user.sees("1 row", /:00\.000 (UTC|[+-]\d\d:\d\d)\s+tea/);

      await keyboard.type(" w");
      await keyboard.press("Escape");
      await keyboard.press("Tab");
      assert.deepEqual(await textsOf(":focus"), ["Run"]);
    },

    async "a switch chooses PostgreSQL's dialect, and the address keeps it"() {
      await user.fill({ Statement: "SELECT item, log(100::float8) AS digits FROM orders" });
      await user.fill({ "PostgreSQL's dialect": true });
      await user.click("Run");
      await user.sees("1 row", /tea\s+2\b/);
      assert(user.page.url().includes("dialect=postgres"));

      await user.fill({ Statement: "SELECT item, log(100) AS digits FROM orders", "PostgreSQL's dialect": false });
      await user.click("Run");
      await user.sees(/tea\s+4\.6/);
    },

    async "the first page names a failed connector"() {
      await createConnector(MARKUP, { ...sink, file: "strict" });
      await user.open("cluster", "need attention");
      assert.deepEqual(
        (await user.rows("failures")).map((row) => row.slice(0, 3)),
        [[MARKUP, "Connector", "Failed"]],
      );
      await user.inspect("cluster-failures");
      await user.page.goto("about:blank");
      await platform.stop();
    },

    async "the first page names a failed query while Connect hangs, and outlasts a denial"() {
      const queries = [
        { id: "BROKEN", state: "ERROR", problems: [MARKUP] },
        { id: "SOUND", state: "RUNNING" },
      ];
      const hanging = [];
      const mock = createServer((request, response) =>
        request.url === "/ksql" ? response.end(JSON.stringify([{ queries }])) : hanging.push(response),
      );
      await once(mock.listen(0, "127.0.0.1"), "listening");
      atEnd(() => mock.close().closeAllConnections());

      const url = `http://127.0.0.1:${mock.address().port}`;
      const visitor = await User.of(
        await dev("--set", `http.console.sql.url=${url}`, "--set", `http.console.connect.url=${url}`),
      );
      await visitor.sees("Metadata quorum", "BROKEN", "The state of the connectors is unknown");
      assert.deepEqual(await visitor.rows("failures"), [["BROKEN", "Query", "Error", MARKUP]]);
      assert.equal(hanging.length, 1);

      await visitor.provoking(403, () => hanging[0].writeHead(403).end("{}"));
      await until("the warning to end", async () => !(await visitor.text()).includes("is unknown"));
      await visitor.sees("Metadata quorum", "BROKEN");
    },
  };
});
