// Writes with franz-go as it comes: plain BOOTSTRAP TOPIC. See ../../../faults/failover/defaults for what it prints.
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	. "highwater/clients/matrix"
)

func main() {
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(os.Args[1], ",")...))
	Must(err)
	for number := 0; ; number++ {
		record := &kgo.Record{Topic: os.Args[2], Key: []byte(strconv.Itoa(number))}
		client.Produce(context.Background(), record, func(record *kgo.Record, err error) {
			Must(err)
			fmt.Println(record.Partition)
		})
		time.Sleep(2 * time.Millisecond)
	}
}
