// The tools of a topic's page: decoders, exact filters, time zones, resending and emptying.

import assert from "node:assert/strict";

import { check, dev, until, User } from "./harness.mjs";

const NAME = "Type the name to confirm";
const MARKUP = `<b id="planted">`;

await check(async () => {
  const platform = await dev("--passwords");
  const admin = await User.of(platform, "admin");
  const cluster = (await (await platform.send(`${platform.http}/v3/clusters`)).json()).data[0].metadata.self;

  const hex = (digits) => Buffer.from(digits, "hex");
  const binary = (bytes) =>
    bytes === undefined ? null : { type: "BINARY", data: Buffer.from(bytes).toString("base64") };
  const record = (key, value, more) => ({ key: binary(key), value: binary(value), ...more });
  const createTopic = async (topic, records, partitions_count = 1, config = {}) => {
    const configs = Object.entries(config).map(([name, value]) => ({ name, value }));
    assert((await platform.send(`${cluster}/topics`, "POST", { topic_name: topic, partitions_count, configs })).ok);
    if (records.length === 0) return;

    const entries = records.map((entry, index) => ({ id: String(index), ...entry }));
    const response = await platform.send(`${cluster}/topics/${topic}/records:batch`, "POST", { entries });
    assert.deepEqual((await response.json()).failures, []);
  };
  const stored = async (topic, partition = 0) => {
    const response = await platform.send(
      `${platform.http}/topics/${topic}/partitions/${partition}/records?format=binary`,
    );
    return (await response.json()).map(({ key, value, headers, timestamp }) => ({
      key,
      value,
      headers,
      timestamp,
    }));
  };
  const keysIn = async (topic) => (await stored(topic)).map(({ key }) => atob(key));
  const search = async (topic, params = {}, user = admin) => {
    await user.open(`topics/${topic}/records?${new URLSearchParams({ from: "oldest", ...params })}`);
    await user.page.waitForSelector("[data-state=done]");
    return user.rows("Records");
  };
  const offsets = async (topic, params) => (await search(topic, params)).map((row) => Number(row[2]));
  const review = async (count, values, user = admin) => {
    await user.fill({ "Select all loaded": true });
    await user.click(`Resend ${count} selected`);
    await user.fill(values);
    await user.click("Review");
  };
  const send = async (count, user = admin) => {
    await user.page.waitForSelector("dialog button.primary:disabled");
    await user.fill({ "Consumers may process these records as new ones": true });
    await user.click(`Send ${count} records`);
  };

  return {
    async "a chosen decoder applies to the list, the filters, the export and the copy"() {
      await createTopic("numbers", [record(hex("0020000000000001"), hex("3ff8000000000000")), record("ab", MARKUP)]);
      await search("numbers");
      await admin.fill({ "Key decoder": "Int64", "Value decoder": "Double" });
      await admin.sees("9007199254740993", /\s1\.5\s+double/, "wrong size", "6162");
      await admin.inspect("decoders");
      assert.match(
        await admin.download("Export JSON", "numbers.jsonl"),
        /"key":"9007199254740993","key_format":"int64"/,
      );

      assert.deepEqual(await offsets("numbers", { keyDecoder: "int64", exactKey: "9007199254740993" }), [0]);
      await admin.sees("1 record could not be searched", "needs 8 bytes, not 2");
      assert.deepEqual(await offsets("numbers", { valueDecoder: "hex", value: "3FF8" }), [0]);
      assert.equal((await search("numbers", { valueDecoder: "latin1" }))[1][4], MARKUP);

      await admin.open("topics/numbers/records?keyDecoder=int64&record=0:0", "8 B");
      await admin.submit("Edit a copy", {}, "Produce", "at offset 2");
      const [original, , copy] = await keysIn("numbers");
      assert.equal(copy, original);
    },

    async "keys and fields are compared exactly"() {
      await createTopic("plain", [
        record("k1", '{"id": 9007199254740992, "items": [{"price": 5}]}'),
        record("k10", '{"id": 9007199254740993, "items": [{"price": 1}, {"price": 10.0}]}'),
        record("K1", "id = 9007199254740993"),
        record('{"region": "eu"}'),
      ]);
      for (const [params, expected] of [
        [{ exactKey: "k1" }, [0]],
        [{ fields: "id = 9007199254740993" }, [1]],
        [{ fields: "items[*].price > 9.5 and id > 0" }, [1]],
        [{ fields: "key.region = eu and value = null" }, [3]],
        [{ fields: "id > 0", exactKey: "K1" }, []],
      ]) {
        assert.deepEqual(await offsets("plain", params), expected, JSON.stringify(params));
      }

      await admin.fill({ Fields: "id 7" });
      await admin.provoking(400, () => admin.click("Search"));
      await admin.sees("at character 4");
    },

    async "the same filters work with each type of schema"() {
      const avro = JSON.stringify({ type: "record", name: "R", fields: [{ name: "n", type: ["null", "long"] }] });
      for (const [type, schema, values] of [
        ["AVRO", avro, [{ long: 70 }, { long: 7 }]],
        ["PROTOBUF", 'syntax = "proto3"; message M { int64 n = 1; }', ["70", "7"]],
        ["JSONSCHEMA", "{}", [70, 7]],
      ]) {
        const parts = values.map((n) => ({ type, schema, data: { n } }));
        await createTopic(
          type,
          parts.map((part) => ({ key: part, value: part })),
        );
        assert.deepEqual(await offsets(type, { fields: "n = 7" }), [1], type);
        assert.deepEqual(await offsets(type, { exactKey: `{ "n": ${JSON.stringify(values[0])} }` }), [0], type);
      }
    },

    async "times are shown and entered in the chosen zone, also when its clocks change"() {
      const times = ["2025-10-26T00:30:00Z", "2025-10-26T01:30:00Z", "2025-10-26T02:30:00Z"];
      await createTopic(
        "times",
        times.map((timestamp) => record("k", "v", { timestamp })),
        1,
        { "retention.ms": "-1" },
      );
      const choose = async (Zone) => {
        await admin.page.click(".zone");
        await admin.fill({ Zone });
        await admin.click("Apply");
        await admin.sees(`Times are in ${Zone}.`);
      };
      await search("times");
      await choose("Europe/Berlin");
      await admin.sees("02:30:00.000 +02:00", "02:30:00.000 +01:00");

      await admin.fill({ From: "Time", Time: "2025-10-26T03:15:00" });
      await admin.click("Search");
      await admin.sees("1 record,", "03:30:00.000 +01:00");
      assert.match(decodeURIComponent(admin.page.url()), /time=2025-10-26T02:15:00.000Z/);

      await choose("America/St_Johns");
      assert.match(await admin.page.$eval("[name=time]", (input) => input.value), /^2025-10-25T23:45/);
      await admin.page.reload();
      await admin.sees("1 record,", "2025-10-26 00:00:00.000 -02:30");
    },

    async "many records are resent byte for byte, in the order of their offsets"() {
      const headers = [
        { name: "a", value: "AP8K" },
        { name: "a", value: null },
        { name: "", value: "" },
      ];
      const unusual = [
        record(hex("ff00"), hex("000000000901"), { headers }),
        record("gone"),
        record("", ""),
        record(undefined, "{ }\r\n"),
      ];
      const all = [...unusual, ...Array.from({ length: 56 }, (_, n) => record(`k${n}`, "v"))];
      const backwards = (n) => new Date(Date.now() - 1000 * n).toISOString();
      await createTopic(
        "source",
        all.map((entry, n) => ({ ...entry, partition_id: n % 2, timestamp: backwards(n) })),
        2,
      );
      await createTopic("target", [], 2);

      await search("source", { from: "" });
      await admin.click("Load up to 1,000");
      await admin.sees("60 records");
      await review(60, { "To topic": "plain", Partition: "The same number" });
      await admin.sees("plain has no partition 1.");
      await admin.fill({ "To topic": "target", "Keep the timestamps, from which retention counts": true });
      await admin.click("Review");
      await admin.sees("source → target", "1 tombstone");
      await admin.inspect("resend");
      await send(60);
      await admin.sees("60 of 60 records written to target.");

      for (const partition of [0, 1]) {
        const copies = await stored("target", partition);
        assert.equal(copies.length, 30);
        assert.deepEqual(copies, await stored("source", partition));
      }
    },

    async "a failure stops a resend, which continues only when the user says so"() {
      await createTopic("mixed", [record("a", "1"), record(undefined, "2"), record("c", "3")]);
      await createTopic("compacted", [], 1, { "cleanup.policy": "compact" });
      await search("mixed");
      await review(3, { "To topic": "compacted" });
      await send(3);
      await admin.sees("1 of 3 records written", "Stopped at offset 1 of partition 0", "Not sent after it: 1 record.");
      await admin.inspect("resend-failed");
      assert.deepEqual(await keysIn("compacted"), ["a"]);

      await admin.click("Skip it and continue");
      await admin.sees("2 of 3 records written to compacted, 1 skipped.");
      assert.deepEqual(await keysIn("compacted"), ["a", "c"]);
    },

    async "a cancelled resend says how far it has got"() {
      await createTopic("partial", []);
      await search("mixed");
      await review(3, { "To topic": "partial" });

      const held = [];
      const hold = (request) => (request.url().endsWith("/api/rest") ? held.push(request) : request.continue());
      await admin.page.setRequestInterception(true);
      admin.page.on("request", hold);
      await send(3);
      await until("the first write", () => held.length);
      await admin.click("Cancel");
      await admin.page.waitForFunction(() => !document.querySelector("dialog"));
      await held[0].continue();

      await admin.sees("1 of 3 records written to partial. Stopped at offset 1 of partition 0, which was not sent.");
      await admin.click("Dismiss");
      assert.deepEqual(await keysIn("partial"), ["a"]);
      admin.page.off("request", hold);
      await admin.page.setRequestInterception(false);
    },

    async "a reader resends only to where it may write, and empties nothing"() {
      platform.passwords.reader = platform.cli(["user", "create", "reader"]).trim();
      platform.cli(["acl", "create", "--principal", "reader", "--operation", "Read", "--topic", "mixed"]);
      platform.cli(["acl", "create", "--principal", "reader", "--operation", "Write", "--topic", "partial"]);
      const reader = await User.of(platform, "reader");
      await search("mixed", {}, reader);
      assert(!(await reader.controls()).includes("Empty"));
      assert.equal(
        (await platform.send(`${platform.console}api/topic/empty?name=mixed`, "POST", {}, "reader")).status,
        403,
      );

      await review(3, {}, reader);
      await reader.sees("You may not write to mixed.");
      await reader.fill({ "To topic": "partial" });
      await reader.click("Review");
      await send(3, reader);
      await reader.sees("3 of 3 records written to partial.");

      platform.cli(["acl", "create", "--principal", "reader", "--operation", "Write", "--topic", "mixed"]);
      await until("the new permission", async () => (await reader.controls()).includes("Produce"));
    },

    async "a partition or a topic is emptied, and a compacted topic says what it needs"() {
      const sizes = async () => [(await stored("target", 0)).length, (await stored("target", 1)).length];
      await search("target");
      await admin.submit("Empty", { Partition: "1", [NAME]: "target" }, "Empty", "Emptied 1 partition of target.");
      assert.deepEqual(await sizes(), [30, 0]);
      await admin.submit("Empty", { [NAME]: "target" }, "Empty", "Emptied 2 partitions of target.");
      assert.deepEqual(await sizes(), [0, 0]);
      await until("an empty list", async () => (await admin.rows("Records")).length === 0);

      await search("compacted");
      await admin.click("Empty");
      await admin.sees("A compacted topic cannot be emptied", "compact,delete");
      assert.equal((await platform.send(`${platform.console}api/topic/empty?name=compacted`, "POST", {})).status, 409);

      await admin.open("topics/compacted/configuration");
      await admin.submit("Edit cleanup.policy", { Value: "compact,delete" }, "Save", "Saved");
      await admin.submit("Empty", { [NAME]: "compacted" }, "Empty", "Emptied 1 partition of compacted.");
      assert.deepEqual(await stored("compacted"), []);
    },
  };
});
