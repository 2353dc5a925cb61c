// The client of bench/queues: writes a backlog, or drains it with the share consumers of a new group.
//
//	backlog write FLAG...
//	backlog drain FLAG... [GROUP_KEY=VALUE...]
//
// A drain has three steps. It prints a line after each, and continues when it has read a line:
//
//	joined      every consumer has its final assignment, and none has fetched
//	processed   every record has been delivered once, and processed
//	confirmed   the broker has confirmed every acknowledgement, and reports the expected lag
package main

import (
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const batchBytes = 16384

var (
	bootstrap    = flag.String("bootstrap", "", "the broker's address")
	topic        = flag.String("topic", "", "the topic")
	records      = flag.Int("records", 0, "the records in the topic")
	partitions   = flag.Int("partitions", 1, "the partitions of the topic")
	recordBytes  = flag.Int("record-bytes", 100, "the size of a value, at least 12")
	keys         = flag.Int("keys", 0, "the number of distinct keys; a drain verifies the order of each")
	group        = flag.String("group", "", "a new share group")
	consumers    = flag.Int("consumers", 1, "the members of the group")
	fetchBytes   = flag.Int("fetch-bytes", 50<<20, "fetch.max.bytes")
	work         = flag.Duration("work", 0, "the processing time of a record")
	releaseEvery = flag.Int("release-every", 0, "release every nth record instead of accepting it")
)

// A label is the start of a record's value.
type label struct {
	serial uint32 // the position in the backlog
	key    uint32
	rank   uint32 // the position among the records of the key
}

func (l label) encode() []byte {
	value := make([]byte, *recordBytes)
	binary.BigEndian.PutUint32(value, l.serial)
	binary.BigEndian.PutUint32(value[4:], l.key)
	binary.BigEndian.PutUint32(value[8:], l.rank)
	return value
}

func labelOf(record *kgo.Record) label {
	return label{
		serial: binary.BigEndian.Uint32(record.Value),
		key:    binary.BigEndian.Uint32(record.Value[4:]),
		rank:   binary.BigEndian.Uint32(record.Value[8:]),
	}
}

func main() {
	commands := map[string]func(){"write": write, "drain": drain}
	if len(os.Args) < 2 || commands[os.Args[1]] == nil {
		log.Fatal("usage: backlog write|drain FLAG...")
	}
	check("flags", flag.CommandLine.Parse(os.Args[2:]))
	commands[os.Args[1]]()
}

func write() {
	ctx := context.Background()
	// Without manual flushing, the size of the batches would depend on the broker's speed.
	flushRecords := 256 * batchBytes / *recordBytes
	client := connect(kgo.ManualFlushing(), kgo.MaxBufferedRecords(2*flushRecords), kgo.ProducerBatchMaxBytes(batchBytes),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer client.Close()
	_, err := kadm.NewClient(client).CreateTopic(ctx, int32(*partitions), 1, nil, *topic)
	check("create the topic", err)

	// Each key has the same number of records, at random positions.
	shuffled := rand.New(rand.NewPCG(1, 1)).Perm(*records)
	ranks := make([]uint32, *keys)
	for serial := range *records {
		record := &kgo.Record{Topic: *topic, Partition: int32(serial % *partitions)}
		next := label{serial: uint32(serial)}
		if *keys > 0 {
			key := shuffled[serial] % *keys
			next.key = uint32(key)
			next.rank = ranks[key]
			ranks[key]++
			record.Key = fmt.Appendf(nil, "key-%012d", key)
			record.Partition = int32(key % *partitions)
		}
		record.Value = next.encode()

		client.Produce(ctx, record, func(_ *kgo.Record, err error) { check("produce", err) })
		if (serial+1)%flushRecords == 0 {
			check("flush", client.Flush(ctx))
		}
	}
	check("flush", client.Flush(ctx))
}

func connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(*bootstrap), kgo.DisableClientMetrics())...)
	check("configure the client", err)
	return client
}

func check(action string, err error) {
	if err != nil {
		log.Fatalf("%s: %v", action, err)
	}
}
