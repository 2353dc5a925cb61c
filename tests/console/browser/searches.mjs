// What a search lists is so, and what is written from it keeps its partition, schema and isolation.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";

import { atEnd, check, dev, until, User } from "./harness.mjs";

await check(async () => {
  const platform = await dev();
  const user = await User.of(platform);

  const cli = (command, input) => platform.cli(command.split(" "), input);
  const numbered = (prefix, length) => Array.from({ length }, (_, n) => `${prefix}${n}`);
  const produce = (target, values) => cli(`produce ${target}`, `${values.join("\n")}\n`);
  const consume = (topic, format) => cli(`consume ${topic} --exit-at-end --format ${format}`);
  const values = async () => (await user.rows("Records")).map((row) => row[4]);
  const search = async (address) => {
    await user.open(`topics/${address}`);
    await user.page.waitForSelector("[data-state=done]");
  };
  const closeDialogs = () => user.open("topics");

  return {
    async "the newest and the oldest records are those of the whole topic, on every page"() {
      cli("topic create skewed -p 6");
      const all = [];
      for (const [partition, length] of [
        [3, 70],
        [0, 20],
        [1, 20],
        [2, 20],
        [4, 20],
        [5, 20],
        [1, 100],
      ]) {
        const batch = numbered(`v${all.length}-`, length);
        produce(`skewed -p ${partition}`, batch);
        all.push(...batch);
      }

      for (const [from, expected] of [
        ["newest", all.toReversed()],
        ["oldest", all],
      ]) {
        await search(`skewed/records?from=${from}`);
        for (let loaded = 50; loaded < all.length; loaded += 50) {
          await user.sees(new RegExp(`^${loaded} records, ${loaded} of 270 offsets`, "m"));
          assert.deepEqual(await values(), expected.slice(0, loaded), from);
          await user.click("Load more");
        }
        await user.sees("270 records, 270 of 270 offsets");
      }
    },

    async "an export has all matches, or says that it has not"() {
      cli("topic create many -p 3");
      produce("many", [...numbered("match", 134), ...numbered("other", 1000)]);
      const exported = async () => (await user.download("Export CSV", "many.csv")).trim().split("\r\n").length - 1;

      await search("many/records?value=match");
      assert.equal(await exported(), 134);
      await user.sees("134 records, 1,134 of 1,134 offsets");
      assert(!(await user.text()).includes("The export has only"));

      await search("many/records");
      assert.equal(await exported(), 1000);
      await user.sees("The export has only the 1,000 records on this page");
      await user.click("Dismiss");
    },

    async "CSV tells bytes from their Base64 text"() {
      produce("alike", ["\x01\x02\x03", "AQID"]);
      await search("alike/records?from=oldest");
      const [head, ...rows] = (await user.download("Export CSV", "alike.csv")).trim().split("\r\n");
      assert.match(head, /"value","headers","key_format","value_format"$/);
      assert.deepEqual(
        rows.map((row) => /"AQID".*/.exec(row)[0]),
        ['"AQID","[]",,"binary"', '"AQID","[]",,"string"'],
      );
    },

    async "a record of an open or aborted transaction is marked, and is not written again"() {
      cli("topic create ledger -p 1");
      produce("ledger", ["before"]);
      const producer = spawn("kcat", ["-P", "-b", platform.kafka, "-t", "ledger", "-X", "transactional.id=payer"]);
      atEnd(() => producer.kill("SIGKILL"));
      // kcat reads its input in blocks. The rest has no line break, and is never sent.
      producer.stdin.write(`withdrawn\n${"x".repeat(10_000)}`);
      await until("its record", () => cli("consume ledger --exit-at-end --read-uncommitted").includes("withdrawn"));
      produce("ledger", ["after"]);

      const marks = async () => (await user.rows("Records")).map(([time]) => /Aborted|Behind.*|$/.exec(time)[0]).join();
      await search("ledger/records?from=oldest&uncommitted=on");
      await until(
        "the marks",
        async () => (await marks()) === ",Behind an open transaction,Behind an open transaction",
      );
      cli("transaction abort payer");
      await until("the outcome", async () => (await marks()) === ",Aborted,");
      await user.inspect("aborted");

      await user.open("topics/ledger/records?uncommitted=on&record=0:1", "Partition 0 · offset 1");
      await user.click("Edit a copy");
      await user.sees("may have been deleted or aborted");
      await user.submit("Resend", {}, "Send", /Resend record[^]*deleted or aborted/);
      assert.equal(consume("ledger", "%v,"), "before,after,");
      await closeDialogs();
    },

    async "an edited copy stays in the partition of its key, unless the key is edited"() {
      cli("topic create placed -p 6");
      execFileSync("kcat", ["-P", "-b", platform.kafka, "-t", "placed", "-K", ":"], { input: "anna:1\n" });
      const partition = consume("placed", "%p");
      cli("topic create hashed -p 6");
      produce("hashed --key-separator :", ["anna:1", "carl:1"]);
      const hashed = Object.fromEntries(
        consume("hashed", "%k=%p,")
          .split(",")
          .map((pair) => pair.split("=")),
      );
      assert(!Object.values(hashed).includes(partition), "librdkafka places the key elsewhere");

      await user.open(`topics/placed/records?record=${partition}:0`, "offset 0");
      await user.submit("Edit a copy", { Value: "2" }, "Produce", `partition ${partition} of placed, at offset 1`);
      await user.submit("Edit a copy", { "Value format": "Null" }, "Produce", `${partition} of placed, at offset 2`);
      await user.submit("Edit a copy", { Key: "carl" }, "Produce", `partition ${hashed.carl} of placed, at offset 0`);
      await closeDialogs();
    },

    async "a topic's schema is preselected, and another format has a warning"() {
      cli("topic create typed -p 1");
      const schema = JSON.stringify({ type: "record", name: "R", fields: [{ name: "n", type: "int" }] });
      assert((await platform.send(`${platform.http}/subjects/typed-value/versions`, "POST", { schema })).ok);

      await search("typed/records");
      await user.submit("Produce", { Value: '{"n": 7}' }, "Produce", "Written to partition 0 of typed");
      assert.equal(consume("typed", "%v"), "\0\0\0\0\x01\x0e");

      await user.click("Produce");
      await user.fill({ "Value format": "JSON" });
      await user.sees("Consumers that expect the schema of typed-value cannot read");
      await user.inspect("produce-warning");
      await closeDialogs();
    },

    async "an open page drops the records of a topic that was created again"() {
      produce("reborn", ["old"]);
      await search("reborn/records");
      assert.deepEqual(await values(), ["old"]);

      cli("topic delete reborn");
      produce("reborn", ["new"]);
      await until("the new record", async () => (await values()).join() === "new");
      // A refresh may have fallen between the two commands.
      user.errors.length = 0;
    },

    async "following continues after a restart on the same ports, and misses no record"() {
      cli("topic create followed -p 2");
      await user.open("topics/followed/records?from=live", "Following");
      await until("a live record", async () => produce("followed -p 0", ["first"]) || (await values()).length);

      await user.page.setOfflineMode(true);
      await platform.restart();
      await user.sees("Reconnecting");
      produce("followed -p 0", ["second"]);
      produce("followed -p 1", ["third"]);
      await user.page.setOfflineMode(false);

      await user.sees("Following", "second", "third");
      assert.deepEqual((await values()).toReversed(), consume("followed", "%v,").split(",").slice(0, -1).sort());
      await user.page.goto("about:blank");
      user.errors.length = 0;
    },
  };
});
