// Writes and reads with franz-go: steady BOOTSTRAP TOPIC PARTITIONS. See ../../../faults/chaos/run for what it prints.
package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	. "highwater/clients/matrix"
)

const pause = 5 * time.Millisecond

var (
	mutex        sync.Mutex
	out          = bufio.NewWriter(os.Stdout)
	acknowledged = map[int32]int64{}
)

func say(format string, arguments ...any) {
	mutex.Lock()
	defer mutex.Unlock()
	fmt.Fprintf(out, format+"\n", arguments...)
}

func remember(record *kgo.Record, err error) {
	if err != nil {
		say("error %s", strings.ReplaceAll(err.Error(), " ", "_"))
		return
	}
	say("ack %d %d %s", record.Partition, record.Offset, record.Value)
	mutex.Lock()
	defer mutex.Unlock()
	acknowledged[record.Partition] = max(acknowledged[record.Partition], record.Offset)
}

func write(client *kgo.Client, topic string, partitions int, stopping <-chan struct{}) {
	for number := 0; ; number++ {
		select {
		case <-stopping:
			Must(client.Flush(context.Background()))
			say("left 0")
			return
		case <-time.After(pause):
		}
		record := &kgo.Record{Topic: topic, Partition: int32(number % partitions), Value: []byte(strconv.Itoa(number))}
		client.Produce(context.Background(), record, remember)
	}
}

func isBehind(last map[int32]int64) bool {
	mutex.Lock()
	defer mutex.Unlock()
	for partition, offset := range acknowledged {
		if read, any := last[partition]; !any || read < offset {
			return true
		}
	}
	return false
}

func main() {
	bootstrap, topic := strings.Split(os.Args[1], ","), os.Args[2]
	partitions, err := strconv.Atoi(os.Args[3])
	Must(err)
	stopping, written := make(chan struct{}), make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(stopping)
	}()
	start := map[int32]kgo.Offset{}
	for partition := range partitions {
		start[int32(partition)] = kgo.NewOffset().At(0)
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(bootstrap...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.RequiredAcks(kgo.AllISRAcks()), kgo.ProducerLinger(0), kgo.RequestTimeoutOverhead(3*time.Second),
		kgo.DialTimeout(2*time.Second), kgo.MaxBufferedRecords(1000), kgo.MetadataMinAge(200*time.Millisecond),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: start}))
	Must(err)
	go func() {
		write(client, topic, partitions, stopping)
		close(written)
	}()
	last := map[int32]int64{}
	for isWriting := true; isWriting || isBehind(last); {
		ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		client.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
			last[record.Partition] = record.Offset
			say("read %d %d %s", record.Partition, record.Offset, record.Value)
		})
		cancel()
		select {
		case <-written:
			isWriting = false
		default:
		}
	}
	say("done")
	Must(out.Flush())
}
