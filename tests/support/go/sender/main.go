// The sender of tests/compat/clients/forgotten with franz-go: sender BOOTSTRAP TOPIC.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	. "highwater/clients/matrix"
)

func main() {
	client, err := kgo.NewClient(kgo.SeedBrokers(os.Args[1]), kgo.DefaultProduceTopic(os.Args[2]),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	Must(err)
	defer client.Close()

	words := bufio.NewScanner(os.Stdin)
	words.Split(bufio.ScanWords)
	for words.Scan() {
		name, partitions, _ := strings.Cut(words.Text(), ":")
		for _, index := range strings.Split(partitions, ",") {
			partition, err := strconv.Atoi(index)
			Must(err)
			send(client, int32(partition), name+"/"+index)
		}
	}
}

func send(client *kgo.Client, partition int32, value string) {
	record := &kgo.Record{Partition: partition, Value: []byte(value)}
	client.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
		switch {
		case err == nil:
			fmt.Println("acknowledged", value)
		case errors.Is(err, kerr.UnknownTopicID):
			// franz-go keeps a topic's id until the application purges the topic.
			go func() {
				client.PurgeTopicsFromClient(record.Topic)
				send(client, partition, value)
			}()
		default:
			fmt.Println("failed", value, err)
		}
	})
}
