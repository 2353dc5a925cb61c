// The forms for groups, schemas and connectors finish their jobs, and notice when their subject changes.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";

import { atEnd, check, dev, until, User } from "./harness.mjs";

await check(async () => {
  const platform = await dev();
  const user = await User.of(platform);

  const cli = (command, input) => platform.cli(command.split(" "), input);
  const request = async (...args) => {
    const response = await platform.send(...args);
    const text = await response.text();
    assert(response.ok, text);
    return text && JSON.parse(text);
  };
  const registry = (path, ...rest) => request(platform.http + path, ...rest);
  const connect = (path, ...rest) => request(platform.connect + path, ...rest);
  const textsOf = (selector) => user.page.$$eval(selector, (all) => all.map((element) => element.textContent));
  const converters = { "key.converter": "StringConverter", "value.converter": "StringConverter" };
  const record = (name, ...fields) => JSON.stringify({ type: "record", name, fields });

  const createQueue = (name) => {
    cli(`topic create ${name} -p 1`);
    cli(`topic create dlq.${name} -p 1 -c errors.deadletterqueue.group.enable=true`);
    cli(`group alter ${name} -c share.auto.offset.reset=earliest -c errors.deadletterqueue.topic.name=dlq.${name}`);
  };
  const reject = async (name, count) => {
    const letters = () => cli(`consume dlq.${name} --exit-at-end --format x`).length;
    const before = letters();
    cli(`produce ${name}`, "job\n".repeat(count));
    cli(`consume ${name} --share-group ${name} --reject --count ${count}`);
    await until("the dead letters", () => letters() === before + count);
  };

  return {
    async "a redrive passes the letter of a deleted record once the user agrees"() {
      createQueue("jobs");
      await reject("jobs", 1);
      cli("topic delete-records jobs --before latest");
      await reject("jobs", 3);

      await user.open("groups/jobs");
      await user.submit("Redrive", {}, "Preview", "A deleted record cannot be delivered");
      await user.page.waitForSelector("dialog button.primary:disabled");
      await user.inspect("redrive-deleted");
      await user.fill({ "Skip what has been deleted": true });
      await user.click("Redrive 3 records and skip 1");
      await user.sees("Redrove 3 records.");
    },

    async "a redrive passes letters that were deleted unread, and names no flag"() {
      createQueue("mails");
      await reject("mails", 1);
      cli("topic delete-records dlq.mails --before latest");
      await reject("mails", 3);

      await user.open("groups/mails");
      await user.submit("Redrive", {}, "Preview", "Redrive 3 records");
      await user.provoking(422, () => user.click("Redrive 3 records"));
      await user.sees("were deleted unread. To continue, select “Skip what has been deleted”.");
      await user.fill({ "Skip what has been deleted": true });
      await user.click("Redrive 3 records");
      await user.sees("Redrove 3 records.");
    },

    async "the position of a redrive is not listed as a user's group"() {
      cli("group redrive mails --skip-deleted");
      await user.open("groups", "mails");
      assert(!(await user.text()).includes("mails.redrive"));
      await user.fill({ "Show internal": true });
      await user.sees("mails.redrive");
    },

    async "dead letters are counted, and listed with their origin and cause"() {
      await user.open("groups/jobs", "which has 4 letters");
      await user.inspect("dead-letter-card");
      await user.click("Show letters");
      await user.sees("4 records,", /jobs-0 at 3\s+.*rejected.*\s+Group jobs, delivery count 1/i);
      await user.inspect("dead-letters");
      await user.click("jobs-0 at 3");
      await user.sees("Partition 0 · offset 3");
    },

    async "a dead-letter topic that takes no letters has a warning"() {
      await user.open("groups/jobs");
      await user.submit("Edit errors.deadletterqueue.topic.name", { Value: "dlq.typo" }, "Save", "Saved");
      await user.sees("No letter can be written to dlq.typo, since it does not exist");
      await user.inspect("dead-letter-obstacle");
      cli("topic create dlq.typo");
      await user.open("groups/jobs", "since it needs errors.deadletterqueue.group.enable=true");
    },

    async "offsets can be applied as soon as the members have stopped"() {
      cli("topic create read -p 1");
      cli("produce read", "a\nb\n");
      const member = platform.spawn(`consume read --group readers --from earliest -b ${platform.kafka}`.split(" "));
      await until("its commit", async () => {
        const response = await platform.send(`${platform.console}api/group?name=readers`);
        return (await response.json()).offsets?.[0]?.committed === 2;
      });

      await user.page.setViewport({ width: 1280, height: 850 });
      await user.open("groups/readers");
      await user.submit("Edit offsets", { "Move to": "Time", Time: "2020-01-01T22:33:44" }, "Preview", "Reads 2 again");
      await user.page.waitForSelector("dialog button.danger:disabled");
      await user.inspect("offsets-time");
      const [[, , , , , owner]] = await user.rows("offsets");
      const [[memberName]] = await user.rows("members");
      const missingWidth = await user.page.$eval("dialog [name=time]", (input) => {
        const free = document.body.appendChild(input.cloneNode());
        const missing = free.offsetWidth - input.offsetWidth;
        free.remove();
        return missing;
      });

      member.kill();
      await user.click("Apply to 1 partition");
      await user.sees("Changed 1 offset");
      assert(missingWidth <= 0, "the time is cut off");
      assert.equal(owner, memberName, "a partition names its member as the list of members does");
    },

    async "a preview is void once the group's offsets have changed"() {
      await user.open("groups/readers");
      await user.submit("Edit offsets", { "Move to": "Shift by", Number: "1" }, "Preview", "Skips 1");
      cli("group reset-offsets readers -t read --to 2");
      await user.sees("have changed since the preview");
      await user.click("Preview");
      await user.sees("No change");
    },

    async "a subject in a context is listed"() {
      await registry("/subjects/:.ctx:s-value/versions", "POST", { schema: '"int"' });
      await user.open("schemas");
      await user.click(":.ctx:s-value");
      await user.sees("of 1 version");
    },

    async "a schema is registered with a reference, and an older text is not called new"() {
      await registry("/subjects/address/versions", "POST", { schema: record("Address") });
      const fields = [
        { name: "home", type: "Address" },
        { name: "age", type: "int", default: 0 },
      ];
      const first = record("Person", fields[0]);
      const reference = {
        "Reference 1": "Address",
        "Subject of reference 1": "address",
        "Version of reference 1": "1",
      };
      await user.open("schemas");
      await user.submit(
        "Register schema",
        { Subject: "person", Schema: first, ...reference },
        "Register",
        "version 1.",
      );
      await user.sees("References");
      await user.submit("Check or add a version", { Schema: record("Person", ...fields) }, "Register", "version 2.");

      await user.submit("Check or add a version", { Schema: first }, "Register", "Nothing was registered: version 1");
      await user.inspect("schema-references");
    },

    async "a subject's level is set back to the default, and its other settings stay"() {
      await registry("/subjects/strict/versions", "POST", { schema: '"int"' });
      await registry("/config/strict", "PUT", { compatibility: "FULL", normalize: true });
      await user.open("schemas/strict", "FULL");
      await user.submit("Set compatibility", {}, "Restore default", "strict has the default level.");
      await user.sees(/Compatibility\s+BACKWARD/);

      await registry("/config", "PUT", { compatibility: "FORWARD" });
      assert.deepEqual(await registry("/config/strict"), { normalize: true, compatibilityLevel: "FORWARD" });
    },

    async "a connector's form saves nothing over another edit, or after a deletion"() {
      const config = { ...converters, "connector.class": "FileStreamSink", topics: "read", file: "first" };
      await connect("/connectors/shared/config", "PUT", config);
      await user.open("connector-form/shared", "Main keys");
      await connect("/connectors/shared/config", "PATCH", { file: "second" });
      await user.fill({ "tasks.max": "2" });
      await user.provoking(409, () => user.click("Save"));
      await user.sees("Nothing was saved. Connector shared has been changed");
      await user.inspect("connector-conflict");
      assert.equal((await connect("/connectors/shared/config")).file, "second");

      await Promise.all([user.page.waitForNavigation(), user.click("Discard these changes and reload")]);
      await user.sees("Main keys");
      await connect("/connectors/shared", "DELETE");
      await user.provoking(409, () => user.click("Save"));
      await user.sees("has been deleted");
      assert.deepEqual(await connect("/connectors"), []);
    },

    async "a connector's form shows the failure, and the keys that a failure or an error names"() {
      writeFileSync(join(platform.dir, "files/rows.csv"), "a,b\n1,2,3\n");
      const config = { "connector.class": "FileStreamSource", file: "rows.csv", format: "csv", topic: "rows" };
      await connect("/connectors/rows/config", "PUT", config);
      await user.open("connectors/rows", "Cause of failure", "csv.skip.lines");

      const isVisible = (key) => user.page.$eval(`[name="${key}"]`, (control) => control.checkVisibility());
      await user.open("connector-form/rows", "The connector does not work", "line 2");
      assert((await textsOf("section.card label span")).includes("csv.skip.lines"), "it is among the main keys");
      assert.deepEqual(
        (await textsOf(".field small")).filter((help) => help.includes("`")),
        [],
      );
      await user.inspect("connector-form-failure");

      assert(!(await isVisible("errors.retry.timeout")));
      await user.fill({ "errors.retry.timeout": "soon" });
      await user.click("Validate");
      await until("the invalid key", () => isVisible("errors.retry.timeout"));
      await connect("/connectors/rows", "DELETE");
    },

    async "each kind of connector is offered once"() {
      await user.open("connector-form", "Write to a file");
      const titles = await textsOf(".choices strong");
      assert.deepEqual(titles, [...new Set(titles)]);
      await user.click("The same with other vendors' keys");
      await user.inspect("connector-classes");
      await user.click("io.aiven.kafka.connect.http.HttpSinkConnector");
      await user.sees("http.url");
    },

    async "a sink that retries has its lag, and is on the first page"() {
      let status = 503;
      const endpoint = createServer((_, response) => response.writeHead(status).end());
      await once(endpoint.listen(0, "127.0.0.1"), "listening");
      atEnd(() => endpoint.close().closeAllConnections());
      cli("topic create hooks -p 1");
      await connect("/connectors/hook/config", "PUT", {
        ...converters,
        "connector.class": "io.aiven.kafka.connect.http.HttpSinkConnector",
        topics: "hooks",
        "http.url": `http://127.0.0.1:${endpoint.address().port}/`,
        "http.authorization.type": "none",
        "max.retries": "1000",
        "retry.backoff.ms": "100",
      });
      const showsLag = (lag) => until(`a lag of ${lag}`, async () => (await user.rows("Tasks"))[0]?.[3] === lag);
      await user.open("connectors/hook");
      await showsLag("0");

      cli("produce hooks", "first\n");
      await until("the retries", async () => (await connect("/connectors/hook/status")).tasks[0].warnings);
      cli("produce hooks", "later\n".repeat(99));
      await showsLag("100");
      await user.open("cluster", /hook\s+Connector\s+Stalled\s+the endpoint responded with 503/);

      status = 200;
      await user.open("connectors/hook");
      await showsLag("0");
    },

    async "a restart of the demo keeps a repaired connector and its file"() {
      await user.page.goto("about:blank");
      await platform.stop();
      const demo = await dev("--demo");
      const url = `${demo.connect}/connectors/stock-import/config`;
      const file = join(demo.dir, "files/broken-on-purpose.csv");
      await request(url, "PATCH", { "errors.tolerance": "all" });
      writeFileSync(file, "item,count\n");

      await demo.restart();
      assert.equal((await request(url))["errors.tolerance"], "all");
      assert.equal(readFileSync(file, "utf8"), "item,count\n");
    },
  };
});
