// The sender of forget.py with kafkajs: `node sender.js BOOTSTRAP TOPIC`.
const readline = require("readline");
const { setTimeout } = require("timers/promises");
const { Kafka, Partitioners, logLevel } = require("kafkajs");

const [bootstrap, topic] = process.argv.slice(2);
const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.NOTHING });
const producer = kafka.producer({ idempotent: true, createPartitioner: Partitioners.DefaultPartitioner });

async function send(word) {
  const [name, partitions] = word.split(":");
  const messages = partitions.split(",").map((index) => ({ partition: Number(index), value: `${name}/${index}` }));
  const outcome = await producer.send({ topic, messages }).then(
    () => "acknowledged",
    () => "failed",
  );
  for (const { value } of messages) {
    console.log(outcome, value);
  }
}

async function main() {
  await producer.connect();
  for await (const line of readline.createInterface({ input: process.stdin })) {
    for (const word of line.split(" ")) {
      send(word);
      // The next send begins while this one is in flight.
      await setTimeout();
    }
  }
}

main();
