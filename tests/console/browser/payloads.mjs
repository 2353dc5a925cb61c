// Records with schemas that are unusual: very large, damaged, or not the first message of a Protobuf schema.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { check, dev, User, work } from "./harness.mjs";

await check(async () => {
  const platform = await dev("--set", "message.max.bytes=50000000");
  const user = await User.of(platform);

  /** Returns what precedes the payloads of the topic's schema. */
  const createTopic = async (topic, schemaType, schema) => {
    platform.cli(["topic", "create", topic, "--partitions", "1"]);
    const url = `${platform.http}/subjects/${topic}-value/versions`;
    const { id } = await (await platform.send(url, "POST", { schemaType, schema })).json();
    return [0, 0, 0, 0, id];
  };
  const produce = (topic, ...parts) => {
    writeFileSync(join(work, "payload"), Buffer.concat(parts.map((part) => Buffer.from(part))));
    platform.cli(["produce", topic, "--whole-files", "payload"]);
  };
  const search = async (topic, value, limit = 50) => {
    const query = { topic, value, limit, from: "newest" };
    const text = await (await platform.send(`${platform.http}/console/api/search`, "POST", query)).text();
    const lines = text.trim().split("\n").map(JSON.parse);
    assert(lines.at(-1).is_done, text);
    return { offsets: lines.flatMap((line) => line.record?.offset ?? []), unsearched: lines.at(-1).unsearched?.count };
  };

  return {
    async "a record that is too large to show is searched by its values"() {
      const fields = [
        { name: "text", type: "string" },
        { name: "n", type: "int" },
      ];
      const avro = await createTopic("avro", "AVRO", JSON.stringify({ type: "record", name: "R", fields }));
      produce("avro", avro, [0x80, 0x80, 0x80, 37], "x".repeat(37 << 20), [14]);

      const message = 'syntax = "proto3"; message M { string text = 1; int32 n = 2; }';
      const protobuf = await createTopic("protobuf", "PROTOBUF", message);
      produce("protobuf", protobuf, [0, 10, 0x80, 0x80, 0x80, 5], "x".repeat(10 << 20), [16, 7]);

      const json = await createTopic("json", "JSON", "{}");
      produce("json", json, `{"list":[${"[[]],".repeat(400_000)}0],"\\u006e":7}`);

      for (const topic of ["avro", "protobuf", "json"]) {
        assert.deepEqual(await search(topic, '"n": 7'), { offsets: [0], unsearched: undefined }, topic);
        assert.deepEqual(await search(topic, '"n": 8'), { offsets: [], unsearched: undefined }, topic);
      }
    },

    async "a record that cannot be searched is reported"() {
      const prefix = await createTopic("crowded", "PROTOBUF", 'syntax = "proto3"; message M { int32 n = 1; }');
      produce("crowded", prefix, [0], "\x08\x07".repeat(5 << 20));
      await user.open("topics/crowded/records?value=7", "1 record could not be searched", "too many fields");
      await user.inspect();
    },

    async "a damaged record counts only for the page that covers it"() {
      const prefix = await createTopic("damaged", "AVRO", '"int"');
      for (const byte of [14, 0x80, 14, 0x80, 2]) produce("damaged", prefix, [byte]);
      assert.deepEqual(await search("damaged", "7"), { offsets: [2, 0], unsearched: 2 });
      assert.deepEqual(await search("damaged", "7", 1), { offsets: [2], unsearched: 1 });
    },

    async "an edited copy is the same Protobuf message, also if that has moved in the latest schema"() {
      const first = 'syntax = "proto3"; package shop; message A { int32 n = 1; }';
      const nested = "message B { message C { int32 n = 2; } }";
      const prefix = await createTopic("nested", "PROTOBUF", `${first} ${nested}`);
      produce("nested", prefix, [4, 2, 0, 16, 7]);
      const latest = { schemaType: "PROTOBUF", schema: `${first} message Added {} ${nested}` };
      assert((await platform.send(`${platform.http}/subjects/nested-value/versions`, "POST", latest)).ok);

      await user.open("topics/nested/records?record=0:0", '"n": 7');
      await user.submit("Edit a copy", { Value: '{"n": 8}' }, "Produce", "at offset 1");
      assert(platform.cli(["consume", "nested", "--exit-at-end"]).endsWith("\x04\x04\x00\x10\x08\n"));
    },
  };
});
