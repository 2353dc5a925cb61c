// The sender of tests/compat/clients/forgotten with franz-go: sender BOOTSTRAP TOPIC.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"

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
			record := &kgo.Record{Partition: int32(partition), Value: []byte(name + "/" + index)}
			client.Produce(context.Background(), record, report)
		}
	}
}

func report(record *kgo.Record, err error) {
	if err == nil {
		fmt.Println("acknowledged", string(record.Value))
	} else {
		fmt.Println("failed", string(record.Value), err)
	}
}
